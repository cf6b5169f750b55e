//! Plain values: their content, with a type name of their own and a validity check.

use alloc::collections::{BTreeMap, BTreeSet};

use super::{DecodeError, DecodeErrorKind, Element, Input, Output, Shape};
use crate::causality::{ReplicaId, Stamp, VectorClock};
use crate::lattice::{Lex, Max, Min};
use crate::types::{BoundedCounter, GCounter, GSet, Latest, PnCounter, TwoPhaseSet};

/// Implements `Element` and `Codec` for types, from the bounds of their content, their parts, the
/// types of these, and a check.
macro_rules! plain {
    ($(
        $type:ident $(<$param:ident: $bound:ident $(+ $bounds:ident)*>)? { $($field:tt: $inner:ty),+ }
        $(if |$value:ident| $sound:expr, $what:literal)?;
    )+) => {
        $(
            impl $(<$param: Element + $bound $(+ $bounds)*>)? Element for $type $(<$param>)? {
                fn shape(shape: &mut Shape) {
                    shape.name(stringify!($type));
                    // A `Max<u8>` and a `Max<u16>` have one name, so the parameter is a part of the
                    // type.
                    $($param::shape(shape);)?
                }

                fn write(&self, out: &mut Output<'_>) {
                    $(self.$field.write(out);)+
                }

                fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
                    let read = $type { $($field: <$inner>::read(input)?),+ };
                    $(
                        let $value = &read;
                        input.check($sound, DecodeErrorKind::Value($what))?;
                    )?
                    Ok(read)
                }
            }
        )+
    };
}

// The conditions refuse second forms of a value: an account of 0 means the same as none.
plain! {
    GCounter { shares: BTreeMap<ReplicaId, u64> }
        if |counter| counter.shares.values().all(|n| *n > 0), "a counter without empty shares";
    PnCounter { shares: BTreeMap<ReplicaId, (u64, u64)> }
        if |counter| counter.shares.values().all(|n| *n != (0, 0)), "a counter without empty shares";
    BoundedCounter { given: BTreeMap<(ReplicaId, ReplicaId), u64>, spent: BTreeMap<ReplicaId, u64> }
        if |counter| counter.given.values().chain(counter.spent.values()).all(|n| *n > 0),
        "a counter without empty accounts";
    VectorClock { counts: BTreeMap<ReplicaId, u64> }
        if |clock| clock.counts.values().all(|n| *n > 0), "a clock without empty counts";
    GSet<T: Ord + Clone> { members: BTreeSet<T> };
    TwoPhaseSet<T: Ord + Clone> { live: BTreeSet<T>, removed: BTreeSet<T> }
        if |set| set.live.is_disjoint(&set.removed), "a set in which nothing is both in and out";
    Latest<V: Clone> { latest: Option<(Stamp, V)> };
    Max<T: Clone> { 0: Option<T> };
    Min<T: Clone> { 0: Option<T> };
}

impl<A: Element, B: Element> Element for Lex<A, B> {
    const HAS_BYTES: bool = A::HAS_BYTES || B::HAS_BYTES;

    fn shape(shape: &mut Shape) {
        shape.name("Lex");
        A::shape(shape);
        B::shape(shape);
    }

    fn write(&self, out: &mut Output<'_>) {
        self.first.write(out);
        self.second.write(out);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        Ok(Lex { first: A::read(input)?, second: B::read(input)? })
    }
}
