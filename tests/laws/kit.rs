//! The law kit itself: its stories, its scope, and that it covers this scope completely.

use std::cell::RefCell;

use rejoin::laws::{self, Explored, Failure, Hand, History, Known, Law, Scope, Subject};
use rejoin::*;

type Set = Causal<OrSet<u8>>;

/// A set that is only written to. It loses everything when it is saved, and its specification can
/// be wrong.
struct Diary {
    specified: fn(&Known<'_, u8>) -> Option<usize>,
}

impl Subject for Diary {
    type State = Set;
    type Mutation = u8;
    type Reading = usize;

    fn mutations(&self) -> Vec<u8> {
        vec![10, 20]
    }

    fn write(&self, state: &mut Set, hand: &mut Hand, value: &u8) -> Delta<OrSet<u8>> {
        hand.edit(state, |set| set.insert(*value))
    }

    fn read(&self, state: &Set) -> usize {
        state.len()
    }

    fn specify(&self, known: &Known<'_, u8>) -> Option<usize> {
        (self.specified)(known)
    }

    fn only(&self, group: &Delta<OrSet<u8>>, wanted: &Delta<OrSet<u8>>) -> Option<Delta<OrSet<u8>>> {
        Some(group.only(wanted.events()))
    }

    fn save_and_load(&self, _: &Set) -> Option<Set> {
        Some(Set::default())
    }
}

const UNSPECIFIED: Diary = Diary { specified: |_| None };

/// These bytes select every kind of step. 7 stands for three replicas, 4 for the second of them,
/// and 29 for receiving a delta.
#[test]
fn stories_name_every_kind_of_step() {
    let steps = vec![
        [0, 0, 0, 0],
        [13, 4, 3, 0],
        [28, 4, 1, 0],
        [29, 5, 0, 0],
        [6, 2, 4, 0],
        [7, 0, 1, 4],
        [31, 2, 2, 1],
        [8, 1, 0, 0],
        [9, 1, 2, 0],
        [34, 3, 0, 4],
        [10, 2, 0, 1],
        [35, 1, 0, 0],
        [0, 0, 0, 0],
    ];
    let Failure { law, story, seen } = laws::run(&UNSPECIFIED, &History { replicas: 7, steps }).unwrap_err();
    assert_eq!(law, Law::RoundTrip);
    let told = [
        "A does 10",
        "B does 20",
        "B does 20",
        "C receives A's 10",
        "C receives B's 20",
        "A receives B's 20 together with B's 20",
        "C receives B's 20, taken out of a group with A's 10",
        "B merges with A",
        "B merges with C",
        "a copy of A is kept",
        "C merges with an old copy",
        "B is saved and loaded",
    ];
    assert_eq!(story, told);
    assert!(seen.ends_with("A reads 2\nB reads 2\nC reads 2"), "{seen}");
}

/// 130 stands for three replicas whose ids have equal endings, 254 and 255 for several mutations in
/// a row, and 224 for the first time that is not 0.
#[test]
fn stories_name_repeated_mutations_clocks_and_ids() {
    let steps = vec![
        [254, 0, 0, 4],
        [254, 0, 1, 1],
        [255, 1, 1, 2],
        [0, 2, 0, 224],
        [0, 2, 0, 231],
        [0, 2, 0, 223],
        [11, 0, 0, 0],
    ];
    let failure = laws::run(&UNSPECIFIED, &History { replicas: 130, steps }).unwrap_err();
    let told = [
        "the ids of all replicas agree in their last 8 bits",
        "A does 10, then 20, then 10, and so on, 5 mutations in all, when its clock says 0 ms",
        "A does 20, then 10, when its clock says 0 ms",
        "B merges with 3 newcomers, of which each has done one mutation: 20, then 10, then 20",
        "C does 10, when its clock says 1 ms",
        "C does 10, when its clock says 3600000 ms",
        "C does 10, when its clock says 0 ms",
        "A is saved and loaded",
    ];
    assert_eq!(failure.story, told);
}

#[test]
fn steps_for_which_it_is_too_early_do_nothing() {
    let steps = vec![[5, 0, 0, 0], [7, 0, 0, 0], [7, 0, 0, 1], [10, 0, 0, 1], [0, 0, 0, 0], [11, 0, 0, 0]];
    let failure = laws::run(&UNSPECIFIED, &History { replicas: 0, steps }).unwrap_err();
    assert_eq!(failure.story, ["A does 10", "A is saved and loaded"]);
}

/// A wrong specification for replicas that have seen a write of another one.
fn no_replica_has_seen_another(known: &Known<'_, u8>) -> Option<usize> {
    let read =
        |a: usize, b: usize| known.before(a, b) && known.events().any(|(n, event)| n == a && event.by == 0);
    let wrong = known.events().any(|(b, event)| event.by == 1 && (0..b).any(|a| read(a, b)));
    wrong.then_some(9)
}

#[test]
fn stories_say_which_replica_has_received_what() {
    let scope = Scope { replicas: 3, updates: 4, deltas: true };
    let failure = laws::exhaust(&Diary { specified: no_replica_has_seen_another }, scope).unwrap_err();
    let told = [
        "A does 10",
        "B receives A's 10",
        "B does 10",
        "a replica receives A's 10 and B's 10 one by one, and another one all at once",
    ];
    assert_eq!((failure.law, &failure.story[..]), (Law::Specification, &told.map(String::from)[..]));
}

#[test]
fn the_number_of_histories_matches_the_scope() {
    let explored =
        |replicas, updates, deltas| laws::exhaust(&UNSPECIFIED, Scope { replicas, updates, deltas }).unwrap();
    // With one mutation there are: no event; one event; two in a row, two concurrent ones, and one
    // that has seen the other. With two mutations, the number doubles for each event. All of this
    // is done for ascending and for descending ids.
    assert_eq!(explored(3, 0, false).histories, 2);
    assert_eq!(explored(3, 1, false).histories, 2 * (1 + 2));
    assert_eq!(explored(1, 2, false).histories, 2 * (1 + 2 + 4));
    assert_eq!(explored(3, 2, false).histories, 2 * (1 + 2 + 3 * 4));
    assert_eq!(explored(3, 3, false).histories, 2 * (1 + 2 + 3 * 4 + 16 * 8));
    assert_eq!(explored(3, 3, true).histories, 2 * (1 + 2 + 3 * 4 + 18 * 8));
    // With two events in a row, a replica can have none, the first, or both, and by deltas also the
    // second alone: 3 or 4 parts. Among their 9 or 16 meetings, those count that involve the second
    // event.
    assert_eq!(explored(1, 2, false), Explored { histories: 14, meetings: 2 * (1 + 2 * 3 + 4 * (9 - 4)) });
    assert_eq!(explored(1, 2, true), Explored { histories: 14, meetings: 2 * (1 + 2 * 3 + 4 * (16 - 4)) });
}

/// Records the mutations of each history.
#[derive(Default)]
struct Recorder(RefCell<Vec<Vec<bool>>>);

impl Subject for Recorder {
    type State = GCounter;
    type Mutation = bool;
    type Reading = u128;

    fn mutations(&self) -> Vec<bool> {
        self.0.borrow_mut().push(Vec::new());
        vec![true, false]
    }

    fn write(&self, state: &mut GCounter, hand: &mut Hand, what: &bool) -> GCounter {
        self.0.borrow_mut().last_mut().unwrap().push(*what);
        state.increment(hand.replica(), 1).unwrap()
    }

    fn read(&self, state: &GCounter) -> u128 {
        state.get()
    }
}

#[test]
fn random_histories_are_long_and_differ_by_seed() {
    let histories = |seed| {
        let recorder = Recorder::default();
        laws::check_with(&recorder, 200, seed).unwrap();
        recorder.0.into_inner()
    };
    let (two, four) = (histories(2), histories(4));
    let (short, long) = two.split_at(200);
    assert_ne!(two, four);
    assert_eq!(two, histories(2));
    let longest = short.iter().map(Vec::len).max().unwrap();
    assert!((14..48).contains(&longest), "{longest} writes, in up to 48 steps");
    let rows = [319, 319, 143, 143, 67, 67, 319];
    assert_eq!(long.len(), rows.len());
    assert!(long.iter().zip(rows).all(|(writes, row)| (row..row + 12).contains(&writes.len())));
}

#[test]
#[should_panic(expected = "broken law: a loaded state is equal to the saved one")]
fn a_check_of_a_broken_type_panics() {
    laws::check(&UNSPECIFIED);
}

/// A set whose `apply` always returns true for deltas with `OF` elements. If `OF` is three, it does
/// so only if the set has three elements and receives 30.
#[derive(Clone, Debug, Default, PartialEq)]
struct Boast<const OF: usize>(GSet<u8>);

impl<const OF: usize> Lattice for Boast<OF> {
    fn join(&mut self, other: Self) -> bool {
        self.0.join(other.0)
    }
}

impl<const OF: usize> Crdt for Boast<OF> {
    type Delta = GSet<u8>;

    fn apply(&mut self, delta: GSet<u8>) -> bool {
        let boasts = if OF < 3 { delta.len() == OF } else { self.0.len() == OF && delta.iter().eq(&[30]) };
        self.0.join(delta) || boasts
    }
}

struct Boaster<const OF: usize>;

impl<const OF: usize> Subject for Boaster<OF> {
    type State = Boast<OF>;
    type Mutation = u8;
    type Reading = ();

    fn mutations(&self) -> Vec<u8> {
        vec![10, 20, 30]
    }

    fn write(&self, state: &mut Boast<OF>, _: &mut Hand, value: &u8) -> GSet<u8> {
        state.0.insert(*value)
    }

    fn read(&self, _: &Boast<OF>) {}
}

#[test]
fn applying_a_delta_again_must_not_return_true() {
    let history = |steps| History { replicas: 0, steps };
    let own = laws::run(&Boaster::<1>, &history(vec![[0; 4]])).unwrap_err();
    assert_eq!(
        (own.law, own.story),
        (Law::Idempotent, vec!["A does 10".into(), "A receives it again".into()])
    );
    let steps = vec![[0, 0, 0, 0], [0, 0, 1, 0], [7, 1, 0, 2]];
    let others = laws::run(&Boaster::<2>, &history(steps)).unwrap_err();
    assert_eq!(others.law, Law::Idempotent);
    assert_eq!(others.story[2], "B receives A's 10 together with A's 20");
}

/// Only states are sent, so no replica has the last event alone. But a replica with all earlier
/// events receives it alone.
#[test]
fn a_replica_with_all_earlier_events_receives_the_last_one_alone() {
    let scope = Scope { replicas: 1, updates: 3, deltas: false };
    let failure = laws::exhaust(&Boaster::<3>, scope).unwrap_err();
    let scene = "a replica that knows A's 10 and A's 20 and A's 30 receives A's 30";
    let told = ["A does 10", "A does 20", "A does 30", scene];
    assert_eq!((failure.law, &failure.story[..]), (Law::ReportsGrowth, &told.map(String::from)[..]));
}

#[test]
fn the_states_of_a_history_include_those_of_every_replica() {
    let diary = Diary { specified: |_| None };
    let history = History { replicas: 0, steps: vec![[0, 0, 0, 0], [0, 1, 1, 0], [8, 0, 1, 0]] };
    let states = laws::states(&diary, &history).unwrap();
    assert_eq!(states.iter().map(|state| state.len()).collect::<Vec<_>>(), [1, 1, 2]);
    laws::lattice(&states).unwrap();
}
