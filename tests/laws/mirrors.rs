//! The law of watchers on the types of this crate, each with a copy in plain collections.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use rejoin::kernel::Handle;
use rejoin::kernel::{Boxed, Dots, Newtype};
use rejoin::laws::{self, Law, Mirror};
use rejoin::observe::{Changed, Comparison, Diff, Entry, Marked, SetDiff, Splice};
use rejoin::*;

/// Declares a test for each type: `name: data, plain copy, write, read, replay;`. A mutation is a
/// number, of which `write` takes the choices that it needs.
macro_rules! mirrors {
    ($($(#[$attribute:meta])* $name:ident: $data:ty, $copy:ty, $write:expr, $read:expr, $replay:expr;)*) => {$(
        #[test]
        $(#[$attribute])*
        fn $name() {
            laws::check_mirror(&Functions::<$data, $copy> { write: $write, read: $read, replay: $replay });
        }
    )*};
}

mirrors! {
    counter: Counter, i128, write_counter, |counter| counter.get(), value;
    ew_flag: EwFlag, bool, |flag, n| if n % 2 == 0 { flag.enable() } else { flag.disable() }, |flag| flag.is_enabled(), value;
    dw_flag: DwFlag, bool, |flag, n| if n % 2 == 0 { flag.enable() } else { flag.disable() }, |flag| flag.is_enabled(), value;
    lww_register: LwwRegister<u8>, Option<u8>, |one, n| if n % 4 == 0 { one.clear() } else { one.set(n % 4) }, |one| one.get().copied(), value;
    mv_register: MvRegister<u8>, Vec<u8>, |all, n| if n % 4 == 0 { all.clear() } else { all.set(n % 4) }, |all| all.values().copied().collect(), value;
    highest: Highest<u8>, Option<u8>, |best, n| best.offer(n), |best| best.get().copied(), value;
    lowest: Lowest<u8>, Option<u8>, |best, n| best.offer(n), |best| best.get().copied(), value;
    or_set: OrSet<u8>, BTreeSet<u8>, |set, n| if n % 2 == 0 { set.insert(n % 3); } else { set.remove(&(n % 3)); }, |set| set.iter().copied().collect(), members;
    rw_set: RwSet<u8>, BTreeSet<u8>, write_rw_set, |set| set.iter().copied().collect(), members;
    lww_map: LwwMap<u8, u8>, BTreeMap<u8, u8>, |map, n| if n % 4 > 0 { map.insert(n % 3, n % 4); } else { map.remove(&(n % 3)); }, |map| map.iter().map(|(key, n)| (*key, *n)).collect(), values;
    ttl_map: TtlMap<u8, u8>, BTreeMap<u8, (u8, u64)>, write_ttl_map, read_ttl_map, values;
    text: Text, String, write_text, |text| text.to_string(), characters;
    list: List<u8>, Vec<u8>, write_list, |list| list.iter().copied().collect(), items;
    rich_text: Rich, PlainRich, write_rich, |rich| read_rich(rich.spans(|rich| Some(rich))), marked;
    map_of_rich_texts: Map<u8, Rich>, BTreeMap<u8, PlainRich>, |map, n| write_map::<Rich>(map, n, write_rich), |map| map.iter().map(|(key, _)| (*key, read_rich(map.spans(|map| map.get(key))))).collect(), |copy, diff| entries(copy, diff, marked);
    map_of_counters: Map<u8, Counter>, BTreeMap<u8, i128>, |map, n| write_map::<Counter>(map, n, write_counter), |map| read_map(map, Counter::get), |copy, diff| entries(copy, diff, value);
    map_of_rw_sets: Map<u8, RwSet<u8>>, BTreeMap<u8, BTreeSet<u8>>, |map, n| write_map::<RwSet<u8>>(map, n, write_rw_set), |map| read_map(map, |set| set.iter().copied().collect()), |copy, diff| entries(copy, diff, members);
    map_of_texts: Map<u8, Text>, BTreeMap<u8, String>, |map, n| write_map::<Text>(map, n, write_text), |map| read_map(map, Text::to_string), |copy, diff| entries(copy, diff, characters);
    map_of_records: Map<u8, Note>, BTreeMap<u8, PlainNote>, |map, n| write_map::<Note>(map, n, write_note), |map| read_map(map, read_note), |copy, diff| entries(copy, diff, note);
    map_of_pages: Map<u8, Page>, BTreeMap<u8, PlainPage>, |map, n| write_map::<Page>(map, n, write_page), |map| read_map(map, read_page), |copy, diff| entries(copy, diff, paragraphs);
    map_of_outlines: Map<u8, Outline>, BTreeMap<u8, PlainOutline>, |map, n| write_map::<Outline>(map, n, write_outline), |map| read_map(map, read_outline), |copy, diff| entries(copy, diff, nodes);
    map_of_newtypes: Map<u8, Vote>, BTreeMap<u8, bool>, |map, n| write_map::<Vote>(map, n, write_vote), |map| read_map(map, Vote::is_visible), |copy, diff| entries(copy, diff, value);
    map_of_hidden_maps: Map<u8, Team>, PlainTeams, write_teams, |map| read_teams(map), teams;
    newtype_of_hidden_maps: League, PlainTeams, |league, n| write_teams(&mut league.inner(), n), |league| read_teams(&league.0), teams;
}

struct Functions<D: Observe, C> {
    write: fn(&mut Handle<'_, D>, u8),
    read: fn(&Causal<D>) -> C,
    replay: fn(&mut C, Diff<D>) -> bool,
}

impl<D, C> Mirror for Functions<D, C>
where
    D: Observe + codec::Columns,
    C: PartialEq + std::fmt::Debug,
{
    type Data = D;
    type Mutation = u8;
    type Reading = C;

    fn mutations(&self) -> Vec<u8> {
        (0..=u8::MAX).collect()
    }

    fn write(&self, data: &mut Handle<'_, D>, n: &u8) {
        (self.write)(data, *n);
    }

    fn read(&self, state: &Causal<D>) -> C {
        (self.read)(state)
    }

    fn replay(&self, copy: &mut C, diff: Diff<D>) -> bool {
        (self.replay)(copy, diff)
    }
}

/// Declares a type of an application's own over another one.
macro_rules! newtype {
    ($name:ident($inner:ty) { $($more:tt)* }) => {
        #[derive(Clone, Debug, Default)]
        struct $name($inner);

        impl Newtype for $name {
            type Inner = $inner;

            fn inner(&self) -> &$inner {
                &self.0
            }

            fn inner_mut(&mut self) -> &mut $inner {
                &mut self.0
            }

            fn into_inner(self) -> $inner {
                self.0
            }

            $($more)*
        }
    };
}

newtype!(Title(Text) {});

impl Observe for Title {
    type Diff = Diff<Text>;

    fn diff(title: Comparison<'_, Self>) -> Self::Diff {
        Text::diff(title.inner())
    }
}

// A veto is a fact that hides the vote.
newtype!(Vote(Dots<bool>) {
    fn is_visible(&self) -> bool {
        !self.0.is_empty() && self.0.values().all(|agrees| *agrees)
    }
});

impl Observe for Vote {
    type Diff = Option<Changed<bool>>;

    fn diff(vote: Comparison<'_, Self>) -> Self::Diff {
        let is_agreed = |votes: Vec<bool>| !votes.is_empty() && !votes.contains(&false);
        let Changed { before, after } = Dots::diff(vote.inner())?;
        Changed::between(is_agreed(before), is_agreed(after))
    }
}

// A reader sees a team only with two members or more.
newtype!(Team(Map<u8, Counter>) {
    fn is_visible(&self) -> bool {
        self.0.iter().count() > 1
    }
});

impl Observe for Team {
    type Diff = Diff<Map<u8, Counter>>;

    fn diff(team: Comparison<'_, Self>) -> Self::Diff {
        Map::diff(team.inner())
    }
}

newtype!(League(Map<u8, Team>) {});

impl Observe for League {
    type Diff = Diff<Map<u8, Team>>;

    fn diff(league: Comparison<'_, Self>) -> Self::Diff {
        Map::diff(league.inner())
    }
}

type PlainTeams = BTreeMap<u8, BTreeMap<u8, i128>>;

fn write_teams(map: &mut Handle<'_, Map<u8, Team>>, n: u8) {
    write_map::<Team>(map, n, |team, n| {
        if n.is_multiple_of(5) { _ = team.inner().remove(&(n % 3)) } else { team.inner().entry(n % 3).add(1) }
    });
}

fn read_teams(map: &Map<u8, Team>) -> PlainTeams {
    read_map(map, |team| read_map(&team.0, Counter::get))
}

fn teams(copy: &mut PlainTeams, diff: Diff<League>) -> bool {
    entries(copy, diff, |team, diff| entries(team, diff, value))
}

record! {
    #[derive(Codec, Observe)]
    struct Note {
        title: Title,
        draft: Boxed<Text>,
        likes: Counter,
    }
}

type Rich = RichText<u8, u8>;
type PlainRich = Vec<(char, BTreeMap<u8, u8>)>;
type PlainNote = (String, String, i128);

/// Returns up to three positions at the beginning, in the middle or at the end.
fn range(len: usize, n: u8) -> Range<usize> {
    let start = [0, len / 2, len.saturating_sub(2), len][usize::from(n % 4)];
    start..len.min(start + usize::from(n / 4 % 4))
}

fn write_counter(counter: &mut Handle<'_, Counter>, n: u8) {
    match [Some(1), Some(-1), Some(i64::MAX), Some(i64::MIN), None][usize::from(n % 5)] {
        Some(amount) => counter.add(amount),
        None => counter.reset(),
    }
}

fn write_rw_set(set: &mut Handle<'_, RwSet<u8>>, n: u8) {
    let _ = if n.is_multiple_of(2) { set.insert(n % 3) } else { set.remove(n % 3) };
}

fn write_ttl_map(map: &mut Handle<'_, TtlMap<u8, u8>>, n: u8) {
    if n.is_multiple_of(4) {
        map.remove(&(n % 3));
    } else {
        map.insert(n % 3, n % 2, u64::from(n % 4) << 20);
    }
}

fn read_ttl_map(map: &Causal<TtlMap<u8, u8>>) -> BTreeMap<u8, (u8, u64)> {
    map.iter(0).map(|(key, value)| (*key, (*value, map.deadline(key).unwrap()))).collect()
}

fn write_text(text: &mut Handle<'_, Text>, n: u8) {
    text.replace(range(text.len(), n), ["", "x", "é🦀", "abcd", "yz"][usize::from(n % 5)]);
}

fn write_list(list: &mut Handle<'_, List<u8>>, n: u8) {
    let range = range(list.len(), n);
    list.remove_range(range.clone());
    list.insert_all(range.start, (0..n % 5).map(|k| n.wrapping_add(k)));
}

fn write_rich(rich: &mut Handle<'_, Rich>, n: u8) {
    let (len, name) = (rich.text().len(), n / 32 % 2);
    let (short, long) = (range(len, n), range(len, n).start / 2..range(len, n).end);
    match n % 13 {
        _ if len == 0 => rich.push("abcd"),
        0..=2 => rich.insert(short.start, "é🦀"),
        3 => rich.remove(short),
        4 => rich.replace(long, "xyz"),
        5 => rich.unmark(long, name),
        6 => rich.mark(short, name, n % 3),
        7..=9 => rich.mark(long, name, n % 3),
        _ => rich.mark_exactly(long, name, n % 3),
    }
}

fn read_rich(spans: impl Iterator<Item = (String, BTreeMap<u8, u8>)>) -> PlainRich {
    spans
        .flat_map(|(text, marks)| text.chars().map(|char| (char, marks.clone())).collect::<Vec<_>>())
        .collect()
}

fn write_vote(vote: &mut Handle<'_, Vote>, n: u8) {
    vote.inner().write(n.is_multiple_of(2));
}

fn write_note(note: &mut Handle<'_, Note>, n: u8) {
    match n % 3 {
        0 => write_text(&mut note.title.inner(), n),
        1 => note.draft.edit(|draft| write_text(draft, n)),
        _ => write_counter(&mut note.likes, n),
    }
}

fn read_note(note: &Note) -> PlainNote {
    (note.title.0.to_string(), note.draft.get().map_or_default(Text::to_string), note.likes.get())
}

fn write_map<S: DotStore>(map: &mut Handle<'_, Map<u8, S>>, n: u8, write: fn(&mut Handle<'_, S>, u8)) {
    if n.is_multiple_of(7) {
        map.remove(&(n / 128));
    } else {
        write(&mut map.entry(n / 128), n);
    }
}

fn read_map<S: DotStore, C>(map: &Map<u8, S>, read: fn(&S) -> C) -> BTreeMap<u8, C> {
    map.iter().map(|(key, value)| (*key, read(value))).collect()
}

fn value<T: PartialEq>(copy: &mut T, diff: Option<Changed<T>>) -> bool {
    diff.is_none_or(|Changed { before, after }| before != after && std::mem::replace(copy, after) == before)
}

fn members(copy: &mut BTreeSet<u8>, SetDiff { added, removed }: SetDiff<u8>) -> bool {
    added.into_iter().all(|member| copy.insert(member))
        && removed.into_iter().all(|member| copy.remove(&member))
}

fn values<V: PartialEq>(copy: &mut BTreeMap<u8, V>, diff: Vec<(u8, Changed<Option<V>>)>) -> bool {
    diff.into_iter().all(|(key, changed)| {
        let mut entry = copy.remove(&key);
        let fits = value(&mut entry, Some(changed));
        copy.extend(entry.map(|value| (key, value)));
        fits
    })
}

fn characters(copy: &mut String, splices: Vec<Splice<String>>) -> bool {
    splices.into_iter().all(|splice| splice.apply_to(copy))
}

fn items<T: Clone + PartialEq>(copy: &mut Vec<T>, splices: Vec<Splice<Vec<T>>>) -> bool {
    splices.into_iter().all(|splice| splice.apply_to(copy))
}

/// A mark that a character has already does not fit.
fn marked(copy: &mut PlainRich, diff: Diff<Rich>) -> bool {
    let is_spliced = diff.text.into_iter().all(|Splice { at, removed, inserted }| {
        let inserted = inserted.chars().map(|char| (char, BTreeMap::new()));
        let range = at..at + removed.chars().count();
        range.end <= copy.len() && copy.splice(range, inserted).map(|(char, _)| char).eq(removed.chars())
    });
    let mut mark = |Marked { range, name, value }| {
        let set = |(_, marks): &mut (char, BTreeMap<u8, u8>)| match value {
            Some(new) => marks.insert(name, new) != value,
            None => marks.remove(&name).is_some(),
        };
        copy.get_mut(range).is_some_and(|chars| !chars.is_empty() && chars.iter_mut().all(set))
    };
    is_spliced && diff.marked.into_iter().all(&mut mark)
}

fn entries<K: Ord, C: Default, D>(
    copy: &mut BTreeMap<K, C>,
    diff: Vec<(K, Entry<D>)>,
    replay: fn(&mut C, D) -> bool,
) -> bool {
    diff.into_iter().all(|(key, entry)| match entry {
        Entry::Added(diff) => !copy.contains_key(&key) && replay(copy.entry(key).or_default(), diff),
        Entry::Changed(diff) => copy.get_mut(&key).is_some_and(|value| replay(value, diff)),
        Entry::Removed => copy.remove(&key).is_some(),
    })
}

fn note((title, draft, likes): &mut PlainNote, diff: Diff<Note>) -> bool {
    characters(title, diff.title) && characters(draft, diff.draft) && value(likes, diff.likes)
}

type Page = ListOf<Text>;
type PlainPage = (Vec<Place>, BTreeMap<Place, String>);

fn write_page(page: &mut Handle<'_, Page>, n: u8) {
    let [at, to] = [n / 8, n / 32].map(|n| usize::from(n) % (page.len() + 1));
    match n % 8 {
        0 | 1 => _ = page.try_move_to(at, to),
        2 => _ = page.try_remove(at),
        3..=5 => page.get_mut(at).iter_mut().for_each(|text| write_text(text, n)),
        _ => write_text(&mut page.insert(at), n),
    }
}

fn read_page(page: &Page) -> PlainPage {
    (page.places().copied().collect(), page.places().copied().zip(page.iter().map(Text::to_string)).collect())
}

fn paragraphs((order, texts): &mut PlainPage, diff: Diff<Page>) -> bool {
    let is_spliced = items(order, diff.order);
    *texts = order.iter().map(|place| (*place, texts.remove(place).unwrap_or_default())).collect();
    let mut changed = diff.items.into_iter();
    is_spliced
        && changed.all(|(place, diff)| texts.get_mut(&place).is_some_and(|text| characters(text, diff)))
}

type Outline = MovableTree<Text>;
type PlainOutline = (BTreeMap<Option<Place>, Vec<Place>>, BTreeMap<Place, String>);

fn write_outline(tree: &mut Handle<'_, Outline>, n: u8) {
    let nodes: Vec<Place> = tree.walk().map(|(_, node, _)| *node).collect();
    let [node, parent] = [n / 8, n / 32].map(|n| nodes.get(usize::from(n) % (nodes.len() + 1)));
    match (n % 8, node) {
        (0..=2, Some(node)) => _ = tree.try_move_to(node, parent, usize::from(n % 2)),
        (3, Some(node)) => _ = tree.remove(node),
        (4 | 5, Some(node)) => write_text(&mut tree.get_mut(node).unwrap(), n),
        _ => _ = tree.push(parent),
    }
}

fn read_outline(tree: &Outline) -> PlainOutline {
    let (mut children, mut texts) = PlainOutline::default();
    for (_, node, text) in tree.walk() {
        children.entry(tree.parent(node).copied()).or_default().push(*node);
        texts.insert(*node, text.to_string());
    }
    (children, texts)
}

fn nodes((children, texts): &mut PlainOutline, diff: Diff<Outline>) -> bool {
    let fits = entries(texts, diff.nodes, characters);
    let stays = |node: &Place| texts.contains_key(node) && diff.moves.iter().all(|moved| moved.node != *node);
    children.values_mut().for_each(|children| children.retain(stays));
    diff.moves
        .iter()
        .for_each(|moved| children.entry(moved.parent).or_default().insert(moved.at, moved.node));
    children.retain(|_, children| !children.is_empty());
    fits
}

newtype!(Broken(Text) {});

/// Reports only the first place at which a change has removed something and inserted nothing.
impl Observe for Broken {
    type Diff = Diff<Text>;

    fn diff(text: Comparison<'_, Self>) -> Self::Diff {
        let (mut splices, mut removals) = (Text::diff(text.inner()), 0);
        splices.retain(|splice| {
            removals += usize::from(splice.inserted.is_empty());
            removals < 2 || !splice.inserted.is_empty()
        });
        splices
    }
}

#[test]
fn the_law_catches_a_type_that_loses_a_difference() {
    let broken = Functions::<Broken, String> {
        write: |text, n| write_text(&mut text.inner(), n),
        read: |text| text.0.to_string(),
        replay: characters,
    };
    let failure = laws::check_mirror_with(&broken, 200, 1).unwrap_err();
    assert_eq!(failure.law, Law::Mirror);
    assert!(failure.story.len() <= 4, "the history is short: {failure}");
}
