//! A copy of the end of a log, which is taken in steps.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use smallvec::SmallVec;

use super::{Entry, Log, unseen};
use crate::causality::Version;
use crate::codec::name_table::{Directory, Numbers};
use crate::replica::PortableDelta;

/// The time to copy an entry without its bytes, as a number of bytes.
const ENTRY_COST: usize = 256;

/// The encoded deltas that another replica lacks, apart from the log.
///
/// [`Replica::begin_log_copy`](crate::Replica::begin_log_copy) has an example.
#[derive(Debug)]
pub struct LogCopy<D> {
    seen: Version,
    /// The events that are still to be copied.
    missing: Version,
    /// The number after the next entry. Most peers lack only the end of a log, so the steps go backwards.
    end: u64,
    /// The entries of each step, the latest first, with the names that they use.
    steps: Vec<(Directory, Vec<Entry>)>,
    coalesced: Option<D>,
}

impl<D: PortableDelta> LogCopy<D> {
    pub(crate) fn new(log: &Log<D>, seen: &Version) -> Self {
        LogCopy {
            seen: seen.clone(),
            missing: log.events.difference(seen),
            end: log.span().1,
            steps: Vec::new(),
            coalesced: log.coalesced.as_ref().map(|delta| delta.without(seen)),
        }
    }

    /// Returns true if all deltas are copied.
    pub fn is_done(&self) -> bool {
        self.missing.is_empty()
    }

    /// Returns the deltas in the order of the log, joined to about `max_events` events each. Transactions and
    /// [combined](crate::Replica::combine_since) deltas are not split. The iterator decodes them.
    ///
    /// # Panics
    ///
    /// If the copy is not [done](Self::is_done).
    pub fn into_deltas(self, max_events: u64) -> impl Iterator<Item = D> {
        assert!(self.is_done(), "the oldest deltas are not copied yet");
        let LogCopy { seen, steps, coalesced, .. } = self;
        let decode = |(mut directory, entries): (Directory, Vec<Entry>)| {
            entries
                .into_iter()
                .rev()
                .map(move |entry| (entry.is_combined, entry.count(), entry.read(&mut directory)))
        };
        let mut entries = steps.into_iter().rev().flat_map(decode).peekable();
        let logged = core::iter::from_fn(move || {
            let (mut delta, mut events) = (D::default(), 0_u64);
            while let Some((_, count, next)) =
                entries.next_if(|&(is_combined, ..)| is_combined || events < max_events.max(1))
            {
                delta.join(unseen(next, &seen));
                events = events.saturating_add(count);
            }
            (events > 0).then_some(delta)
        });
        logged.chain(coalesced.filter(|delta| !delta.events().is_empty()))
    }

    /// Copies entries of about `max_bytes`, and at least one. Returns false if the log has dropped a missing one.
    pub(crate) fn step(&mut self, log: &Log<D>, max_bytes: usize) -> bool {
        let (mut entries, mut names, mut last_names) = (Vec::new(), BTreeSet::new(), &[][..]);
        let mut cost = 0;
        while !self.is_done() && cost <= max_bytes {
            let Some(entry) = self.end.checked_sub(1).and_then(|number| log.get(number)) else {
                return false;
            };
            self.end -= 1;
            cost += ENTRY_COST;
            if !self.missing.intersects(&entry.events) {
                continue;
            }
            self.missing.subtract(&entry.events);
            cost += entry.bytes.len();
            // Most entries use the same names as their neighbours.
            if core::mem::replace(&mut last_names, &entry.names) != &entry.names[..] {
                names.extend(entry.names.iter().copied());
            }
            let (events, bytes) = (entry.events.clone(), SmallVec::from(&entry.bytes[..]));
            entries.push(Entry { events, bytes, names: Numbers::new(), ..*entry });
        }
        self.steps.push((log.name_table.directory(&Vec::from_iter(names)), entries));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::ENTRY_COST;
    use crate::replica::LogBounds;
    use crate::{OrSet, Replica, Version};

    /// Returns a replica with 200 deltas, of two writers in turns, and the version of the other one.
    fn shop(bounds: LogBounds) -> (Replica<OrSet<u32>>, Version) {
        let (mut shop, mut branch) = (Replica::<OrSet<u32>>::new(), Replica::<OrSet<u32>>::new());
        shop.keep_log(bounds);
        for book in 0..100 {
            shop.edit(|books| books.insert(book));
            shop.apply(branch.edit(|books| books.insert(book + 100)).delta);
        }
        (shop, branch.version().clone())
    }

    #[test]
    fn each_step_visits_few_entries_and_the_order_stays() {
        let (mut shop, of_branch) = shop(LogBounds::default());
        for seen in [Version::new(), of_branch] {
            let (all, mut steps) = (shop.since(&seen).unwrap(), 1);
            let mut copy = shop.begin_log_copy(&seen, 10 * ENTRY_COST).unwrap();
            while !copy.is_done() {
                shop.edit(|books| books.insert(steps));
                assert!(shop.continue_log_copy(&mut copy, 10 * ENTRY_COST));
                steps += 1;
            }
            assert!(steps >= 200 / 11, "entries that the peer has count too: {steps}");
            let mut copied = seen.clone();
            for delta in copy.into_deltas(7) {
                copied.union(delta.events());
                assert!(copied.intervals().all(|(_, first, _)| first == 1), "{copied:?}");
            }
            assert_eq!(&copied.difference(&seen), all.events());
        }
    }

    #[test]
    fn a_copy_fails_once_the_log_has_dropped_a_missing_delta() {
        let (mut shop, _) = shop(LogBounds { entries: 200, ..LogBounds::default() });
        let mut copy = shop.begin_log_copy(&Version::new(), 0).unwrap();
        shop.edit(|books| books.insert(7));
        assert!(!shop.continue_log_copy(&mut copy, usize::MAX) && !copy.is_done());
    }
}
