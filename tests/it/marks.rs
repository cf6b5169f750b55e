//! Marks in a rich text: two concurrent edits, and the text that both replicas read.

use rejoin::{Causal, Codec, Edit, Map, Replica, ReplicaId, RichText, record};

type Note = RichText<String, String>;

fn id(n: u128) -> ReplicaId {
    ReplicaId::from_u128(n)
}

/// Carries out the acts in a cell of a table. `bold 0..3` marks a range, `no bold 0..3` removes
/// marks, and `insert 3 abc` and `remove 0..3` edit the text. Links and comments do not grow.
fn write(note: &mut Edit<'_, Note>, cell: &str) {
    for act in cell.split("; ").filter(|act| !act.is_empty()) {
        let (what, rest) = act.split_once(' ').unwrap();
        if what == "insert" {
            let (at, text) = rest.split_once(' ').unwrap();
            note.insert(at.parse().unwrap(), text);
            continue;
        }
        let (name, range) = rest.split_once(' ').unwrap_or((what, rest));
        let (start, end) = range.split_once("..").unwrap();
        let range = start.parse().unwrap()..end.parse().unwrap();
        let (name, value) = name.split_once('=').unwrap_or((name, ""));
        match what {
            "remove" => note.remove(range),
            "no" => note.unmark(range, name),
            _ if name.starts_with("link") || name.starts_with("comment") => {
                note.mark_exactly(range, name, value)
            }
            _ => note.mark(range, name, value),
        }
    }
}

/// Returns the text with its marks, such as `The [fox](bold color=red) jumped.`
fn read(note: &Causal<Note>) -> String {
    let spans = note.spans(|note| Some(note)).map(|(text, marks)| {
        let marks = marks.iter().map(|(name, value)| match &**value {
            "" => name.clone(),
            value => format!("{name}={value}"),
        });
        let marks: Vec<String> = marks.collect();
        if marks.is_empty() { text } else { format!("[{text}]({})", marks.join(" ")) }
    });
    spans.collect()
}

/// Checks a table with the columns: case, text, first edit, concurrent edit with a later clock,
/// result.
fn check(table: &str) {
    for row in table.lines().map(str::trim).filter(|row| !row.is_empty()) {
        let cells: Vec<&str> = row.trim_matches('|').split('|').map(str::trim).collect();
        let [case, text, first, second, expected] = cells[..] else { panic!("{row}") };
        for [a, b] in [[2, 3], [3, 2]] {
            let mut start = Replica::<Note>::with_id(id(1));
            start.edit_at(1, |note| note.push(text));
            let [mut one, mut another] = [a, b].map(|n| {
                let mut replica = Replica::<Note>::with_id(id(n));
                replica.join_ref(start.state());
                replica
            });
            let delta = one.edit_at(2, |note| write(note, first)).delta;
            another.edit_at(3, |note| write(note, second));
            one.join_ref(another.state());
            another.apply(delta);
            assert_eq!(one.state(), another.state());
            assert_eq!(read(one.state()), expected, "{case}");
            assert_eq!(read(&Causal::decode(&one.state().encode()).unwrap()), expected);
        }
    }
}

/// The published test cases of Peritext, under their original names.
#[test]
fn the_cases_of_peritext() {
    check(
        "
        | flattens local formatting operations into flat spans | The Peritext editor | bold 4..12 | | The [Peritext](bold) editor |
        | merges concurrent overlapping bold and italic | The Peritext editor | bold 0..12 | em 4..19 | [The ](bold)[Peritext](bold em)[ editor](em) |
        | merges insert at end of doc and italic to end of doc | The Peritext editor | bold 0..12; insert 19  is great! | em 4..19 | [The ](bold)[Peritext](bold em)[ editor is great!](em) |
        | merges concurrent bold and unbold | The Peritext editor | bold 0..12 | no bold 4..19 | [The ](bold)Peritext editor |
        | merges concurrent bold and unbold where unbold is inside the bold | The Peritext editor | bold 0..19 | no bold 4..12 | [The ](bold)Peritext[ editor](bold) |
        | merges concurrent bold and unbold where unbold is one character | The Peritext editor | bold 0..19 | no bold 4..5 | [The ](bold)P[eritext editor](bold) |
        | grows a bold span to the right | The Peritext editor | | bold 4..12; insert 12 ! | The [Peritext!](bold) editor |
        | doesn't grow a bold span to the left | The Peritext editor | | bold 4..12; insert 4 ! | The ![Peritext](bold) editor |
        | doesn't grow a link to the right | The Peritext editor | | link 4..12; insert 12 ! | The [Peritext](link)! editor |
        | doesn't grow a link to the left | The Peritext editor | | link 4..12; insert 4 ! | The ![Peritext](link) editor |
        | grows only bold, when bold and link end at the same position | The Peritext editor | | link 4..12; bold 4..12; insert 12 ! | The [Peritext](bold link)[!](bold) editor |
        | grows adjacent bold and unbold spans correctly | ABCDE | bold 0..5; no bold 1..4; insert 1 F; insert 5 G | | [AF](bold)BCDG[E](bold) |
        | handles growth behavior for spans where the boundary is a tombstone | ABCDE | link 1..4; remove 1..2; remove 2..3; insert 2 F | | A[C](link)FE |
        | merges concurrent bold and insertion at the mark boundary | The Peritext editor | bold 4..12 | insert 4 *; insert 13 * | The *[Peritext*](bold) editor |
        | handles insertion where one mark ends and another begins | The Peritext editor | bold 4..12; em 12..19 | insert 12 [1] | The [Peritext[1]](bold)[ editor](em) |
        | handles an insertion at a boundary between bold and unbolded spans | AC | bold 0..2; no bold 1..2 | insert 1 B | [AB](bold)C |
        | handles an insertion at boundary between unbolded and bold spans | AC | bold 0..2; no bold 0..1 | insert 1 B | AB[C](bold) |
        | handles concurrent adjacent formatting ops | ABCDE | bold 1..2 | bold 2..3 | A[BC](bold)DE |
        | handles an addMark boundary that is a tombstone | The *Peritext* editor | bold 4..14; remove 4..5; remove 12..13 | insert 5 _; insert 14 _ | The [_Peritext_](bold) editor |
        | handles formatting on a deleted span | The Peritext editor | remove 4..13 | bold 5..11 | The editor |
        | handles formatting on a single character | The Peritext editor | | bold 4..5 | The [P](bold)eritext editor |
        | handles adding marks to the end of a doc when there are tombstones at the end | ABCDE | link=A 2..4; remove 1..3; remove 2..3 | link=A 3..5 | A[D](link=A) |
        | handles an insertion into a deleted span with mark | The Peritext editor | bold 4..12; remove 4..12 | remove 5..8; insert 5 ara | The [ara](bold) editor |
        ",
    );
}

/// In Peritext, new text goes before the removed characters and has no mark. Here it goes after
/// them, and continues the bold text that it replaces, as in most editors.
#[test]
fn handles_spans_that_have_been_collapsed_to_zero_width() {
    check(
        "
        | a word | The Peritext editor | bold 4..12; remove 4..12; insert 4 x | | The [x](bold) editor |
        | a link | The Peritext editor | link 4..12; remove 4..12; insert 4 x | | The x editor |
        ",
    );
}

#[test]
fn marks_of_one_name_exclude_each_other_and_others_do_not() {
    check(
        "
        | colors | abcd | color=red 0..3 | color=blue 1..4 | [a](color=red)[bcd](color=blue) |
        | links | abcd | link=x 0..4 | link=y 1..2 | [a](link=x)[b](link=y)[cd](link=x) |
        | comments | abcd | comment1=why? 0..3 | comment2=yes 1..4 | [a](comment1=why?)[bc](comment1=why? comment2=yes)[d](comment2=yes) |
        | a part of a link | abcd | link 0..4; no link 1..3; insert 1 x; insert 4 y | | [a](link)xbcy[d](link) |
        | bold twice | abcd | bold 0..2 | bold 1..3 | [abc](bold)d |
        | a mark over nothing | abcd | bold 2..2 | no bold 4..4 | abcd |
        ",
    );
}

record! {
    #[derive(Debug, PartialEq, Codec)]
    struct Page {
        title: RichText<String, bool>,
        notes: Map<u8, Note>,
    }
}

#[test]
fn a_rich_text_is_a_part_of_records_and_maps() {
    let mut ada = Replica::<Page>::with_id(id(1));
    ada.edit(|page| {
        page.title.push("Tea for two");
        page.title.mark(0..3, "bold", true);
        let mut note = page.notes.entry(1);
        note.push("old");
        note.mark(0..3, "bold", "yes");
    });
    let mut ben = ada.fork();
    ada.edit(|page| page.notes.remove(&1));
    assert!(!ada.notes.contains_key(&1));
    ben.edit(|page| page.notes.entry(1).insert(2, "new"));
    ada.join_ref(ben.state());
    let spans: Vec<_> = ada.spans(|page| page.notes.get(&1)).collect();
    assert_eq!(spans, [("new".to_string(), [].into())], "the removal has seen the mark");
    assert_eq!(ada.spans(|page| page.notes.get(&2)).count(), 0);
    assert_eq!(ada.title.text(), "Tea for two");
    assert_eq!(Causal::<Page>::decode(&ada.state().encode()).as_ref(), Ok(ada.state()));
}

/// A mark that covers others replaces them, so repeated marks take no more memory.
#[test]
fn covered_marks_are_removed() {
    let mut note = Replica::<Note>::with_id(id(1));
    note.edit(|note| note.push("a text of some words"));
    let mut sizes = Vec::new();
    for _ in 0..20 {
        note.edit(|note| note.mark(2..6, "color", "red"));
        note.edit(|note| note.mark_exactly(2..6, "link", "x"));
        note.edit(|note| note.unmark(2..6, "link"));
        note.edit(|note| note.mark(2..6, "color", "blue"));
        note.settle(&note.version().clone());
        sizes.push(note.state().encode().len());
    }
    assert!(sizes[19] <= sizes[0] + 8, "{sizes:?}");
}

#[test]
fn a_mark_over_a_token_leaves_what_the_client_has_not_seen() {
    let mut note = Replica::<Note>::with_id(id(1));
    note.edit_at(1, |note| note.push("a text of some words"));
    note.edit_at(2, |note| note.mark(2..6, "color", "red"));
    let token = note.token(|note| Some(note));
    note.edit_at(9, |note| note.mark(2..6, "color", "green"));

    let mut other = Replica::<Note>::with_id(id(2));
    other.join_ref(note.state());
    other.edit_at(3, |note| note.replacing(&token, |note| note.mark(0..9, "color", "gray")));
    assert_eq!(read(other.state()), "[a ](color=gray)[text](color=green)[ of](color=gray) some words");
    other.edit_at(3, |note| note.mark(0..9, "color", "blue"));
    assert_eq!(read(other.state()), "[a text of](color=blue) some words");
}
