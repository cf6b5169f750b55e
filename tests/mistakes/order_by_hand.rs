//! A key of `element!` with an order of its own, which its description cannot tell.
//!
//! at most: 1
//! says: `Rank` must derive `Ord`; for another order, implement `Element` by hand

use std::cmp::Ordering;

rejoin::element! {
    /// Not with derive(Ord).
    #[derive(Clone, PartialEq, Eq, PartialOrd)]
    struct Rank(u32);
}

impl Ord for Rank {
    fn cmp(&self, other: &Self) -> Ordering {
        other.0.cmp(&self.0)
    }
}

fn main() {}
