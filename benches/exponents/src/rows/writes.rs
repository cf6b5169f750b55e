//! Rows that every writable type has: writing, applying, joining, saving, loading, comparing.

use std::fmt::Debug;
use std::ops::Deref;

use rejoin::kernel::Versioned;
use rejoin::kernel::{Plain, Root};
use rejoin::{Causal, Codec, Crdt, Data, Delta, DotStore, Lattice, Replica};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{id, writer};
use crate::cost::measured;

/// A value that supports every operation of these rows.
pub trait Value:
    Crdt<Delta: Clone + Codec> + Codec + Clone + PartialEq + Debug + Serialize + DeserializeOwned
{
}

impl<T> Value for T where
    T: Crdt<Delta: Clone + Codec> + Codec + Clone + PartialEq + Debug + Serialize + DeserializeOwned
{
}

/// The state of a replica, and the value in it that the rows are about: a causal state is one
/// itself, and of a plain value the version is left out.
pub trait Whole: Root<Target: Data<State = Self>> + PartialEq {
    type Value: Value;

    fn value(self) -> Self::Value;

    fn change(delta: Self::Delta) -> <Self::Value as Crdt>::Delta;
}

impl<S: DotStore + 'static> Whole for Causal<S>
where
    Causal<S>: Codec + Debug + Serialize + DeserializeOwned,
    Delta<S>: Codec,
{
    type Value = Self;

    fn value(self) -> Self {
        self
    }

    fn change(delta: Self::Delta) -> Self::Delta {
        delta
    }
}

impl<T: Plain + Value + Data<State = Self>> Whole for Versioned<T> {
    type Value = T;

    fn value(self) -> T {
        T::clone(&self)
    }

    fn change(delta: Self::Delta) -> T {
        delta.change().clone()
    }
}

/// A kind of write.
pub trait Write {
    type State: Whole;

    /// Writes that one replica made before the measured ones.
    fn prepare(edit: &mut rejoin::kernel::Handle<'_, <Self::State as std::ops::Deref>::Target>, n: u64) {
        let _ = (edit, n);
    }

    /// Writes once.
    fn write(edit: &mut rejoin::kernel::Handle<'_, <Self::State as std::ops::Deref>::Target>, n: u64);
}

type ReplicaOf<W> = Replica<<<W as Write>::State as Deref>::Target>;
type ValueOf<W> = <<W as Write>::State as Whole>::Value;
type ChangeOf<W> = <ValueOf<W> as Crdt>::Delta;

/// Returns a replica in a state that was [prepared](Write::prepare).
fn prepared<W: Write>(by: u64, order: &[u64]) -> ReplicaOf<W> {
    let mut writer: ReplicaOf<W> = writer(u64::MAX >> 1);
    writer.edit_at(0, |edit| order.iter().for_each(|n| W::prepare(edit, *n)));
    Replica::with_ids(writer.into_state(), move || id(by))
}

/// Returns a delta for each number, all by one replica or each by its own. These replicas know of
/// each other only if the state was prepared, so no state is copied for each.
fn deltas<W: Write>(order: &[u64], by_many: bool) -> Vec<<W::State as Crdt>::Delta> {
    let mut writer = prepared::<W>(0, order);
    let is_fresh = *writer.state() == W::State::default();
    let mut deltas: Vec<_> = order.iter().map(|_| None).collect();
    let mut places = vec![0; order.len()];
    // The writes are made in ascending order, and applied in the order of the row.
    order.iter().enumerate().for_each(|(place, n)| places[*n as usize] = place);
    for (n, place) in places.into_iter().enumerate() {
        let n = n as u64;
        if by_many {
            let state = if is_fresh { W::State::default() } else { writer.into_state() };
            writer = Replica::with_ids(state, move || id(n));
        }
        deltas[place] = Some(writer.edit_at(n, |edit| W::write(edit, n)).delta);
    }
    deltas.into_iter().flatten().collect()
}

/// Returns the [deltas] without versions, where they are of plain values.
fn changes<W: Write>(order: &[u64], by_many: bool) -> Vec<ChangeOf<W>> {
    deltas::<W>(order, by_many).into_iter().map(W::State::change).collect()
}

/// Returns the state after all writes.
fn whole<W: Write>(order: &[u64], by_many: bool) -> W::State {
    let mut state = prepared::<W>(0, order).into_state();
    deltas::<W>(order, by_many).into_iter().for_each(|delta| drop(state.apply(delta)));
    state
}

/// Returns the value after all writes.
fn value<W: Write>(order: &[u64], by_many: bool) -> ValueOf<W> {
    whole::<W>(order, by_many).value()
}

pub fn one_transaction<W: Write>(order: &[u64]) {
    let mut writer = prepared::<W>(0, order);
    measured(|| writer.edit_at(0, |edit| order.iter().for_each(|n| W::write(edit, *n))));
}

pub fn a_transaction_each<W: Write>(order: &[u64]) {
    let mut writer = prepared::<W>(0, order);
    measured(|| order.iter().for_each(|n| drop(writer.edit_at(*n, |edit| W::write(edit, *n)))));
}

pub fn beside_many<W: Write>(order: &[u64]) {
    let mut writer = Replica::with_ids(whole::<W>(order, true), || id(0));
    measured(|| order.iter().for_each(|n| drop(writer.edit_at(*n, |edit| W::write(edit, *n)))));
}

pub fn failing<W: Write>(order: &[u64]) {
    let mut writer = Replica::with_ids(whole::<W>(order, true), || id(0));
    measured(|| {
        for n in order {
            let failed = writer.try_edit_at(0, |edit| {
                W::write(edit, *n);
                Err::<(), ()>(())
            });
            assert!(failed.is_err());
        }
    });
}

pub fn apply<W: Write, const BY_MANY: bool>(order: &[u64]) {
    let (mut state, deltas) = (prepared::<W>(0, order).into_state().value(), changes::<W>(order, BY_MANY));
    measured(|| deltas.iter().for_each(|delta| drop(state.apply(delta.clone()))));
}

pub fn group<W: Write, const BY_MANY: bool>(order: &[u64]) {
    let deltas = changes::<W>(order, BY_MANY);
    measured(|| {
        let mut group = ChangeOf::<W>::default();
        deltas.iter().for_each(|delta| drop(group.join(delta.clone())));
        group
    });
}

/// The smaller size of rows whose cost has a step between 1,024 and 4,096 writes: some joins, and
/// versions, whose intervals fill one block until then.
pub const PAST_STEP: u64 = 4_096;

/// Joins two states. A third of the writes is in both, and a third in each of them only.
pub fn join<W: Write, const BY_MANY: bool>(order: &[u64]) {
    let deltas = changes::<W>(order, BY_MANY);
    let mut a = prepared::<W>(0, order).into_state().value();
    let mut b = a.clone();
    for (n, delta) in deltas.into_iter().enumerate() {
        if n % 3 != 0 {
            a.apply(delta.clone());
        }
        if n % 3 != 1 {
            b.apply(delta);
        }
    }
    measured(|| a.join(b));
}

pub fn copy<W: Write, const BY_MANY: bool>(order: &[u64]) {
    let state = value::<W>(order, BY_MANY);
    measured(|| state.clone());
}

pub fn compare<W: Write, const BY_MANY: bool>(order: &[u64]) {
    let (a, b) = (value::<W>(order, BY_MANY), value::<W>(order, BY_MANY));
    measured(|| assert!(a == b));
}

pub fn print<W: Write, const BY_MANY: bool>(order: &[u64]) {
    let state = value::<W>(order, BY_MANY);
    measured(|| format!("{state:?}"));
}

pub fn encode<W: Write, const BY_MANY: bool>(order: &[u64]) {
    let state = value::<W>(order, BY_MANY);
    measured(|| (state.encode(), state.digest(), state.encoded_len()));
}

pub fn decode<W: Write, const BY_MANY: bool>(order: &[u64]) {
    let bytes = value::<W>(order, BY_MANY).encode();
    measured(|| ValueOf::<W>::decode(&bytes).expect("its bytes"));
}

pub fn group_bytes<W: Write, const BY_MANY: bool>(order: &[u64]) {
    let mut group = ChangeOf::<W>::default();
    changes::<W>(order, BY_MANY).into_iter().for_each(|delta| drop(group.join(delta)));
    measured(|| ChangeOf::<W>::decode(&group.encode()).expect("its bytes"));
}

pub fn serde<W: Write, const BY_MANY: bool>(order: &[u64]) {
    let state = value::<W>(order, BY_MANY);
    measured(|| {
        let json = serde_json::to_vec(&state).expect("a state");
        serde_json::from_slice::<ValueOf<W>>(&json).expect("a state")
    });
}

/// The rows of a kind of write. Takes its name as a public function, the names of the value's and
/// the delta's type, a shape, the state of a replica, the writes, and those before them.
macro_rules! writes {
    (
        $operation:literal, $root:literal, $delta:literal, $shape:literal, $state:ty,
        |$edit:ident, $n:pat_param| $write:expr
        $(, |$before:ident, $m:pat_param| $prepare:expr)? $(,)?
    ) => {{
        struct Written;
        impl $crate::rows::writes::Write for Written {
            type State = $state;
            $(fn prepare($before: &mut rejoin::kernel::Handle<'_, <$state as std::ops::Deref>::Target>, $m: u64) {
                _ = $prepare;
            })?
            fn write($edit: &mut rejoin::kernel::Handle<'_, <$state as std::ops::Deref>::Target>, $n: u64) {
                _ = $write;
            }
        }
        use $crate::rows::{each, row, writes::*};
        &[
            each($operation, concat!($shape, "in one transaction"), one_transaction::<Written>),
            each($operation, concat!($shape, "a transaction each"), a_transaction_each::<Written>),
            row($operation, concat!($shape, "beside n of others"), beside_many::<Written>),
            row(concat!($operation, ", Replica::try_edit_at"), concat!($shape, "fails, beside n of others"), failing::<Written>),
            each(concat!($root, "::apply"), concat!($operation, " ", $shape, "by one"), apply::<Written, false>).at(PAST_STEP),
            each(concat!($root, "::apply"), concat!($operation, " ", $shape, "by n"), apply::<Written, true>),
            each(concat!($delta, "::join"), concat!("deltas of ", $operation, " ", $shape, "by one"), group::<Written, false>),
            each(concat!($delta, "::join"), concat!("deltas of ", $operation, " ", $shape, "by n"), group::<Written, true>),
            row(concat!($root, "::join"), concat!("of ", $operation, " ", $shape, "by one"), join::<Written, false>).at(PAST_STEP),
            row(concat!($root, "::join"), concat!("of ", $operation, " ", $shape, "by n"), join::<Written, true>).at(PAST_STEP),
            row(concat!($root, "::clone"), concat!("after ", $operation, " ", $shape, "by one"), copy::<Written, false>),
            row(concat!($root, "::clone"), concat!("after ", $operation, " ", $shape, "by n"), copy::<Written, true>),
            row(concat!($root, "::eq"), concat!("after ", $operation, " ", $shape, "by one"), compare::<Written, false>),
            row(concat!($root, "::eq"), concat!("after ", $operation, " ", $shape, "by n"), compare::<Written, true>),
            row(concat!($root, "::fmt"), concat!("after ", $operation, " ", $shape, "by n"), print::<Written, true>),
            row(concat!($root, "::encode"), concat!("after ", $operation, " ", $shape, "by one"), encode::<Written, false>),
            row(concat!($root, "::encode"), concat!("after ", $operation, " ", $shape, "by n"), encode::<Written, true>),
            row(concat!($root, "::decode"), concat!("after ", $operation, " ", $shape, "by one"), decode::<Written, false>),
            row(concat!($root, "::decode"), concat!("after ", $operation, " ", $shape, "by n"), decode::<Written, true>),
            row(concat!($delta, "::encode decode"), concat!("deltas of ", $operation, " ", $shape, "by n"), group_bytes::<Written, true>),
            row(concat!($root, "::serialize deserialize"), concat!("after ", $operation, " ", $shape, "by n"), serde::<Written, true>),
        ]
    }};
}
pub(super) use writes;
