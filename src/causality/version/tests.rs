//! Versions compared with sets of dots, and the work that they take.

use alloc::collections::BTreeSet;

use allocation_counter::measure;
use proptest::prelude::*;

use super::*;
use crate::counts;

fn dot((replica, counter): (u8, u64)) -> Dot {
    Dot::new(ReplicaId::from_u128(replica.into()), counter).unwrap()
}

fn dots() -> impl Strategy<Value = BTreeSet<Dot>> {
    prop::collection::btree_set((0..12u8, 1..30u64).prop_map(dot), 0..90)
}

fn set(version: &Version) -> BTreeSet<Dot> {
    version.dots().collect()
}

fn version(dots: &BTreeSet<Dot>) -> Version {
    let version: Version = dots.iter().copied().collect();
    assert_sound(&version);
    version
}

fn assert_sound(version: &Version) {
    let runs: Vec<Run> = version.runs.iter().copied().collect();
    let is_apart = |a: &Run, b: &Run| (a.replica, a.last + 1) < b.start();
    assert!(runs.windows(2).all(|pair| is_apart(&pair[0], &pair[1])));
    assert!(runs.iter().all(|run| 0 < run.first && run.first <= run.last));
    if let Runs::Many(blocks) = &version.runs {
        assert!(
            runs.len() != 1 && blocks.iter().all(|block| (1..=runs::MAX_BLOCK_RUNS).contains(&block.len()))
        );
    }
}

proptest! {
    #![proptest_config(crate::proptest_config())]

    /// The oracle is std's set of dots, element by element.
    #[test]
    fn behaves_as_a_set_of_dots(a in dots(), b in dots(), probe in (0..12u8, 1..30u64)) {
        let (va, vb) = (version(&a), version(&b));
        prop_assert_eq!(set(&va), a.clone());
        prop_assert_eq!(va.dot_count(), a.len() as u128);
        prop_assert_eq!(va.contains(dot(probe)), a.contains(&dot(probe)));
        prop_assert_eq!(va.of(dot(probe).replica()).contains(probe.1), a.contains(&dot(probe)));
        prop_assert_eq!(va.covers(&vb), a.is_superset(&b));
        prop_assert_eq!(va.intersects(&vb), !a.is_disjoint(&b));
        prop_assert_eq!(va.partial_cmp(&vb).is_some(), a.is_superset(&b) || b.is_superset(&a));

        let union: BTreeSet<Dot> = &a | &b;
        let mut joined = va.clone();
        prop_assert_eq!(joined.union(&vb), union.len() > a.len());
        assert_sound(&joined);
        prop_assert_eq!(&joined, &version(&union));

        let difference: BTreeSet<Dot> = &a - &b;
        prop_assert_eq!(va.difference(&vb), version(&difference));
        prop_assert_eq!(va.intersection(&vb), version(&(&a & &b)));
        let mut rest = va.clone();
        rest.subtract(&vb);
        prop_assert_eq!(rest, version(&difference));
        let mut one_by_one = va.clone();
        vb.intervals().for_each(|(replica, first, last)| {
            one_by_one.subtract(&Version { runs: Runs::One(Run { replica, first, last }) });
            assert_sound(&one_by_one);
        });
        prop_assert_eq!(one_by_one, version(&difference));
        let mut extended = va.clone();
        extended.extend(b.iter().rev().copied());
        prop_assert_eq!(extended, joined);
    }

    #[test]
    fn knows_the_counters_of_each_replica(a in dots(), replica in 0..13u8) {
        let replica = ReplicaId::from_u128(replica.into());
        let counters: Vec<u64> = a.iter().filter(|d| d.replica() == replica).map(|d| d.counter()).collect();
        let version = version(&a);
        let (first, last) = (counters.first().copied().unwrap_or(1), counters.last().copied().unwrap_or(0));
        prop_assert_eq!((version.of(replica).first(), version.of(replica).last()), (first, last));
        prop_assert_eq!(version.last(replica), last);
        let runs = version.runs_of(replica).flat_map(|(first, last)| first..=last);
        prop_assert_eq!(runs.collect::<Vec<_>>(), counters);
    }

    /// Events and intervals are added and removed one by one, so blocks are halved and joined.
    #[test]
    fn intervals_that_come_and_go_one_by_one_behave_as_a_set(steps in prop::collection::vec((0..3u8, 1..200u64, 0..40u64, 0..4u8), 0..100)) {
        let (mut version, mut expected) = (Version::new(), BTreeSet::new());
        for (replica, first, more, act) in steps {
            let (id, last) = (ReplicaId::from_u128(replica.into()), first + if act < 2 { 0 } else { more });
            let dots = (first..=last).map(|counter| dot((replica, counter)));
            if act % 2 == 0 {
                let grows = dots.clone().any(|dot| !expected.contains(&dot));
                expected.extend(dots);
                prop_assert_eq!(version.insert_run(id, first, last), grows);
            } else {
                dots.for_each(|dot| _ = expected.remove(&dot));
                version.subtract(&Version { runs: Runs::One(Run { replica: id, first, last }) });
            }
            assert_sound(&version);
            prop_assert!(version.dots().eq(expected.iter().copied()));
        }
    }
}

#[test]
fn the_greatest_counters_do_not_overflow() {
    let last = dot((1, Dot::MAX_COUNTER));
    let mut version: Version = [last].into_iter().collect();
    assert!(!version.insert(last));
    assert!(version.insert(dot((1, Dot::MAX_COUNTER - 1))));
    assert_eq!(version.interval_count(), 1);
    version.subtract(&[last].into_iter().collect());
    assert_eq!(version.last(last.replica()), Dot::MAX_COUNTER - 1);
}

/// Returns a version with this many intervals: two of each replica, so that there are gaps.
fn gappy(intervals: u32) -> Version {
    let ids = (0..intervals / 2).map(|n| u128::from(n.reverse_bits()) << 64);
    let dots = ids.flat_map(|id| [1, 3].map(|n| Dot::trusted(ReplicaId::from_u128(id), n)));
    let version: Version = dots.collect();
    assert_eq!(version.interval_count(), intervals as usize);
    version
}

/// 900 messages, each with a version of one or two intervals, kept a replica that knew 32,000
/// replicas busy for a minute.
#[test]
fn a_few_intervals_are_compared_with_a_few_of_many() {
    for n in [1 << 9, 1 << 15] {
        let many = gappy(n);
        let known = ReplicaId::from_u128(7 << 93);
        let new = ReplicaId::from_u128(u128::MAX / 3);
        for few in
            [&[(known, 1)][..], &[(known, 2)], &[(new, 1)], &[(known, 2), (new, 5)], &[(known, 3), (new, 5)]]
        {
            let few: Version = few.iter().map(|(id, n)| Dot::trusted(*id, *n)).collect();
            let mut joined = many.clone();
            let acts: [&mut dyn FnMut(); 8] = [
                &mut || _ = joined.union(&few),
                &mut || many.clone().subtract(&few),
                &mut || _ = many.difference(&few),
                &mut || _ = few.difference(&many),
                &mut || _ = many.intersection(&few),
                &mut || _ = few.intersection(&many),
                &mut || _ = many.covers(&few),
                &mut || _ = few.intersects(&many),
            ];
            for (at, act) in acts.into_iter().enumerate() {
                let ((), work) = counts::of(act);
                let max = 24 * n.ilog2() as usize;
                assert!(work.compared <= max, "act {at} with {few:?} at {n}: {work:?}");
                assert!(work.moved <= 2 * n as usize, "act {at} with {few:?} at {n}: {work:?}");
            }
        }
    }
}

#[test]
fn joining_many_intervals_moves_each_present_one_once() {
    let (mut all, odd) = (gappy(1 << 14), gappy(1 << 15));
    let (grew, work) = counts::of(|| all.union(&odd));
    assert!(grew && all == odd && work.moved <= 3 << 14, "{work:?}");
    let ((), work) = counts::of(|| all.subtract(&gappy(1 << 14)));
    assert!(all.interval_count() == 1 << 14 && work.moved <= 1 << 14, "{work:?}");
}

/// Dots in descending order were inserted one by one: 200,000 took 43 seconds.
#[test]
fn dots_are_collected_in_any_order() {
    let dots = || (1..=20_000_u64).map(|n| dot((1, 2 * n)));
    let mut mixed: Vec<Dot> = dots().collect();
    mixed.sort_by_key(|dot| dot.counter().wrapping_mul(0x9E37_79B9_7F4A_7C15));
    let version: Version = dots().collect();
    for dots in [dots().rev().collect(), mixed] {
        let (collected, work) = counts::of(|| dots.into_iter().collect::<Version>());
        assert_eq!(collected, version);
        assert!(work.moved <= 20_000 && work.compared < 20_000 * 4 * 15, "{work:?}");
    }
}

/// A million gaps that came one by one, or replicas, took an hour.
#[test]
fn an_interval_that_comes_or_goes_moves_few_others() {
    let n = 1 << 12;
    let mix = |n: u64| n.wrapping_mul(0x9E37_79B9_7F4A_7C15) % (1 << 40) + 1;
    let gaps: Vec<Dot> = (0..n).map(|at| dot((1, mix(at)))).collect();
    let replicas: Vec<Dot> = (0..n).map(|at| Dot::trusted(ReplicaId::from_u128(mix(at).into()), 1)).collect();
    for dots in [gaps, replicas] {
        let mut version = Version::new();
        let ((), work) = counts::of(|| dots.iter().for_each(|dot| _ = version.insert(*dot)));
        assert!(version.interval_count() as u64 == n && work.moved as u64 <= 100 * n, "{work:?}");
        let ones: Vec<Version> = dots.iter().map(|dot| Version::of_one(*dot)).collect();
        let ((), work) = counts::of(|| ones.iter().for_each(|one| version.subtract(one)));
        assert!(version.is_empty() && work.moved as u64 <= 100 * n, "{work:?}");
    }
}

/// The form of a delta depends on whether it has one event.
#[test]
fn the_last_interval_of_two_blocks_is_stored_inline() {
    let dots: Vec<Dot> = (0..=runs::MAX_BLOCK_RUNS as u64).map(|n| dot((1, 2 * n + 1))).collect();
    let mut version: Version = dots.iter().copied().collect();
    for gone in &dots[1..] {
        version.subtract(&Version::of_one(*gone));
        assert_sound(&version);
    }
    assert_eq!(version.only(), Some(dots[0]));
    version = dots.iter().copied().collect();
    for gone in &dots[..runs::MAX_BLOCK_RUNS] {
        version.subtract(&Version::of_one(*gone));
        assert_sound(&version);
    }
    assert_eq!(version.only(), Some(dots[runs::MAX_BLOCK_RUNS]));
}

#[test]
fn a_version_is_no_larger_than_an_interval_and_a_word() {
    assert_eq!(size_of::<Version>(), 40);
}

/// 4,096 parts of one version held 538 MB, because each had room for all of it.
#[test]
fn a_version_holds_no_memory_that_it_does_not_need() {
    let n: u32 = 1 << 12;
    let [odd, even] = [1, 2].map(|from| (from..=u64::from(n)).step_by(2).map(|counter| dot((1, counter))));
    let mut version = Version::new();
    let held = measure(|| odd.clone().chain(even).for_each(|dot| _ = version.insert(dot)));
    assert_eq!((version.interval_count(), held.bytes_current), (1, 0), "the gaps have closed");

    let gaps: Version = odd.clone().collect();
    let mut parts = Vec::with_capacity(n as usize / 2);
    let held = measure(|| parts.extend(odd.map(|dot| gaps.intersection(&Version::of_one(dot)))));
    assert_eq!((parts.len(), held.bytes_current), (n as usize / 2, 0));
}

#[test]
fn blocks_that_lose_their_intervals_are_merged() {
    let mut version = gappy(1 << 12);
    let dots: Vec<Dot> = version.dots().collect();
    let kept = |at: usize| at.is_multiple_of(16);
    for (_, gone) in dots.iter().enumerate().filter(|(at, _)| !kept(*at)) {
        version.subtract(&Version::of_one(*gone));
    }
    assert_sound(&version);
    let Runs::Many(blocks) = &version.runs else { panic!("many are left") };
    assert!(blocks.len() <= 4 * version.interval_count() / runs::MAX_BLOCK_RUNS, "{} blocks", blocks.len());
}

/// Deltas hold the horizon of their writer. Links and watchers hold versions, too.
#[test]
fn clones_share_their_blocks() {
    let version = gappy(1 << 12);
    let mut clone = Version::new();
    let held = measure(|| clone = version.clone());
    assert!(held.bytes_current <= 1 << 13, "{held:?} of 131,072");
    let held = measure(|| assert!(clone.insert(dot((1, 1)))));
    assert!(held.bytes_current <= 1 << 12, "{held:?}: one block, and room for more");
    assert_eq!((version.interval_count(), clone.interval_count()), (1 << 12, (1 << 12) + 1));
}
