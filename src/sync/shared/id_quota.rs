//! The replica ids that peers have used up here. Each authenticated peer can make this replica take
//! a new id, or admit one, only a limited number of times.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::causality::ReplicaId;

/// The application's name for a peer that the transport has authenticated: see
/// [`Link::authenticated_as`](crate::sync::Link::authenticated_as).
///
/// It is any number of 128 bits, such as a hash of the peer's public key or the number of an
/// account. It is not a [`ReplicaId`](crate::ReplicaId): replicas come and go, and one person may
/// have several. It does not determine the peer's replica ids either: an authenticated peer is
/// trusted not to use the ids of others.
///
/// ```
/// use rejoin::sync::PeerName;
///
/// let account = 4_711;
/// assert_eq!(PeerName::from_u128(account).as_u128(), 4_711);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerName(u128);

impl PeerName {
    /// Creates the name with this number.
    pub const fn from_u128(number: u128) -> Self {
        PeerName(number)
    }

    /// Returns its number.
    pub const fn as_u128(self) -> u128 {
        self.0
    }
}

/// The replica ids that each authenticated peer has used up here, which stay in every version
/// forever. The replica keeps this record, so a new connection does not reset it.
#[derive(Debug, Default)]
pub(crate) struct IdQuota {
    by: BTreeMap<PeerName, Spent>,
}

#[derive(Debug, Default)]
struct Spent {
    /// The ids that were used up.
    ids: Vec<ReplicaId>,
    in_hour: u32,
    /// The start of the present hour, in milliseconds.
    since: u64,
}

impl IdQuota {
    /// The ids that one peer may use up in an hour. A restored backup takes one.
    pub(crate) const EACH_HOUR: u32 = 4;
    /// The ids that one peer may use up while the replica runs.
    pub(crate) const IN_ALL: usize = 64;
    /// The maximum number of peers that are remembered. Each name is authenticated, so other peers
    /// cannot use them up.
    const MAX_PEERS: usize = 4_096;
    const HOUR: u64 = 3_600_000;

    /// Spends one id of the peer's quota. Returns false if none is left.
    pub(crate) fn spend(&mut self, peer: PeerName, id: ReplicaId, now: u64) -> bool {
        if self.by.len() >= Self::MAX_PEERS && !self.by.contains_key(&peer) {
            return false;
        }
        let spent = self.by.entry(peer).or_insert(Spent { since: now, ..Spent::default() });
        // A clock that runs backwards does not start another hour.
        if now.saturating_sub(spent.since) >= Self::HOUR {
            (spent.since, spent.in_hour) = (now, 0);
        }
        // Each id stays in all versions forever, so their total is bounded, and not only their
        // rate.
        if spent.in_hour >= Self::EACH_HOUR || spent.ids.len() >= Self::IN_ALL {
            return false;
        }
        spent.in_hour += 1;
        spent.ids.push(id);
        true
    }

    /// Returns true if this peer's quota was spent on the id.
    pub(crate) fn has_spent(&self, peer: PeerName, id: ReplicaId) -> bool {
        self.by.get(&peer).is_some_and(|spent| spent.ids.contains(&id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_name_returns_its_number() {
        assert_eq!(PeerName::from_u128(4_711).as_u128(), 4_711);
    }

    #[test]
    fn a_quota_ends_by_the_hour_and_in_all() {
        let (mut id_quota, liar, id) = (IdQuota::default(), PeerName::from_u128(1), ReplicaId::from_u128(1));
        let spent = |id_quota: &mut IdQuota, now| {
            let mut times = 0;
            while id_quota.spend(liar, id, now) {
                times += 1;
            }
            times
        };
        assert_eq!(spent(&mut id_quota, 5), IdQuota::EACH_HOUR);
        assert_eq!(spent(&mut id_quota, 0), 0, "the clock was set back");
        assert_eq!(spent(&mut id_quota, 5 + IdQuota::HOUR - 1), 0);
        assert_eq!(spent(&mut id_quota, 5 + IdQuota::HOUR), IdQuota::EACH_HOUR);
        let later: u32 = (2..1_000).map(|hour| spent(&mut id_quota, 5 + hour * IdQuota::HOUR)).sum();
        assert_eq!(later as usize, IdQuota::IN_ALL - 2 * IdQuota::EACH_HOUR as usize);
        let other = PeerName::from_u128(2);
        assert!(!id_quota.has_spent(other, id));
        assert!(id_quota.spend(other, id, 0), "others have theirs");
        assert!(id_quota.has_spent(other, id));
    }

    #[test]
    fn names_beyond_the_bound_have_no_quota() {
        let (mut id_quota, id) = (IdQuota::default(), ReplicaId::from_u128(1));
        let names = (0..2 * IdQuota::MAX_PEERS as u128).map(PeerName::from_u128);
        assert_eq!(names.filter(|name| id_quota.spend(*name, id, 0)).count(), IdQuota::MAX_PEERS);
        assert_eq!(id_quota.by.len(), IdQuota::MAX_PEERS);
        assert!(id_quota.spend(PeerName::from_u128(0), id, 0));
    }
}
