//! The effect of an undo after writes by others: the rows of the tables in `docs/undo.md`, and
//! more. Random histories are in `tests/laws/undo.rs`.

use rejoin::kernel::Handle;
use rejoin::*;

record! {
    #[derive(Debug, PartialEq, Codec)]
    struct Card {
        title: LwwRegister<String>,
        tags: OrSet<String>,
        text: Text,
        votes: Counter,
    }
}

type Title = LwwRegister<String>;
type Cards = Map<u32, Card>;

/// Two replicas: Ada's, with an undo log, and Ben's.
struct Two<S: DotStore + 'static> {
    ada: Replica<S>,
    undo: UndoLog<S>,
    ben: Replica<S>,
    now: u64,
}

impl<S: DotStore + 'static> Two<S> {
    /// Returns two replicas that start with a write by a third one.
    fn new(write: impl FnOnce(&mut Handle<'_, S>)) -> Self {
        let mut first = Replica::<S>::with_id(ReplicaId::from_u128(3));
        first.edit_at(1, write);
        let [mut ada, mut ben] = [1, 2].map(|id| Replica::<S>::with_id(ReplicaId::from_u128(id)));
        ada.join_ref(first.state());
        ben.join_ref(first.state());
        Two { ada, undo: UndoLog::new(), ben, now: 1 }
    }

    /// Lets Ada write, as a step of its own.
    fn ada<R>(&mut self, write: impl FnOnce(&mut Handle<'_, S>) -> R) -> R {
        self.now += 1_000;
        self.undo.edit_at(&mut self.ada, self.now, write).value
    }

    fn ben<R>(&mut self, write: impl FnOnce(&mut Handle<'_, S>) -> R) -> R {
        self.now += 1_000;
        self.ben.edit_at(self.now, write).value
    }

    fn exchange(&mut self) {
        self.ada.join_ref(self.ben.state());
        self.ben.join_ref(self.ada.state());
        assert!(self.ada.state() == self.ben.state());
    }

    /// Undoes Ada's last step. Returns the number of blocked places.
    fn undo(&mut self) -> usize {
        self.undo.undo(&mut self.ada).expect("there is a step").blocked
    }

    fn redo(&mut self) -> usize {
        self.undo.redo(&mut self.ada).expect("something was undone").blocked
    }
}

fn set(value: &str) -> impl FnOnce(&mut Edit<'_, Title>) + '_ {
    move |register| register.set(value.into())
}

fn value(register: &Title) -> &str {
    register.get().map_or("", String::as_str)
}

mod registers {
    use super::*;

    #[test]
    fn a_replaced_value_returns_with_its_old_stamp() {
        let mut two = Two::<Title>::new(set("x"));
        let written_at = two.ada.written_at();
        two.ada(set("y"));
        two.ben(set("z"));
        assert_eq!(two.undo(), 0);
        assert_eq!((value(&two.ada), two.ada.written_at()), ("x", written_at));
        two.exchange();
        assert_eq!(value(&two.ada), "z", "an undo wins over no concurrent write");
    }

    #[test]
    fn an_undo_removes_the_own_write_and_keeps_a_concurrent_one() {
        let mut two = Two::<Title>::new(set("x"));
        two.ben(set("z"));
        two.ada(set("y"));
        two.exchange();
        assert_eq!(value(&two.ada), "y");
        assert_eq!(two.undo(), 0);
        assert_eq!(value(&two.ada), "z");
        two.redo();
        assert_eq!(value(&two.ada), "y");
    }

    #[test]
    fn a_later_write_stays_and_blocks_the_place() {
        let mut two = Two::<Title>::new(set("x"));
        two.ada(set("y"));
        two.exchange();
        two.ben(set("z"));
        two.exchange();
        assert_eq!(two.undo(), 1);
        assert_eq!(value(&two.ada), "z");
        assert!(!two.undo.can_redo(), "nothing was written");
    }

    #[test]
    fn later_writes_are_replaced_if_the_user_wants_that() {
        let mut two = Two::<Title>::new(set("x"));
        two.undo = UndoLog::new().undo_over_others();
        two.ada(set("y"));
        two.exchange();
        two.ben(set("z"));
        two.exchange();
        two.ben(set("concurrent"));
        assert_eq!(two.undo(), 0);
        assert_eq!(value(&two.ada), "x");
        two.redo();
        assert_eq!(value(&two.ada), "z", "the value that the undo has replaced is restored");
        two.undo();
        two.exchange();
        assert_eq!(value(&two.ada), "concurrent");
    }
}

mod sets_and_flags {
    use super::*;

    #[test]
    fn a_member_that_others_insert_too_stays_as_theirs() {
        for removes_again in [false, true] {
            let mut two = Two::<OrSet<u8>>::new(|_| ());
            two.ada(|set| set.insert(7));
            if removes_again {
                two.ada(|set| set.remove(&7));
            }
            two.ben(|set| set.insert(7));
            two.exchange();
            two.undo();
            assert!(two.ada.contains(&7));
            two.ben(|set| set.remove(&7));
            two.exchange();
            assert!(!two.ada.contains(&7));
        }
    }

    #[test]
    fn an_operation_of_a_remove_wins_set_is_undone_if_no_other_came_after_it() {
        let mut two = Two::<RwSet<u8>>::new(|set| _ = set.insert(7));
        two.ada(|set| set.remove(7));
        two.undo();
        assert!(two.ada.contains(&7));
        two.redo();
        assert!(!two.ada.contains(&7));
        two.exchange();
        two.ben(|set| set.remove(7));
        two.exchange();
        assert_eq!(two.undo(), 1);
        assert!(!two.ada.contains(&7));
    }

    #[test]
    fn a_removal_that_was_settled_and_dropped_can_be_undone() {
        let mut two = Two::<RwSet<u8>>::new(|set| _ = set.insert(7));
        two.ada(|set| set.remove(7));
        two.exchange();
        let all = two.ada.version().clone();
        two.ada.settle(&all);
        assert_eq!(two.undo(), 0);
        assert!(two.ada.contains(&7));
        two.ben.apply(Delta::default());
        two.ben.join_ref(two.ada.state());
        assert!(two.ben.contains(&7));
    }

    #[test]
    fn a_disable_wins_flag_is_undone_if_no_other_operation_came_after_it() {
        let mut two = Two::<DwFlag>::new(|flag| flag.enable());
        two.ada(|flag| flag.disable());
        two.exchange();
        two.undo();
        assert!(two.ada.is_enabled());
        two.exchange();
        two.ben(|flag| flag.disable());
        two.exchange();
        assert_eq!(two.redo(), 1);
        assert!(!two.ada.is_enabled());
    }
}

mod counters {
    use super::*;

    #[test]
    fn an_increment_is_subtracted_beside_those_of_others() {
        let mut two = Two::<Counter>::new(|_| ());
        two.ada(|counter| counter.add(5));
        two.exchange();
        two.ben(|counter| counter.add(1));
        two.exchange();
        two.undo();
        assert_eq!(two.ada.get(), 1);
        two.redo();
        assert_eq!(two.ada.get(), 6);
    }

    #[test]
    fn an_undo_does_not_change_a_reset_increment() {
        let mut two = Two::<Counter>::new(|_| ());
        two.ada(|counter| counter.add(5));
        two.exchange();
        two.ben(|counter| counter.reset());
        two.exchange();
        assert_eq!(two.undo(), 1);
        assert_eq!(two.ada.get(), 0);
    }

    #[test]
    fn a_reset_is_undone_beside_increments() {
        let mut two = Two::<Counter>::new(|counter| counter.add(9));
        two.ada(|counter| counter.reset());
        two.ben(|counter| counter.add(1));
        two.exchange();
        two.undo();
        assert_eq!(two.ada.get(), 10);
        two.redo();
        assert_eq!(two.ada.get(), 1);
    }

    #[test]
    fn a_settled_increment_is_subtracted() {
        let mut two = Two::<Counter>::new(|_| ());
        for n in [5, 7] {
            two.ada(|counter| counter.add(n));
        }
        two.exchange();
        let all = two.ada.version().clone();
        assert!(two.ada.settle(&all));
        two.undo();
        assert_eq!(two.ada.get(), 5);
        two.undo();
        assert_eq!(two.ada.get(), 0);
        two.ben.join_ref(two.ada.state());
        assert_eq!(two.ben.get(), 0);
    }

    #[test]
    fn an_entry_is_removed_again_after_an_undo_and_a_redo() {
        let mut two = Two::<Cards>::new(|_| {});
        two.ada(|cards| cards.entry(1).votes.add(5));
        two.ben(|cards| cards.entry(1).votes.add(1));
        two.exchange();
        two.ada(|cards| cards.remove(&1));
        assert_eq!([two.undo(), two.undo()], [0, 0]);
        assert_eq!(two.ada.get(&1).unwrap().votes, 1);
        assert_eq!([two.redo(), two.redo()], [0, 0]);
        assert!(two.ada.is_empty());
    }

    #[test]
    fn a_key_that_an_increment_has_created_is_gone() {
        let mut two = Two::<Map<u8, Counter>>::new(|_| ());
        for n in [5, i64::MIN, i64::MAX] {
            two.ada(|map| map.entry(7).add(n));
        }
        (0..3).for_each(|_| _ = two.undo());
        assert!(!two.ada.contains_key(&7));
    }
}

mod entries {
    use super::*;

    fn seven(cards: &mut Edit<'_, Cards>) {
        let mut card = cards.entry(7);
        card.title.set("Tea".into());
        card.tags.insert("hot".into());
        card.text.push("Boil water.");
    }

    #[test]
    fn a_removed_entry_returns_whole_with_what_others_have_written() {
        let mut two = Two::<Cards>::new(seven);
        two.ada(|cards| cards.remove(&7));
        two.ben(|cards| cards.entry(7).title.set("Green tea".into()));
        two.exchange();
        two.undo();
        let card = two.ada.get(&7).unwrap();
        assert_eq!(card.title.get().unwrap(), "Green tea");
        assert!(card.tags.contains("hot"));
        assert_eq!(card.text, "Boil water.");
    }

    #[test]
    fn an_undo_restores_a_removed_entry_completely_or_not_at_all() {
        let edits: [fn(&mut Edit<'_, Cards>); 4] = [
            |cards| cards.entry(7).title.set("Coffee".into()),
            |cards| _ = cards.entry(7).tags.remove("hot"),
            |cards| cards.entry(7).text.clear(),
            |cards| {
                let mut card = cards.entry(7);
                card.title.clear();
                card.tags.remove("hot");
                card.votes.add(1);
            },
        ];
        for edit in edits {
            let mut two = Two::<Cards>::new(seven);
            two.ada(edit);
            two.exchange();
            two.ben(|cards| cards.remove(&7));
            two.exchange();
            assert_eq!(two.undo(), 1);
            assert!(!two.ada.contains_key(&7));
        }
    }

    #[test]
    fn an_undo_removes_a_created_entry_completely_or_not_at_all() {
        let mut two = Two::<Cards>::new(|_| ());
        two.ada(seven);
        two.exchange();
        two.ben(|cards| cards.entry(7).votes.add(1));
        two.exchange();
        assert_eq!(two.undo(), 1);
        assert_eq!(two.ada.get(&7).unwrap().title.get().unwrap(), "Tea");
        two.ben(|cards| cards.entry(7).votes.reset());
        two.exchange();

        // Without a concurrent write, the entry is removed as a whole.
        two.ada(|cards| cards.entry(8).title.set("Coffee".into()));
        two.undo();
        assert!(!two.ada.contains_key(&8));
    }
}

mod sequences {
    use super::*;

    fn text(text: &str) -> impl FnOnce(&mut Edit<'_, Text>) + '_ {
        move |edit| edit.push(text)
    }

    #[test]
    fn an_undo_removes_the_rest_of_an_insertion() {
        let mut two = Two::<Text>::new(text("<>"));
        two.ada(|text| text.insert(1, "abcd"));
        two.exchange();
        two.ben(|text| text.replace(2..4, "xy"));
        two.exchange();
        assert_eq!(two.ada, "<axyd>");
        two.undo();
        assert_eq!(two.ada, "<xy>");
        two.redo();
        assert_eq!(two.ada, "<axyd>");
    }

    #[test]
    fn a_deletion_returns_around_what_others_have_inserted() {
        let mut two = Two::<Text>::new(text("abcd"));
        two.ada(|text| text.remove(1..3));
        two.ben(|text| text.insert(2, "-"));
        two.exchange();
        assert_eq!(two.ada, "a-d");
        two.undo();
        assert_eq!(two.ada, "ab-cd");
        two.redo();
        assert_eq!(two.ada, "a-d");
    }

    #[test]
    fn characters_return_to_their_places_one_deletion_after_the_other() {
        let mut two = Two::<Text>::new(text("abcdef"));
        for at in [2, 3, 1, 0] {
            two.ada(|text| text.remove(at..at + 1));
        }
        two.ada(|text| text.clear());
        for expected in ["df", "adf", "abdf", "abdef", "abcdef"] {
            two.undo();
            assert_eq!(two.ada, expected);
        }
        (0..5).for_each(|_| _ = two.redo());
        assert_eq!(two.ada, "");
    }

    #[test]
    fn a_deleted_range_returns_as_one_run() {
        let mut two = Two::<Text>::new(text("abcdefghij"));
        two.ada(|text| text.remove(2..8));
        let undone = two.undo.undo(&mut two.ada).unwrap();
        let mut steps = 0;
        kernel::Change::visit(undone.delta.change(), &mut |step| {
            assert_eq!(step.len, 6);
            steps += 1;
        });
        assert_eq!((steps, &*two.ada.to_string()), (1, "abcdefghij"));
    }

    #[test]
    fn items_of_a_list_return() {
        let mut two = Two::<List<u8>>::new(|list| list.extend([1, 2, 3, 4]));
        two.ada(|list| list.remove(1));
        two.ada(|list| list.insert(1, 9));
        two.undo();
        two.undo();
        assert_eq!(two.ada, [1, 2, 3, 4]);
    }

    type Note = RichText<String, bool>;

    fn marked(replica: &Replica<Note>) -> String {
        let spans = replica.spans(|note| Some(note));
        spans.map(|(text, marks)| if marks.is_empty() { text } else { format!("[{text}]") }).collect()
    }

    #[test]
    fn an_undone_mark_restores_those_that_it_has_covered() {
        let mut two = Two::<Note>::new(|note| {
            note.push("a fox jumps");
            note.mark(2..5, "bold", true);
        });
        two.ada(|note| note.mark(0..11, "bold", true));
        two.ben(|note| note.mark(6..7, "bold", true));
        two.exchange();
        assert_eq!(marked(&two.ada), "[a fox jumps]");
        two.undo();
        assert_eq!(marked(&two.ada), "a [fox] [j]umps");
        two.redo();
        assert_eq!(marked(&two.ada), "[a fox jumps]");
    }

    /// The mark begins at a character that was put back several times since.
    #[test]
    fn a_redone_deletion_leaves_the_marks_of_other_characters() {
        let mut two = Two::<Note>::new(|_| {});
        two.ada(|note| note.push("a"));
        two.undo();
        two.redo();
        two.ada.edit(|note| note.mark_exactly(0..1, "link", true));
        two.undo();
        two.redo();
        two.ada.edit(|note| note.insert(0, "x"));
        assert_eq!(marked(&two.ada), "[xa]");
        two.ada(|note| note.remove(1..2));
        assert_eq!(marked(&two.ada), "[x]");
        two.undo();
        assert_eq!(marked(&two.ada), "[xa]");
        two.redo();
        assert_eq!(marked(&two.ada), "[x]");
    }

    #[test]
    fn deleted_characters_return_with_their_marks() {
        for is_exact in [false, true] {
            for range in [0..11, 2..5, 4..5, 4..8, 1..3, 3..4] {
                let mut two = Two::<Note>::new(|note| {
                    note.push("a fox jumps");
                    if is_exact {
                        note.mark_exactly(2..5, "link", true)
                    } else {
                        note.mark(2..5, "link", true)
                    }
                });
                two.ada(|note| note.remove(range.clone()));
                two.undo();
                assert_eq!(marked(&two.ada), "a [fox] jumps", "{range:?} {is_exact}");
                two.ada(|note| note.clear());
                two.undo();
                assert_eq!(marked(&two.ada), "a [fox] jumps", "{range:?} {is_exact}");
                two.exchange();
            }
        }
    }
}

mod items {
    use super::*;

    type Songs = MovableList<u8>;

    fn songs(songs: &mut Edit<'_, Songs>) {
        (1..=4).for_each(|song| songs.push().set(song));
    }

    fn order(replica: &Replica<Songs>) -> Vec<u8> {
        replica.iter().filter_map(|song| song.get().copied()).collect()
    }

    #[test]
    fn a_moved_item_returns_to_its_place() {
        let mut two = Two::<Songs>::new(songs);
        two.ada(|songs| songs.move_to(3, 0));
        two.ada(|songs| songs.move_to(0, 2));
        two.ben(|songs| songs.get_mut(3).unwrap().set(9));
        two.exchange();
        assert_eq!(order(&two.ada), [1, 2, 9, 3]);
        two.undo();
        assert_eq!(order(&two.ada), [9, 1, 2, 3]);
        two.undo();
        assert_eq!(order(&two.ada), [1, 2, 3, 9]);
        two.redo();
        assert_eq!(order(&two.ada), [9, 1, 2, 3]);
    }

    #[test]
    fn an_item_that_others_have_moved_again_stays_there() {
        let mut two = Two::<Songs>::new(songs);
        two.ada(|songs| songs.move_to(3, 0));
        two.exchange();
        two.ben(|songs| songs.move_to(0, 1));
        two.exchange();
        two.undo();
        assert_eq!(order(&two.ada), [1, 4, 2, 3]);
    }

    #[test]
    fn a_removed_item_returns_to_its_place() {
        let mut two = Two::<Songs>::new(songs);
        two.ada(|songs| songs.move_to(3, 1));
        two.ada(|songs| songs.remove(1));
        two.ben(|songs| songs.remove(0));
        two.exchange();
        assert_eq!(order(&two.ada), [2, 3]);
        two.undo();
        assert_eq!(order(&two.ada), [4, 2, 3]);
        two.undo();
        assert_eq!(order(&two.ada), [2, 3, 4]);
    }

    #[test]
    fn a_removed_branch_returns_to_its_parent() {
        let mut two = Two::<MovableTree<LwwRegister<u8>>>::new(|_| ());
        let [root, other] = two.ada(|tree| {
            [1, 2].map(|value| {
                let node = tree.push(None);
                tree.get_mut(&node).unwrap().set(value);
                node
            })
        });
        let child = two.ada(|tree| {
            let node = tree.push(Some(&root));
            tree.get_mut(&node).unwrap().set(3);
            node
        });
        let before = format!("{:?}", **two.ada);
        two.ada(|tree| tree.move_to(&root, Some(&other), 0));
        two.ada(|tree| tree.remove(&other));
        assert!(two.ada.is_empty());
        two.undo();
        assert_eq!((two.ada.parent(&child), two.ada.parent(&root)), (Some(&root), Some(&other)));
        two.undo();
        assert_eq!(format!("{:?}", **two.ada), before);
    }
}

mod steps {
    use super::*;

    fn push(text: &mut UndoLog<Text>, replica: &mut Replica<Text>, now: u64, word: &str) {
        text.edit_at(replica, now, |text| text.push(word));
    }

    #[test]
    fn edits_within_half_a_second_are_undone_together_up_to_a_barrier() {
        let (mut text, mut undo) = (Replica::<Text>::new(), UndoLog::new());
        for (now, word) in [(1_000, "a"), (1_400, "b"), (1_900, "c"), (2_401, "d"), (2_500, "e")] {
            push(&mut undo, &mut text, now, word);
        }
        undo.barrier();
        push(&mut undo, &mut text, 2_500, "f");
        for expected in ["abcde", "abc", ""] {
            undo.undo(&mut text);
            assert_eq!(text, expected);
        }
        assert!(!undo.can_undo() && undo.undo(&mut text).is_none());
        // An edit after an undo is a new step.
        undo.redo(&mut text);
        push(&mut undo, &mut text, 2_500, "g");
        assert!(!undo.can_redo());
        undo.undo(&mut text);
        assert_eq!(text, "abc");
    }

    /// For instance while a shape is dragged. The step needs no more memory than a single write,
    /// and its undo is one event.
    #[test]
    fn many_writes_of_a_register_are_one() {
        let mut two = Two::<Title>::new(set("x"));
        let one = two.undo.encode().len();
        for n in 0..1_000 {
            let write = |register: &mut Edit<'_, Title>| register.set(n.to_string());
            two.undo.edit_at(&mut two.ada, 1, write);
        }
        assert!(two.undo.encode().len() < one + 100);
        let undone = two.undo.undo(&mut two.ada).unwrap();
        assert_eq!((undone.delta.events().dot_count(), value(&two.ada)), (1, "x"));
    }

    #[test]
    fn writes_of_others_within_a_step_stay() {
        let mut two = Two::<Title>::new(set("x"));
        two.undo = UndoLog::new().with_window(u64::MAX);
        two.ada(set("y"));
        two.exchange();
        two.ben(set("z"));
        two.exchange();
        two.ada(set("w"));
        assert_eq!(two.undo(), 0);
        assert_eq!(value(&two.ada), "z");
    }

    #[test]
    fn the_oldest_steps_are_forgotten() {
        let (mut text, mut undo) = (Replica::<Text>::new(), UndoLog::new().with_window(0).with_limit(2));
        for now in 1..=4 {
            push(&mut undo, &mut text, now, "a");
        }
        while undo.undo(&mut text).is_some() {}
        assert_eq!(text, "aa");
    }

    #[test]
    fn a_failed_transaction_leaves_the_log_as_it_was() {
        let (mut text, mut undo) = (Replica::<Text>::new(), UndoLog::new());
        push(&mut undo, &mut text, 1, "a");
        undo.undo(&mut text);
        let failed = undo.try_edit_at(&mut text, 2, |text| {
            text.push("b");
            Err::<(), _>("no")
        });
        assert_eq!(failed, Err(EditError::Failed("no")));
        undo.edit_at(&mut text, 2, |_| ());
        assert!(undo.can_redo());
        undo.redo(&mut text);
        assert_eq!(text, "a");
    }

    #[test]
    fn a_log_is_saved_with_its_replica() {
        let mut two = Two::<Cards>::new(|cards| cards.entry(7).text.push("Boil water."));
        two.ada(|cards| cards.entry(7).text.replace(0..4, "Heat"));
        two.ada(|cards| cards.remove(&7));
        two.undo();
        let bytes = (two.undo.encode(), two.ada.identity().encode(), two.ada.state().encode());

        let mut undo = UndoLog::<Cards>::decode(&bytes.0).unwrap();
        let identity = Identity::decode(&bytes.1).unwrap();
        let mut ada = Replica::resume(identity, Causal::<Cards>::decode(&bytes.2).unwrap());
        undo.undo(&mut ada);
        assert_eq!(ada.get(&7).unwrap().text, "Boil water.");
        undo.redo(&mut ada);
        undo.redo(&mut ada);
        assert!(ada.is_empty());
        assert!((0..bytes.0.len()).all(|end| UndoLog::<Cards>::decode(&bytes.0[..end]).is_err()));
    }

    #[test]
    fn one_step_can_be_undone_alone() {
        let mut two = Two::<Card>::new(|card| card.title.set("x".into()));
        two.ada(|card| card.tags.insert("a".into()));
        two.ada(|card| card.title.set("y".into()));
        two.ada(|card| card.title.set("z".into()));
        assert!(two.undo.undo_at(&mut two.ada, 3).is_none());
        two.undo.undo_at(&mut two.ada, 2);
        assert!(two.ada.tags.is_empty());
        assert_eq!(two.undo.undo_at(&mut two.ada, 1).unwrap().blocked, 1);
        assert_eq!(two.ada.title.get().unwrap(), "z");
    }
}

#[test]
fn words_that_return_together_keep_their_order_when_another_user_has_removed_the_one_between() {
    for settles in [false, true] {
        let (mut ada, mut undo) = (Replica::<Text>::new(), UndoLog::new());
        ada.edit(|text| text.push("one two three four"));
        undo.edit(&mut ada, |text| (text.remove(8..14), text.remove(0..4)));
        let removal = ada.fork().edit(|text| text.remove(0..4)).delta;
        ada.apply(removal);
        if settles {
            ada.settle(&ada.version().clone());
        }
        undo.undo(&mut ada);
        assert_eq!(ada.to_string(), "one three four");
    }
}
