//! One row for each operation and shape.

mod causality;
mod delivery;
mod document;
mod kernel;
mod observe;
mod reading;
mod records;
mod sequences;
mod sync;
mod types;
mod undo;
mod worlds;
mod writes;

use std::hint::black_box;

use rejoin::replica::{LogBounds, Replicated};
use rejoin::{Data, Dot, Replica, ReplicaId};

use crate::MEMORY_LIMIT;
use crate::cost::measured;

/// An operation on data of a given size and shape.
pub struct Row {
    /// The paths of the public functions that it calls.
    pub operation: &'static str,
    /// The data and the number of repetitions.
    pub shape: &'static str,
    pub orders: &'static [(&'static str, fn(u64) -> Vec<u64>)],
    /// The smaller of the two sizes.
    pub size: u64,
    /// The greatest exponent of the memory that stays.
    pub stays: f64,
    /// The operation. It takes n numbers in some order. Only the parts within `measured` count.
    pub run: fn(&[u64]),
}

impl Row {
    const fn at(self, size: u64) -> Row {
        Row { size, ..self }
    }

    /// Sets the greatest exponent of the memory that stays.
    const fn stays(self, stays: f64) -> Row {
        Row { stays, ..self }
    }
}

/// A row that is run in ascending order only.
const fn row(operation: &'static str, shape: &'static str, run: fn(&[u64])) -> Row {
    Row { operation, shape, orders: &[("", ascending)], size: 1_024, stays: MEMORY_LIMIT, run }
}

/// A row that is run in each order.
const fn each(operation: &'static str, shape: &'static str, run: fn(&[u64])) -> Row {
    Row { orders: ORDERS, ..row(operation, shape, run) }
}

const ORDERS: &[(&str, fn(u64) -> Vec<u64>)] = &[
    (" (ascending)", ascending),
    (" (descending)", |n| (0..n).rev().collect()),
    (" (alternating)", |n| (0..n).map(|i| if i % 2 == 0 { i / 2 } else { n - 1 - i / 2 }).collect()),
    (" (random)", |n| {
        let mut numbers = ascending(n);
        numbers.sort_by_key(|i| mix(*i));
        numbers
    }),
];

fn ascending(n: u64) -> Vec<u64> {
    (0..n).collect()
}

pub fn all() -> impl Iterator<Item = &'static Row> {
    let rows = [
        &[causality::VERSIONS, causality::CLOCKS][..],
        &[reading::SETS, reading::MAPS, reading::REGISTERS, reading::COUNTERS],
        &[kernel::TRANSACTIONS, kernel::DELTAS, kernel::STATES],
        &[sync::REPLICAS, sync::GROUPS, sync::LINKS, sync::SWARMS, delivery::ROWS],
        &[records::ROWS, sequences::ROWS, observe::ROWS, undo::ROWS, document::ROWS],
        &[worlds::LAWS, worlds::WORLDS],
        types::CAUSAL,
        types::PLAIN,
    ];
    rows.into_iter().flatten().copied().flatten()
}

/// A permutation of all 64-bit numbers.
fn mix(n: u64) -> u64 {
    let n = n.wrapping_add(0x9E37_79B9_7F4A_7C15);
    let n = (n ^ (n >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let n = (n ^ (n >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    n ^ (n >> 31)
}

/// Ids are in the order of their numbers.
fn id(n: u64) -> ReplicaId {
    ReplicaId::from_u128(u128::from(n) + 1)
}

fn dot(replica: u64, counter: u64) -> Dot {
    Dot::new(id(replica), counter + 1).expect("a counter")
}

/// Runs `work` once for each number.
fn times<T>(order: &[u64], mut work: impl FnMut(u64) -> T) {
    measured(|| order.iter().for_each(|n| drop(black_box(work(*n)))));
}

/// Returns an empty replica without a log.
fn writer<D: Data>(n: u64) -> Replica<D> {
    Replica::with_id(id(n))
}

/// Returns an empty replica with a log.
fn logged<D: Replicated>(n: u64) -> Replica<D> {
    let mut replica = writer::<D>(n);
    replica.keep_log(LogBounds::default());
    replica
}
