//! Counters: incrementing, and merging two that were incremented independently. `yrs` has no
//! counters.

use criterion::measurement::WallTime;
use criterion::{BenchmarkGroup, Criterion};
use rejoin_benches::data::is_quick;
use rejoin_benches::peers::{AutomergeCounter, Counter, CrdtsCounter, LoroCounter, OurCounter, StdCounter};

use crate::clock::{group, measure};

#[derive(Clone, Copy)]
enum Work {
    Count,
    CountEach,
    Merge,
}

/// Each work with its name, and its greater number of increments.
const WORKS: [(Work, &str, usize); 3] = [
    (Work::Count, "increments in one transaction", 1_000_000),
    (Work::CountEach, "increments", 1_000_000),
    (Work::Merge, "merge after increments on each side", 100_000),
];

pub(crate) fn all(criterion: &mut Criterion) {
    for (work, name, many) in WORKS {
        let mut group = group(criterion, &format!("counter: {name}"));
        for times in [1_000, if is_quick() { 10_000 } else { many }] {
            run::<OurCounter>(&mut group, work, times);
            run::<StdCounter>(&mut group, work, times);
            run::<CrdtsCounter>(&mut group, work, times);
            run::<AutomergeCounter>(&mut group, work, times);
            run::<LoroCounter>(&mut group, work, times);
        }
    }
}

fn run<P: Counter>(group: &mut BenchmarkGroup<'_, WallTime>, work: Work, times: usize) {
    if times > P::MOST {
        return;
    }
    match work {
        Work::Count => measure(group, P::NAME, times, times, P::new, |counter| counter.increment(times)),
        Work::CountEach => {
            measure(group, P::NAME, times, times, P::new, |counter| counter.increment_each(times))
        }
        Work::Merge => {
            // Each pair is written anew: a fork of `loro` is a snapshot, which a merge would have to
            // decode first. Each increment is a transaction, or `rejoin` would combine them all.
            let prepare = || {
                let mut base = P::new();
                base.increment(1);
                let mut pair = [base.fork(), base.fork()];
                pair.iter_mut().for_each(|side| side.increment_each(times));
                pair
            };
            measure(group, P::NAME, times, 1, prepare, |[a, b]| a.merge(b));
        }
    }
}
