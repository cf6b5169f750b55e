//! The counter that can be reset.
//!
//! ```text
//! increments   A:2 = 100   B:1 = 1      reads 101. A reset kills the increments that it has seen
//! ```

use alloc::vec::Vec;
use core::fmt;

use crate::causality::{Names, Tag, Version};
use crate::kernel::{
    Change, DotStore, Dots, DotsChange, Earlier, Edit, EditContext, Event, Newtype, Reverting, Settled,
    Settling,
};

/// A counter that goes up and down, and can be reset or removed.
///
/// Use it in records and maps. For a single count that is never reset, the plain
/// [`PnCounter`](crate::PnCounter) takes less memory.
///
/// # When replicas disagree
///
/// | one does | another does | both read |
/// |---|---|---|
/// | `add(m)` | `add(n)` | `m + n` more |
/// | `add(n)` | `reset()` | `n`: the reset takes away only the additions that it has seen |
/// | `reset()` | `reset()` | 0 |
///
/// # Writing
///
/// In a transaction of a [`Replica`](crate::Replica), through [`Edit`](crate::Edit): `add(n)`,
/// `reset()`.
///
/// # Example
///
/// ```
/// use rejoin::{Counter, Replica};
///
/// let mut a = Replica::<Counter>::new();
/// a.edit(|visits| visits.add(100));
/// let mut b = a.fork();
///
/// a.edit(|visits| visits.reset());
/// b.edit(|visits| visits.add(1));
///
/// a.join_ref(b.state());
/// assert_eq!(a.get(), 1);
/// ```
///
/// # Cost
///
/// 16 bytes for each transaction that added to it since the last reset, and up to twice as many if
/// several replicas add: a million take 16 to 32 MB. With `k` of them, adding is `O(log k)`, and
/// reading `O(1)`, except after a whole state was decoded or joined: then `O(k)`, until the next
/// event. Stable ones can be [settled](crate::Causal::settle), which leaves one for each replica (a
/// few more if sums do not fit 64 bits). If they are never settled, count in batches, or use a
/// [`PnCounter`](crate::PnCounter). A reset names each of them, unless it
/// [sweeps](crate::Replica::sweep_resets_beyond).
///
/// The sum is an `i128`, which cannot overflow with the greatest possible number of dots.
///
/// As a value in a [`Map`](crate::Map), a counter is present as long as an increment survives, even
/// if the increments sum to 0.
///
/// # Not for
///
/// Stock that must not fall below zero: use [`BoundedCounter`](crate::BoundedCounter).
///
/// # Where it comes from
///
/// Resettable counters after Weidner and Almeida, *Oblivious Observed-Reset Counters* (2022), and
/// the counters of Riak's maps, whose resets can lose concurrent increments or bring back earlier
/// ones. Here each increment has a dot of its own, so neither happens.
#[derive(Clone, Default)]
pub struct Counter {
    increments: Dots<i64>,
}

impl Counter {
    /// Returns the sum of all increments that no reset has seen. `O(1)`, except for the first calls
    /// after a state was decoded or joined: see [Cost](Self#cost).
    pub fn get(&self) -> i128 {
        // The leaf keeps the sum, so that reading does not visit every increment.
        self.increments.facts.sum(amount)
    }
}

fn amount((_, n): &(Tag, i64)) -> i128 {
    i128::from(*n)
}

impl Edit<'_, Counter> {
    /// Adds `n`, which may be negative; 0 does nothing.
    ///
    /// Several additions in one transaction are one event, or two if their sum does not fit 64
    /// bits.
    pub fn add(&mut self, n: i64) {
        if n != 0 {
            self.inner().add_or_combine(n, |a, b| a.checked_add(*b));
            self.state.follow();
        }
    }

    /// Removes all increments that this replica has seen; if there are none, nothing happens.
    pub fn reset(&mut self) {
        self.state.clear(self.change, self.cx);
    }
}

impl Newtype for Counter {
    type Inner = Dots<i64>;

    fn inner(&self) -> &Dots<i64> {
        &self.increments
    }

    fn inner_mut(&mut self) -> &mut Dots<i64> {
        &mut self.increments
    }

    fn into_inner(self) -> Dots<i64> {
        self.increments
    }

    const SETTLED: Settled = Settled::Combined;

    fn settle_facts(&mut self, settling: &Settling) {
        self.increments.fold(settling, |a, b| a.checked_add(*b));
    }

    fn follow(&mut self) {
        self.increments.facts.keep_sum(amount);
    }

    /// The copy has the same sum in as few increments as possible, so that watching an addition
    /// does not cost as much as all earlier ones.
    fn copy_before(&self, change: &DotsChange<i64>, earlier: &Earlier<'_>) -> Self {
        if change.is_empty() {
            return Counter::default();
        }
        let (mut sum, mut len) = (self.get(), self.increments.len());
        if earlier.is_past() {
            // A reset costs as much as the copy.
            if change.events().any(|event| !event.kills().is_empty()) {
                return Counter { increments: self.increments.before(change, earlier) };
            }
            for n in change.events().filter_map(Event::add) {
                (sum, len) = (sum - i128::from(*n), len - 1);
            }
        }
        // No increment has more than 64 bits, so there are enough tags.
        let parts = self.increments.facts.iter().take(len).enumerate().map_while(|(at, (tag, _))| {
            let part = i64::try_from(sum).unwrap_or(if sum < 0 { i64::MIN } else { i64::MAX });
            sum -= i128::from(part);
            (at == 0 || part != 0).then_some((*tag, part))
        });
        Counter { increments: Dots { facts: parts.collect() } }
    }

    fn clear_facts(&mut self, change: &mut DotsChange<i64>, cx: &EditContext<'_>) {
        self.increments.clear_folded(change, cx);
    }

    /// Increments that the user has undone, and their opposites, do not count: they sum to 0.
    fn find_witness(&self, names: &Names, own: &Version) -> Option<DotsChange<i64>> {
        let (mut sum, mut is_of_user) = (0_i128, true);
        for (dot, n) in self.increments.with_dots(names).filter(|(dot, _)| !own.contains(*dot)) {
            sum += i128::from(*n);
            is_of_user &= own.last(dot.replica()) > 0;
        }
        if is_of_user && sum == 0 { None } else { self.increments.witness(names, own) }
    }

    /// Adds the opposites of increments, since none can be killed alone. Those that were reset
    /// since stay so.
    fn revert_facts(edit: &mut Edit<'_, Self>, inverse: DotsChange<i64>, reverting: &mut Reverting<'_>) {
        let (cx, mut own, mut earlier) = (edit.cx, Vec::new(), Vec::new());
        let increments = inverse.events().filter_map(|event| Some((event.dot(), *event.add()?)));
        for (dot, n) in increments {
            // Increments of the transactions are taken back. Earlier ones, which they have reset,
            // return.
            if reverting.has_made(dot) { own.push((dot, n)) } else { earlier.push((dot, n)) }
        }
        let had_own = !own.is_empty();
        // An increment that was reset since no longer counts, so its opposite must not count
        // either.
        own.retain(|(dot, _)| edit.increments.has_or_folded(reverting.now(*dot), cx));
        if own.is_empty() && earlier.is_empty() {
            // Others have reset everything that the user had added.
            reverting.blocked += usize::from(had_own);
            return;
        }
        let left = own.iter().fold(edit.get(), |sum, (_, n)| sum - i128::from(*n));
        let is_of_user = |(dot, _)| reverting.is_of_user(dot, cx);
        if left == 0 && earlier.is_empty() && edit.increments.with_dots(cx.names()).all(is_of_user) {
            // Otherwise a key with a count of 0 would stay in its map.
            edit.reset();
            return;
        }
        let add = |edit: &mut Edit<'_, Self>, n: i64| {
            edit.inner().add_or_combine(n, |a, b| a.checked_add(*b));
            edit.inner().last_event()
        };
        for (dot, n) in earlier {
            reverting.note(Some(dot), add(edit, n));
        }
        for (_, n) in own {
            // The opposite of `i64::MIN` does not fit 64 bits, and is added in two parts.
            add(edit, n.checked_neg().unwrap_or(i64::MAX));
            if n == i64::MIN {
                add(edit, 1);
            }
        }
        edit.state.follow();
    }
}

impl PartialEq for Counter {
    fn eq(&self, other: &Self) -> bool {
        self.get() == other.get()
    }
}

impl Eq for Counter {}

impl PartialEq<i128> for Counter {
    fn eq(&self, other: &i128) -> bool {
        self.get() == *other
    }
}

impl fmt::Debug for Counter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Counter").field(&self.get()).finish()
    }
}
