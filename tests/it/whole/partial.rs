//! Keys without a total order. Comparing them panics every time, even while a transaction is
//! undone.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use rejoin::kernel::Versioned;
use rejoin::kernel::{Data, Root};
use rejoin::{
    Causal, Counter, GSet, LwwMap, Map, Max, OrSet, Replica, ReplicaId, RwSet, TwoPhaseSet, record,
};

/// A float with the most obvious order.
#[derive(Clone, Copy, Debug)]
struct Float(f64);

impl PartialEq for Float {
    fn eq(&self, other: &Self) -> bool {
        self.0.to_bits() == other.0.to_bits()
    }
}

impl Eq for Float {}

impl PartialOrd for Float {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Float {
    fn cmp(&self, other: &Self) -> Ordering {
        // This panics like `unwrap`, but prints no message.
        self.0.partial_cmp(&other.0).unwrap_or_else(|| resume_unwind(Box::new("no order")))
    }
}

const NAN: f64 = f64::NAN;

fn panics(work: impl FnOnce()) -> bool {
    catch_unwind(AssertUnwindSafe(work)).is_err()
}

/// Inserts a value that cannot be compared, by a transaction and by a delta or a state.
fn check<T>(insert: impl Fn(&mut rejoin::kernel::Handle<'_, T::Target>, Float) + Copy)
where
    T: Root<Target: Data<State = T>> + PartialEq + Debug,
{
    let cases: [(&[f64], &[f64]); 7] = [
        (&[1.0], &[NAN]),
        (&[1.0, 2.0], &[3.0, NAN]),
        (&[], &[NAN, 1.0]),
        (&[], &[2.0, 1.0, NAN]),
        (&[NAN], &[1.0]),
        (&[4.0, 5.0, 6.0], &[5.0, 4.5, 5.5, 7.0, 1.0, NAN]),
        (&[1.0], &[NAN, NAN]),
    ];
    for (before, more) in cases {
        let [mut a, mut b] = [1, 2].map(|n| Replica::<T::Target>::with_id(ReplicaId::from_u128(n)));
        for value in before {
            b.apply(a.edit_at(0, |edit| insert(edit, Float(*value))).delta);
        }
        let old = a.state().clone();
        assert!(panics(|| {
            a.edit_at(1, |edit| more.iter().for_each(|value| insert(edit, Float(*value))));
        }));
        assert_eq!(a.state(), &old, "{before:?}, then {more:?}");
        assert!(panics(|| {
            let _ = a.try_edit_at(1, |edit| {
                more.iter().for_each(|value| insert(edit, Float(*value)));
                Err::<(), _>(())
            });
        }));
        assert_eq!(a.state(), &old, "{before:?}, then {more:?}");

        // Each value is accepted alone, but not where the others are.
        let mut strangers = Replica::<T::Target>::with_id(ReplicaId::from_u128(3));
        let alone =
            strangers.edit_at(0, |edit| insert(edit, Float(if before == [NAN] { 1.0 } else { NAN }))).delta;
        if !before.is_empty() {
            let state = a.state().clone();
            assert!(panics(|| _ = a.apply(alone)));
            assert!(panics(|| _ = a.join(strangers.into_state())));
            assert_eq!(a.state(), &state, "its own values are kept");
        }
        assert_eq!(a.state(), b.state());
    }
}

record! {
    #[derive(Debug, PartialEq)]
    struct Shelf {
        visits: Counter,
        sizes: Map<Float, OrSet<Float>>,
    }
}

#[test]
fn causal_states() {
    check::<Causal<OrSet<Float>>>(|set, value| _ = set.insert(value));
    check::<Causal<RwSet<Float>>>(|set, value| _ = set.insert(value));
    check::<Causal<RwSet<Float>>>(|set, value| _ = set.remove(value));
    check::<Causal<LwwMap<Float, Float>>>(|map, value| _ = map.insert(value, value));
    check::<Causal<Map<Float, OrSet<Float>>>>(|map, value| _ = map.entry(value).insert(value));
    check::<Causal<Map<u8, OrSet<Float>>>>(|map, value| _ = map.entry(7).insert(value));
    check::<Causal<Shelf>>(|shelf, value| _ = shelf.sizes.entry(value).insert(value));
}

#[test]
fn plain_values() {
    check::<Versioned<GSet<Float>>>(|set, value| _ = set.insert(value));
    check::<Versioned<TwoPhaseSet<Float>>>(|set, value| _ = set.insert(value));
    check::<Versioned<BTreeMap<Float, GSet<Float>>>>(|map, value| _ = map.entry(value).insert(value));
    check::<Versioned<BTreeMap<u8, TwoPhaseSet<Float>>>>(|map, value| _ = map.entry(7).insert(value));
}

/// A transaction first removes everything. Its undo restores the values without comparing them with
/// new ones.
#[test]
fn an_undone_clear_restores_the_values() {
    let mut set = Replica::<OrSet<Float>>::with_id(ReplicaId::from_u128(1));
    set.edit_at(0, |set| set.extend([1.0, 2.0, 3.0].map(Float)));
    let old = set.state().clone();
    assert!(panics(|| {
        set.edit_at(1, |set| {
            set.clear();
            set.extend([NAN, 4.0].map(Float));
        });
    }));
    assert_eq!(set.state(), &old);
}

#[test]
fn an_offer_that_cannot_be_compared_changes_nothing() {
    let mut best = Replica::<Max<Float>>::with_id(ReplicaId::from_u128(1));
    best.edit_at(0, |best| best.offer(Float(1.0)));
    assert!(panics(|| _ = best.edit_at(1, |best| best.offer(Float(NAN))).delta));
    assert!(panics(|| _ = rejoin::Lattice::join(&mut Max::new(Float(1.0)), Max::new(Float(NAN)))));
    assert_eq!(best.get(), Some(&Float(1.0)));
}
