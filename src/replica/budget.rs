//! The bytes that the logs of several replicas share.

use alloc::sync::Arc;
use core::sync::atomic::{AtomicUsize, Ordering};

/// A number of bytes that the [logs](super::Replica::keep_log) of several replicas share.
///
/// A program with many replicas cannot give each of them a large log. With a budget, the busy ones
/// use what the others leave. A delta counts for at least 48 bytes, so the logs take at most about
/// four times the budget in memory.
///
/// ```
/// use rejoin::replica::LogBudget;
/// use rejoin::{OrSet, Replica};
///
/// let budget = LogBudget::new(10_000);
/// let mut shops = [(); 100].map(|()| Replica::<OrSet<u32>>::new());
/// shops.iter_mut().for_each(|shop| shop.share_log(&budget));
/// (0..5_000).for_each(|n| drop(shops[0].edit(|set| set.insert(n))));
/// assert_eq!(shops[0].log_len().0, 10_000 / 48);
/// ```
#[derive(Clone, Debug)]
pub struct LogBudget(Arc<Account>);

/// The least size of the deltas in a log, on average. An entry takes some 150 bytes beside its own.
const MIN_DELTA_BYTES: usize = 48;

#[derive(Debug)]
struct Account {
    max_bytes: usize,
    used: AtomicUsize,
    logs: AtomicUsize,
}

impl LogBudget {
    /// Creates a budget of this many bytes. Logs may exceed it by as much again for a while, when a
    /// busy one takes over from others that are then idle.
    pub fn new(bytes: usize) -> Self {
        LogBudget(Arc::new(Account {
            max_bytes: bytes,
            used: AtomicUsize::new(0),
            logs: AtomicUsize::new(0),
        }))
    }

    /// Returns the number of bytes in use.
    pub fn used(&self) -> usize {
        self.0.used.load(Ordering::Relaxed)
    }
}

/// The part of a budget that one log uses.
#[derive(Debug)]
pub(crate) struct Share {
    budget: LogBudget,
    bytes: usize,
}

impl Share {
    pub(crate) fn of(budget: &LogBudget) -> Self {
        budget.0.logs.fetch_add(1, Ordering::Relaxed);
        Share { budget: budget.clone(), bytes: 0 }
    }

    /// Returns the budget.
    pub(crate) fn budget(&self) -> &LogBudget {
        &self.budget
    }

    /// Records the size of the log.
    pub(crate) fn set(&mut self, deltas: usize, bytes: u64) {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX).max(deltas.saturating_mul(MIN_DELTA_BYTES));
        // Relaxed counts suffice: a log that reads an old one checks again with its next delta.
        let used = &self.budget.0.used;
        if bytes > self.bytes {
            used.fetch_add(bytes - self.bytes, Ordering::Relaxed);
        } else {
            used.fetch_sub(self.bytes - bytes, Ordering::Relaxed);
        }
        self.bytes = bytes;
    }

    /// Returns true if the log must shrink: the budget is exceeded, and the log has more than an
    /// equal part of it.
    pub(crate) fn is_exceeded(&self) -> bool {
        let Account { max_bytes, used, logs } = &*self.budget.0;
        // A log with less than its part keeps its deltas, or a busy log could empty all others.
        used.load(Ordering::Relaxed) > *max_bytes
            && self.bytes > *max_bytes / logs.load(Ordering::Relaxed).max(1)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0, 0);
        self.budget.0.logs.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{OrSet, Replica, ReplicaId};

    #[test]
    fn busy_logs_use_the_spare_budget_of_others_and_return_it() {
        let budget = LogBudget::new(1_000);
        let mut shops = [1, 2, 3, 4].map(|id| Replica::<OrSet<u32>>::with_id(ReplicaId::from_u128(id)));
        shops.iter_mut().for_each(|shop| shop.share_log(&budget));
        let write = |shop: &mut Replica<OrSet<u32>>| {
            (0..1_000).for_each(|n| drop(shop.edit_at(n, |set| set.insert(u32::try_from(n).unwrap()))));
            shop.log_len().0 * MIN_DELTA_BYTES
        };
        assert!((900..=1_000).contains(&write(&mut shops[0])));
        let (second, third) = (write(&mut shops[1]), write(&mut shops[2]));
        assert!(second >= 200 && third >= 200, "each may have an equal part: {second}, {third}");
        assert!(budget.used() <= 2_000);
        write(&mut shops[0]);
        assert!(budget.used() <= 1_000, "{budget:?}");
        let fork = shops[0].fork();
        assert_eq!(budget.0.logs.load(Ordering::Relaxed), 5, "a fork shares it as well");
        drop((shops, fork));
        assert_eq!((budget.used(), budget.0.logs.load(Ordering::Relaxed)), (0, 0));
    }
}
