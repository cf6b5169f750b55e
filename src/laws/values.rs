//! The laws between values, without a history.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Debug;

use super::{Failure, Known, Law, Subject};
use crate::lattice::{Crdt, Lattice};

/// A broken law, before its history is added.
pub(super) type Verdict = Result<(), (Law, String)>;

pub(super) fn broken<T>(law: Law, seen: String) -> Result<T, (Law, String)> {
    Err((law, seen))
}

pub(super) fn require<T: PartialEq + Debug>(law: Law, left: &T, right: &T) -> Verdict {
    if left == right {
        Ok(())
    } else {
        let [left, right] = around_the_difference([format!("{left:?}"), format!("{right:?}")]);
        broken(law, format!("one way:       {left}\nthe other way: {right}"))
    }
}

/// Shortens two long texts to the part around their first difference.
fn around_the_difference(texts: [String; 2]) -> [String; 2] {
    const BEFORE: usize = 60;
    const SHOWN: usize = 400;
    let same = texts[0].chars().zip(texts[1].chars()).take_while(|(left, right)| left == right).count();
    // Short texts are shown as a whole.
    let from = if texts.iter().all(|text| text.len() <= SHOWN) { 0 } else { same.saturating_sub(BEFORE) };
    texts.map(|text| {
        let shown: String = text.chars().skip(from).take(SHOWN).collect();
        let (before, behind) = (from > 0, text.chars().count() > from + SHOWN);
        format!("{}{shown}{}", if before { "… " } else { "" }, if behind { " …" } else { "" })
    })
}

/// Requires that two states are equal and read the same: `==` could overlook something.
pub(super) fn alike<S: Subject>(subject: &S, law: Law, left: &S::State, right: &S::State) -> Verdict {
    require(law, left, right)?;
    reads(subject, law, left, &subject.read(right))
}

/// Requires that a state reads the same as one that is equal to it.
pub(super) fn reads<S: Subject>(subject: &S, law: Law, state: &S::State, expected: &S::Reading) -> Verdict {
    let reading = subject.read(state);
    if reading == *expected {
        return Ok(());
    }
    let seen = format!("one way it reads       {reading:?}\nthe other way it reads {expected:?}");
    broken(law, seen + "\nalthough `==` finds both states equal")
}

/// Requires that a state reads as the specification of its events demands, if there is one.
pub(super) fn meets_specification<S: Subject>(
    subject: &S,
    state: &S::State,
    events: &Known<'_, S::Mutation>,
) -> Verdict {
    let Some(expected) = subject.specify(events) else { return Ok(()) };
    let reading = subject.read(state);
    if reading == expected {
        return Ok(());
    }
    broken(Law::Specification, format!("it reads  {reading:?}\nspecified {expected:?}"))
}

/// Applies a delta, and checks the returned bool.
pub(super) fn apply<T: Crdt + Clone + PartialEq + Debug>(state: &mut T, delta: T::Delta) -> Verdict {
    let before = state.clone();
    let grew = state.apply(delta);
    reports_growth(&before, grew, state)
}

pub(super) fn reports_growth<T: PartialEq + Debug>(before: &T, grew: bool, after: &T) -> Verdict {
    if grew == (before != after) {
        Ok(())
    } else {
        broken(Law::ReportsGrowth, format!("it returned {grew}\nbefore: {before:?}\nafter:  {after:?}"))
    }
}

pub(super) fn joined<L: Lattice + Clone>(a: &L, b: &L) -> L {
    let mut joined = a.clone();
    joined.join(b.clone());
    joined
}

/// Checks the laws of a lattice on all pairs and triples of some values. `alike` compares two
/// values that should be equal.
pub(super) fn algebra<L: Lattice + Clone + PartialEq + Debug>(
    samples: &[L],
    alike: impl Fn(Law, &L, &L) -> Verdict,
) -> Verdict {
    let bottom = L::default();
    for a in samples {
        alike(Law::Idempotent, a, &joined(a, a))?;
        alike(Law::BottomIsUnit, a, &joined(a, &bottom))?;
        // `Commutative` is checked between samples only, and an empty value need not be one of
        // them.
        alike(Law::BottomIsUnit, a, &joined(&bottom, a))?;
        for b in samples {
            let mut ab = a.clone();
            let grew = ab.join(b.clone());
            reports_growth(a, grew, &ab)?;
            alike(Law::Commutative, &ab, &joined(b, a))?;
            alike(Law::UpperBound, &ab, &joined(&ab, a))?;
            alike(Law::UpperBound, &ab, &joined(&ab, b))?;
            for c in samples {
                alike(Law::Associative, &joined(&ab, c), &joined(a, &joined(b, c)))?;
            }
        }
    }
    Ok(())
}

/// Checks the laws of a lattice on all pairs and triples of sample values.
///
/// For plain lattices, any values will do. States of a [`Causal`](crate::Causal) root must have a
/// common history.
///
/// ```
/// use rejoin::{Max, laws};
/// use std::collections::BTreeSet;
///
/// laws::lattice(&[Max::default(), Max::new(3), Max::new(5)]).unwrap();
/// laws::lattice(&[BTreeSet::from([1, 2]), BTreeSet::from([2, 3]), BTreeSet::new()]).unwrap();
/// ```
///
/// # Errors
///
/// The broken law, and the values that break it.
pub fn lattice<L: Lattice + Clone + PartialEq + Debug>(samples: &[L]) -> Result<(), Failure> {
    algebra(samples, require).map_err(|(law, seen)| Failure { law, story: Vec::new(), seen })
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    #[test]
    fn long_texts_are_cut_around_their_first_difference() {
        let short = ["abc", "abd"].map(|text| text.to_string());
        assert_eq!(around_the_difference(short.clone()), short);
        let long = ["é", "è"].map(|end| "-".repeat(1_000) + end + &"=".repeat(1_000));
        let [left, right] = around_the_difference(long);
        assert_eq!(left, format!("… {}é{} …", "-".repeat(60), "=".repeat(339)));
        assert_eq!(right, left.replace('é', "è"));
    }
}
