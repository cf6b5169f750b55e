//! Data that the links of a replica share, so peers that ask for the same thing cost no more than
//! one of them; and a bound on the memory that is held for all peers together.

use alloc::sync::{Arc, Weak};
use alloc::vec::Vec;

use crate::causality::Version;
use crate::codec::Output;
use crate::counts::moved;
use crate::replica::Portable;
use crate::sync::Config;
use crate::sync::message::STATE;
use crate::sync::reconcile::Scan;

/// The number of versions of a state that there is always room for, however large it is.
const MAX_STATES: usize = 4;

/// The shared data is owned by the links that need it; the replica keeps weak references.
#[derive(Debug, Default)]
pub(crate) struct Cache {
    /// The state, encoded.
    encoded: Option<Encoded>,
    /// Its facts.
    scan: Weak<Scan>,
    /// Older scans and states that links still hold, and their long messages.
    held: Vec<Held>,
    /// The size of the largest state or scan so far.
    largest: usize,
    /// The last time that these took more than the limit.
    short_at: Option<u64>,
    /// No other scan or message is admitted before this time while the limit is exceeded.
    full_until: u64,
}

#[derive(Debug)]
struct Encoded {
    version: Version,
    horizon: Version,
    bytes: Weak<Vec<u8>>,
}

#[derive(Debug)]
enum Held {
    Scan(Weak<Scan>),
    Message(Weak<Vec<u8>>),
}

impl Held {
    /// Returns its size in bytes; 0 once no link holds it.
    fn bytes(&self) -> usize {
        match self {
            Held::Scan(scan) => scan.upgrade().map_or(0, |scan| scan.bytes()),
            Held::Message(message) => message.upgrade().map_or(0, |message| message.len()),
        }
    }
}

impl Cache {
    /// Returns the facts of the present state, for a reconciliation with a peer that has this
    /// horizon.
    pub(crate) fn scan<T: Portable>(&mut self, state: &T, peer_horizon: &Version) -> Arc<Scan> {
        if let Some(scan) = self.scan.upgrade()
            && scan.is_for(state, peer_horizon)
        {
            return scan;
        }
        let scan = Arc::new(Scan::new(state, peer_horizon));
        self.largest = self.largest.max(scan.bytes());
        let before = core::mem::replace(&mut self.scan, Arc::downgrade(&scan));
        // Reconciliations of an earlier version may still hold the scan before.
        self.note(Held::Scan(before));
        scan
    }

    /// Returns the present state as a message, if another link is sending it.
    pub(crate) fn shared_state<T: Portable>(&self, state: &T) -> Option<Arc<Vec<u8>>> {
        let encoded = self.encoded.as_ref()?;
        // Settling changes a state, but not its version.
        let is_of = encoded.version == *state.version() && encoded.horizon == state.horizon();
        if is_of { encoded.bytes.upgrade() } else { None }
    }

    /// Returns the present state as a message.
    pub(crate) fn state_message<T: Portable>(&mut self, state: &T) -> Arc<Vec<u8>> {
        if let Some(bytes) = self.shared_state(state) {
            return bytes;
        }
        let mut out = Output::after(alloc::vec![STATE]);
        state.write_part(&mut out);
        let bytes = Arc::new(out.finish());
        moved(bytes.len());
        self.largest = self.largest.max(bytes.len());
        let (version, horizon) = (state.version().clone(), state.horizon());
        let encoded = Encoded { version, horizon, bytes: Arc::downgrade(&bytes) };
        if let Some(before) = self.encoded.replace(encoded) {
            self.note(Held::Message(before.bytes));
        }
        bytes
    }

    fn note(&mut self, held: Held) {
        // Entries whose links are gone are removed here, so the list grows with the links only.
        self.held.retain(|held| held.bytes() > 0);
        self.held.push(held);
    }

    /// Counts a long message for as long as a link holds it. Peers that lack the same events are
    /// sent the same message and share it.
    pub(crate) fn hold(&mut self, message: Vec<u8>, now: u64, config: &Config) -> Arc<Vec<u8>> {
        let same = self.held.iter().find_map(|held| match held {
            Held::Message(held) => held.upgrade().filter(|held| **held == message),
            Held::Scan(_) => None,
        });
        let message = same.unwrap_or_else(|| {
            let message = Arc::new(message);
            self.note(Held::Message(Arc::downgrade(&message)));
            message
        });
        self.check(now, config);
        message
    }

    /// Returns true if less than the limit is held; otherwise records the time.
    fn check(&mut self, now: u64, config: &Config) -> bool {
        // With a limit below a few copies, a large state could never be sent.
        let is_little = self.held() < config.max_buffered.max(self.largest.saturating_mul(MAX_STATES));
        if !is_little {
            self.short_at = Some(now);
        }
        is_little
    }

    /// Returns the number of bytes that links hold beside the present state and scan.
    pub(crate) fn held(&self) -> usize {
        self.held.iter().map(Held::bytes).sum()
    }

    /// Returns true if one more scan or long message may be held for a peer. Over the limit, one
    /// more is admitted in each turn, so peers that read slowly cannot keep others waiting forever.
    /// Peers that read nothing are [disconnected](Self::is_short).
    pub(crate) fn has_room(&mut self, now: u64, config: &Config) -> bool {
        if self.check(now, config) {
            return true;
        }
        let is_next = now >= self.full_until;
        if is_next {
            self.full_until = now.saturating_add(config.turn);
        }
        is_next
    }

    /// Returns true if the limit was exceeded within the last turn.
    pub(crate) fn is_short(&self, now: u64, config: &Config) -> bool {
        self.short_at.is_some_and(|at| now <= at.saturating_add(config.turn))
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::{Counter, Replica, ReplicaId};

    #[test]
    fn links_that_send_the_present_state_share_its_bytes() {
        let mut writer = Replica::<Counter>::with_id(ReplicaId::from_u128(1));
        writer.edit_at(0, |count| count.add(1));
        let (mut cache, state) = (Cache::default(), writer.state().clone());
        assert!(cache.shared_state(&state).is_none());
        let [one, two] = [(); 2].map(|()| cache.state_message(&state));
        assert!(Arc::ptr_eq(&one, &two));
        assert!(cache.shared_state(&state).is_some_and(|shared| Arc::ptr_eq(&shared, &one)));
        assert!(writer.settle(&state.version().clone()));
        assert!(cache.shared_state(writer.state()).is_none(), "the horizon is another");
        drop((one, two));
        assert!(cache.shared_state(&state).is_none());
    }

    #[test]
    fn messages_beyond_the_limit_are_admitted_one_in_each_turn() {
        let config = Config { max_buffered: 100, turn: 10, ..Config::default() };
        let mut cache = Cache::default();
        let first = cache.hold(vec![1; 99], 0, &config);
        let same = cache.hold(vec![1; 99], 0, &config);
        assert!(Arc::ptr_eq(&first, &same) && cache.held() == 99);
        assert!(cache.has_room(0, &config) && !cache.is_short(0, &config));
        let second = cache.hold(vec![2; 1], 0, &config);
        assert!(cache.is_short(10, &config) && !cache.is_short(11, &config));
        assert_eq!([5, 14, 15, 16].map(|now| cache.has_room(now, &config)), [true, false, true, false]);
        drop((first, same));
        assert!(cache.has_room(17, &config) && cache.held() == second.len());
    }

    #[test]
    fn messages_that_no_link_holds_take_no_memory() {
        let mut cache = Cache::default();
        (0..10).for_each(|n| drop(cache.hold(vec![n; 9], 0, &Config::default())));
        assert_eq!((cache.held.len(), cache.held()), (1, 0));
    }
}
