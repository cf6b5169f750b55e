//! Merging two states of a set. The figure of std is the limit: one walk, in place, over two maps
//! with the same content.

use std::cell::{LazyCell, RefCell};

use criterion::measurement::WallTime;
use criterion::{BenchmarkGroup, Criterion};
use rejoin_benches::data::{Element, elements, sizes};
use rejoin_benches::peers::{CrdtsSet, DsonSet, LatticesSet, OurSet, Set, StdWalk};
use serde::Serialize;

use crate::clock::{group, measure, measure_reading};

#[derive(Clone, Copy, PartialEq)]
enum Overlap {
    /// Both sides have the same elements.
    None,
    /// The other side has all elements, and 1% more.
    Ahead,
    /// The sides differ in this percentage of the elements. Each side has half of them.
    Diverged(usize),
    /// They have nothing in common.
    Disjoint,
}

const CASES: [(Overlap, &str); 5] = [
    (Overlap::None, "nothing new"),
    (Overlap::Ahead, "the other is ahead"),
    (Overlap::Diverged(1), "1% diverged"),
    (Overlap::Diverged(50), "50% diverged"),
    (Overlap::Disjoint, "nothing in common"),
];

pub(crate) fn all<T: Element + rejoin::codec::Element + Serialize>(criterion: &mut Criterion) {
    for (overlap, name) in CASES {
        let mut group = group(criterion, &format!("merge sets of {}: {name}", T::NAME));
        for n in sizes() {
            run::<T, OurSet<T>>(&mut group, overlap, n);
            run::<T, StdWalk<T>>(&mut group, overlap, n);
            // A merge of a million elements by `crdts` takes seconds, and the preparation for all
            // samples a minute. So two cases of this size are enough.
            if n <= 10_000 || (T::NAME == "u64" && matches!(overlap, Overlap::None | Overlap::Diverged(1))) {
                run::<T, CrdtsSet<T>>(&mut group, overlap, n);
            }
            run::<T, DsonSet<T>>(&mut group, overlap, n);
            run::<T, LatticesSet<T>>(&mut group, overlap, n);
        }
    }
}

fn pair<T: Element, P: Set<T>>(overlap: Overlap, n: usize) -> (P, P) {
    let (common, here, there) = match overlap {
        Overlap::None => (n, 0, 0),
        Overlap::Ahead => (n, 0, (n / 100).max(1)),
        Overlap::Diverged(percent) => (n, (n * percent / 200).max(1), (n * percent / 200).max(1)),
        Overlap::Disjoint => (0, n, n),
    };
    let mut a = P::new();
    a.insert_all(elements(0, common));
    let mut b = a.fork();
    a = a.fork();
    a.insert_all(elements(common, common + here));
    b.insert_all(elements(common + here, common + here + there));
    (a, b)
}

fn run<T: Element, P: Set<T>>(group: &mut BenchmarkGroup<'_, WallTime>, overlap: Overlap, n: usize) {
    if n > P::MOST {
        return;
    }
    let pair = LazyCell::new(|| RefCell::new(pair::<T, P>(overlap, n)));
    if overlap == Overlap::None && !P::MERGES_BY_VALUE {
        measure_reading(group, P::NAME, n, 1, &pair, |pair| {
            let (a, b) = &mut *pair.borrow_mut();
            a.merge_borrowed(b);
        });
    } else {
        let prepare = || {
            let (a, b) = &*pair.borrow();
            (a.fork(), b.fork())
        };
        // A state that is ahead is merged by value, so that its members can move. In the other
        // cases a merge by value would also pay for freeing the members of the other state.
        let merge = if overlap == Overlap::Ahead { P::merge } else { P::merge_borrowed };
        measure(group, P::NAME, n, 1, prepare, |(a, b)| merge(a, b));
    }
}
