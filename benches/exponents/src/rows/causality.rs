//! Versions and vector clocks.

use rejoin::{Crdt, Lattice, VectorClock, Version};

use super::writes::PAST_STEP;
use super::{Row, dot, each, id, mix, row, times};
use crate::cost::measured;

/// Every second event of one replica.
fn gaps(order: &[u64]) -> Version {
    order.iter().map(|n| dot(0, 2 * n)).collect()
}

/// One event of each of n replicas.
fn many(order: &[u64]) -> Version {
    order.iter().map(|n| dot(2 * n, 0)).collect()
}

pub const VERSIONS: &[Row] = &[
    each("Version::new insert", "one replica", |order| {
        let mut version = Version::new();
        times(order, |n| version.insert(dot(0, n)));
    })
    .at(PAST_STEP),
    each("Version::insert", "n replicas", |order| {
        let mut version = Version::new();
        times(order, |n| version.insert(dot(n, 0)));
    }),
    each("Version::insert", "fills gaps", |order| {
        let mut version = gaps(order);
        times(order, |n| version.insert(dot(0, 2 * n + 1)));
    }),
    row("Version::insert from_iter", "at random, until no gap is left", |order| {
        let mut numbers = order.to_vec();
        numbers.sort_by_key(|n| mix(*n));
        measured(|| {
            let (mut version, all) =
                (Version::new(), numbers.iter().map(|n| dot(0, *n)).collect::<Version>());
            numbers.iter().for_each(|n| drop(version.insert(dot(0, *n))));
            (version, all)
        });
    })
    // Without gaps one interval is left, however many events there are.
    .stays(0.5),
    each("Version::from_iter extend", "one replica, then gaps, then replicas", |order| {
        measured(|| {
            let mut version: Version = order.iter().map(|n| dot(0, *n)).collect();
            version.extend(order.iter().map(|n| dot(0, 1_000_000 + 2 * n)));
            version.extend(order.iter().map(|n| dot(*n, 0)));
            version
        });
    }),
    each("Version::subtract", "one dot, n times", |order| {
        let mut version = gaps(order);
        times(order, |n| version.subtract(&[dot(0, 2 * n)].into_iter().collect()));
    }),
    each("Version::union", "two new runs, n times", |order| {
        let mut version = Version::new();
        times(order, |n| version.union(&[dot(2 * n, 0), dot(2 * n + 1, 0)].into_iter().collect()));
    }),
    row(
        "Version::union subtract difference intersection intersects covers join apply partial_cmp",
        "two of n replicas",
        |order| {
            let (a, b) = (many(order), order.iter().map(|n| dot(3 * n, 0)).collect::<Version>());
            measured(|| {
                let mut union = a.clone();
                let _ = (union.union(&b), union.join(b.clone()), union.apply(b.clone()));
                union.subtract(&b);
                (union.intersects(&b), a.intersection(&b), a.difference(&b), a.covers(&b), a < b, union)
            });
        },
    ),
    row("Version::union subtract difference intersection intersects covers", "two with n gaps", |order| {
        let (a, b) = (gaps(order), order.iter().map(|n| dot(0, 3 * n)).collect::<Version>());
        measured(|| {
            let mut union = a.clone();
            union.union(&b);
            union.subtract(&b);
            (union.intersects(&b), a.intersection(&b), a.difference(&b), a.covers(&b), union)
        });
    }),
    row("Version::contains last is_empty interval_count", "n gaps and n replicas, n times", |order| {
        let version: Version = gaps(order).dots().chain(many(order).dots()).collect();
        times(order, |n| {
            (version.contains(dot(n, n)), version.last(id(n)), version.is_empty(), version.interval_count())
        });
    }),
    row("Version::replicas intervals dots dot_count clone fmt serialize deserialize", "n gaps", |order| {
        let version = gaps(order);
        measured(|| {
            let json = serde_json::to_vec(&version).expect("a version");
            let loaded: Version = serde_json::from_slice(&json).expect("a version");
            let counts = (version.replicas().count(), version.intervals().count(), version.dots().count());
            (counts, version.dot_count(), format!("{version:?}"), loaded)
        });
    }),
    row(
        "Version::clone, Codec::encode encode_into encode_to encoded_len digest decode decode_from decode_by decode_within",
        "n replicas",
        |order| {
            use rejoin::Codec;
            let version = many(order);
            measured(|| {
                let mut bytes = version.clone().encode();
                version.encode_to(&mut Vec::new()).expect("room");
                let limits = rejoin::codec::Limits::default();
                let read = (
                    Version::decode(&bytes).expect("its bytes"),
                    Version::decode_within(&bytes, &limits).expect("its bytes"),
                    Version::decode_from(&bytes[..], &limits).expect("its bytes"),
                    Version::decode_by(&mut |more| more.append(&mut bytes), &limits).expect("its bytes"),
                );
                version.encode_into(&mut Vec::new());
                (read, version.encoded_len(), version.digest())
            });
        },
    ),
];

pub const CLOCKS: &[Row] = &[
    each("VectorClock::new increment get", "n replicas", |order| {
        let mut clock = VectorClock::new();
        times(order, |n| (clock.increment(id(n)), clock.get(id(n))));
    }),
    each("VectorClock::from_iter extend iter fmt serialize deserialize", "n replicas", |order| {
        measured(|| {
            let mut clock: VectorClock = order.iter().map(|n| (id(*n), 1)).collect();
            clock.extend(order.iter().map(|n| (id(2 * n), 2)));
            let json = serde_json::to_vec(&clock).expect("a clock");
            let loaded: VectorClock = serde_json::from_slice(&json).expect("a clock");
            (clock.iter().count(), format!("{clock:?}"), loaded)
        });
    }),
    row("VectorClock::join apply partial_cmp is_concurrent_with", "n replicas", |order| {
        let [mut a, b] = [2, 3].map(|k| order.iter().map(|n| (id(k * n), k)).collect::<VectorClock>());
        measured(|| (a < b, a.is_concurrent_with(&b), a.join(b.clone()), a.apply(b)));
    }),
];
