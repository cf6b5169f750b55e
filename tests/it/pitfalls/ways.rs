//! Replicas that exchange their writes in every possible way.
//!
//! A story is a test that makes choices. It is run once for each combination of them, so one test
//! covers states, deltas, operations, and any mixture of them.

use std::fmt::Debug;
use std::ops::Deref;
use std::rc::Rc;
use std::sync::atomic::{AtomicU32, Ordering};

use rejoin::kernel::{Data, Root};
use rejoin::{Causal, Crdt, DotStore, Lattice, OpBased, Replica, ReplicaId};

/// A type that can be sent as JSON, if the feature `serde` is enabled.
#[cfg(feature = "serde")]
pub(crate) trait Wire: serde::Serialize + serde::de::DeserializeOwned {}
#[cfg(feature = "serde")]
impl<T: serde::Serialize + serde::de::DeserializeOwned> Wire for T {}
#[cfg(not(feature = "serde"))]
pub(crate) trait Wire {}
#[cfg(not(feature = "serde"))]
impl<T> Wire for T {}

/// A type whose states are tested by stories.
pub(crate) trait Subject:
    Root<Target: Data<State = Self>> + Crdt<Delta: Clone + Wire> + Clone + Eq + Debug + Wire
{
    /// Joins with a borrowed state, if the type has a special method for that.
    fn join_borrowed(&mut self, other: &Self) -> bool {
        self.join(other.clone())
    }
}

impl<S: DotStore + Debug + 'static> Subject for Causal<S>
where
    Causal<S>: Wire,
    rejoin::Delta<S>: Wire,
{
    fn join_borrowed(&mut self, other: &Self) -> bool {
        self.join_ref(other)
    }
}

/// The handle for writes.
pub(crate) type Handle<'a, T> = rejoin::kernel::Handle<'a, <T as std::ops::Deref>::Target>;

/// A way in which the writes of one replica reach another.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Way {
    /// The whole state, by value.
    State,
    /// The whole state, by reference.
    Borrowed,
    /// Each delta, in order.
    Deltas,
    /// Each delta, the latest one first.
    Backwards,
    /// All deltas joined into one.
    Group,
    /// Each operation, twice.
    Ops,
    /// The whole state, as JSON.
    #[cfg(feature = "serde")]
    StateAsJson,
    /// Each delta, as JSON.
    #[cfg(feature = "serde")]
    DeltasAsJson,
}

impl Way {
    const ALL: &[Way] = &[
        Way::State,
        Way::Borrowed,
        Way::Deltas,
        Way::Backwards,
        Way::Group,
        Way::Ops,
        #[cfg(feature = "serde")]
        Way::StateAsJson,
        #[cfg(feature = "serde")]
        Way::DeltasAsJson,
    ];
}

/// Runs `story` once for every combination of its choices.
pub(crate) fn every_way(mut story: impl FnMut(&mut Ways)) {
    let mut ways = Ways::default();
    loop {
        story(&mut ways);
        if !ways.advance() {
            return;
        }
    }
}

/// The choices of one run. They are the digits of a number that counts up.
#[derive(Default)]
pub(crate) struct Ways {
    /// Each choice, with the number of possibilities.
    choices: Vec<(usize, usize)>,
    made: usize,
    /// A description of the choices so far. It is printed if the test fails.
    told: Vec<String>,
}

impl Ways {
    fn choose(&mut self, out_of: usize) -> usize {
        if self.made == self.choices.len() {
            self.choices.push((0, out_of));
        }
        let (choice, before) = self.choices[self.made];
        assert_eq!(before, out_of, "a story must depend on nothing but its choices");
        self.made += 1;
        choice
    }

    fn advance(&mut self) -> bool {
        (self.made, self.told) = (0, Vec::new());
        while let Some((choice, out_of)) = self.choices.pop() {
            if choice + 1 < out_of {
                self.choices.push((choice + 1, out_of));
                return true;
            }
        }
        false
    }

    pub(crate) fn way(&mut self) -> Way {
        let way = Way::ALL[self.choose(Way::ALL.len())];
        self.told.push(format!("{way:?}"));
        way
    }

    /// Returns ways for a round of exchanges. They take turns, so two exchanges are enough to use
    /// each way in some run.
    fn round(&mut self) -> impl Iterator<Item = Way> + use<> {
        let start = 2 * self.choose(Way::ALL.len() / 2);
        self.told.push(format!("from {:?} on", Way::ALL[start]));
        Way::ALL.iter().copied().cycle().skip(start)
    }

    /// Chooses whether an optional step happens.
    pub(crate) fn perhaps(&mut self) -> bool {
        let happens = self.choose(2) == 1;
        self.told.push(format!("perhaps: {happens}"));
        happens
    }

    /// Returns the items in some order. All runs together use every order.
    pub(crate) fn shuffle<T: Debug, const N: usize>(&mut self, mut items: [T; N]) -> [T; N] {
        for left in (2..=N).rev() {
            let pick = self.choose(left);
            items.swap(left - 1, pick);
        }
        self.told.push(format!("in the order {items:?}"));
        items
    }
}

impl Drop for Ways {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the story has failed with these choices: {}", self.told.join(", "));
        }
    }
}

/// A time without special meaning, in milliseconds.
pub(crate) const NOON: u64 = 1_000_000;

/// A replica, with all deltas that it has made or received.
pub(crate) struct Site<T: Subject> {
    pub(crate) writer: Replica<T::Target>,
    log: Vec<Rc<T::Delta>>,
}

/// Returns replicas with the ids 1, 2, 3, ...
pub(crate) fn sites<T: Subject, const N: usize>() -> [Site<T>; N] {
    std::array::from_fn(|n| Site::called(ReplicaId::from_u128(n as u128 + 1)))
}

impl<T: Subject> Site<T> {
    pub(crate) fn called(id: ReplicaId) -> Self {
        Site::over(id, T::default())
    }

    /// Returns a site with a state and without deltas. Its later ids are derived from its own.
    fn over(id: ReplicaId, state: T) -> Self {
        let fresh = AtomicU32::new(0);
        let ids = move || {
            ReplicaId::from_u128(id.as_u128() ^ u128::from(fresh.fetch_add(1, Ordering::Relaxed)) << 100)
        };
        Site::new(Replica::with_ids(state, ids))
    }

    pub(crate) fn new(writer: Replica<T::Target>) -> Self {
        Site { writer, log: Vec::new() }
    }

    /// Returns a second site with the same data.
    pub(crate) fn fork(&self) -> Self {
        Site { writer: self.writer.fork(), log: self.log.clone() }
    }

    pub(crate) fn id(&self) -> ReplicaId {
        self.writer.id()
    }

    pub(crate) fn edit(&mut self, write: impl FnOnce(&mut Handle<'_, T>)) -> Rc<T::Delta> {
        self.edit_at(NOON, write)
    }

    pub(crate) fn edit_at(&mut self, now: u64, write: impl FnOnce(&mut Handle<'_, T>)) -> Rc<T::Delta> {
        let delta = self.writer.edit_at(now, write).delta;
        self.note(delta)
    }

    /// Records a delta that was made or received in another way.
    pub(crate) fn note(&mut self, delta: T::Delta) -> Rc<T::Delta> {
        let delta = Rc::new(delta);
        self.log.push(Rc::clone(&delta));
        delta
    }

    /// Receives everything that `other` has, in some way. The result must equal a join of the
    /// states.
    pub(crate) fn hear(&mut self, other: &Site<T>, ways: &mut Ways) {
        let way = ways.way();
        self.hear_by(way, other);
    }

    pub(crate) fn hear_by(&mut self, way: Way, other: &Site<T>) {
        let mut expected = self.writer.state().clone();
        expected.join(other.writer.state().clone());

        let deltas = || other.log.iter().map(|delta| T::Delta::clone(delta));
        match way {
            Way::State => _ = self.writer.join(other.writer.state().clone()),
            Way::Borrowed => self.replace_state(|mine| _ = mine.join_borrowed(other.writer.state())),
            Way::Deltas => deltas().for_each(|delta| _ = self.writer.apply(delta)),
            Way::Backwards => deltas().rev().for_each(|delta| _ = self.writer.apply(delta)),
            Way::Group => {
                let group = deltas().fold(T::Delta::default(), |mut group, delta| {
                    group.join(delta);
                    group
                });
                self.writer.apply(group);
            }
            Way::Ops => {
                self.replace_state(|mine| {
                    deltas().flat_map(|op| [op.clone(), op]).for_each(|op| mine.effect(op));
                });
            }
            #[cfg(feature = "serde")]
            Way::StateAsJson => _ = self.writer.join(through_json(other.writer.state())),
            #[cfg(feature = "serde")]
            Way::DeltasAsJson => {
                deltas().for_each(|delta| _ = self.writer.apply(through_json(&delta)));
            }
        }
        assert_eq!(*self.writer.state(), expected, "by {way:?}");
        assert!(!expected.join_borrowed(other.writer.state()), "receiving the same again changes nothing");

        for delta in &other.log {
            if !self.log.iter().any(|mine| Rc::ptr_eq(mine, delta)) {
                self.log.push(Rc::clone(delta));
            }
        }
    }

    /// Receives only these deltas: in each way, from a site that has nothing else.
    pub(crate) fn hear_only<const N: usize>(&mut self, deltas: [&Rc<T::Delta>; N], ways: &mut Ways) {
        self.hear(&Site::who_knows(deltas), ways);
    }

    fn who_knows<const N: usize>(deltas: [&Rc<T::Delta>; N]) -> Self {
        let mut bearer = Site::<T>::called(ReplicaId::from_u128(u128::MAX));
        for delta in deltas {
            bearer.writer.apply(T::Delta::clone(delta));
            bearer.log.push(Rc::clone(delta));
        }
        bearer
    }

    /// Replaces the state by a changed copy.
    fn replace_state(&mut self, change: impl FnOnce(&mut T)) {
        let mut state = self.writer.state().clone();
        change(&mut state);
        self.writer.join(state);
    }

    /// Continues under a new id, with only the saved state.
    pub(crate) fn save_and_load(&mut self) {
        #[cfg(feature = "serde")]
        let state: T = through_json(self.writer.state());
        #[cfg(not(feature = "serde"))]
        let state = self.writer.state().clone();
        assert_eq!(state, *self.writer.state());
        let next = ReplicaId::from_u128(self.id().as_u128() ^ 1 << 90);
        let log = std::mem::take(&mut self.log);
        *self = Site { log, ..Site::over(next, state) };
    }
}

impl<T: Subject> Deref for Site<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.writer.state()
    }
}

#[cfg(feature = "serde")]
pub(crate) fn through_json<T: Wire>(value: &T) -> T {
    let json = serde_json::to_string(value).expect("it can be written");
    serde_json::from_str(&json).expect("what was written can be read")
}

/// Lets all sites exchange everything, beginning with the first one. Then all must be equal, have
/// the same bytes, and read as `read` checks.
pub(crate) fn agree<T: Subject, const N: usize>(
    ways: &mut Ways,
    mut sites: [&mut Site<T>; N],
    read: impl Fn(&T),
) {
    let mut round = ways.round();
    let mut next = || round.next().expect("a round does not end");
    let (first, others) = sites.split_first_mut().expect("there is a site");
    for other in others.iter() {
        first.hear_by(next(), other);
    }
    for other in others {
        other.hear_by(next(), first);
        assert_eq!(first.writer.state(), other.writer.state());
        assert_eq!(format!("{:?}", first.writer.state()), format!("{:?}", other.writer.state()));
        #[cfg(feature = "serde")]
        assert_eq!(
            serde_json::to_string(first.writer.state()).expect("it can be written"),
            serde_json::to_string(other.writer.state()).expect("it can be written"),
        );
    }
    read(first);
}
