//! The clients of `/v1/watch` that wait for a change. They are found by their prefixes, so a write costs
//! nothing for those that it does not concern.

use std::collections::{BTreeSet, HashMap};

use tokio::sync::oneshot;

use crate::keyspace::changes::Changes;

#[derive(Default)]
pub(crate) struct Watchers {
    waiting: HashMap<Vec<u8>, Vec<oneshot::Sender<u64>>>,
    /// The lengths of these prefixes, and of some former ones.
    lengths: BTreeSet<usize>,
}

impl Watchers {
    /// Adds a client that has seen all changes so far. It is woken with the number up to which none had its prefix.
    pub(crate) fn add(&mut self, prefix: Vec<u8>) -> oneshot::Receiver<u64> {
        let (sender, receiver) = oneshot::channel();
        self.lengths.insert(prefix.len());
        self.waiting.entry(prefix).or_default().push(sender);
        receiver
    }

    /// Wakes the clients for the changes since the last call.
    pub(super) fn wake(&mut self, changes: &mut Changes) {
        let (before, keys) = changes.take_new();
        let wake =
            |senders: Vec<oneshot::Sender<u64>>| senders.into_iter().for_each(|it| _ = it.send(before));
        let Some(keys) = keys else { return self.waiting.drain().for_each(|(_, senders)| wake(senders)) };
        for key in keys {
            let prefixes = self.lengths.range(..=key.len()).map(|len| &key[..*len]);
            prefixes.filter_map(|prefix| self.waiting.remove(prefix)).for_each(wake);
        }
    }

    /// Drops the clients that have left. Returns true if any others wait.
    pub(super) fn prune(&mut self) -> bool {
        self.waiting.retain(|_, senders| {
            senders.retain(|sender| !sender.is_closed());
            !senders.is_empty()
        });
        self.lengths = self.waiting.keys().map(Vec::len).collect();
        !self.waiting.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_woken_only_for_its_prefix_and_skips_the_other_changes() {
        let (mut watchers, mut changes) = (Watchers::default(), Changes::default());
        changes.now(0);
        watchers.wake(&mut changes);
        let [mut all, mut cart, mut user] = ["", "cart:", "user:"].map(|prefix| watchers.add(prefix.into()));
        // These are more than are recorded.
        for n in 0..130_000 {
            changes.add(format!("car{n}").as_bytes());
            watchers.wake(&mut changes);
        }
        assert!(all.try_recv().is_ok() && cart.try_recv().is_err());
        changes.add(b"cart:1");
        watchers.wake(&mut changes);
        assert_eq!(changes.since(cart.try_recv().unwrap(), 0).unwrap().count(), 1);
        assert!(user.try_recv().is_err());
        changes.add_all();
        watchers.wake(&mut changes);
        assert!(changes.since(user.try_recv().unwrap(), 0).is_none());
        drop(watchers.add(b"left".into()));
        assert!(!watchers.prune());
    }
}
