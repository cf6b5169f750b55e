use alloc::vec::Vec;
use core::sync::atomic::{AtomicU32, Ordering};

use super::*;
use crate::causality::Names;
use crate::kernel::Versioned;
use crate::{BoundedCounter, Causal, Crdt, Delta, OrSet, RenewalReason};

type Set = Causal<OrSet<u64>>;

/// Ids from `first` on.
fn ids(first: u32) -> impl Fn() -> ReplicaId {
    let next = AtomicU32::new(first);
    move || ReplicaId::from_u128(next.fetch_add(1, Ordering::Relaxed).into())
}

/// A state that names this many others, each of them once.
fn crowd(others: u32) -> Set {
    let ids = (0..others).map(|n| ReplicaId::from_u128(1 << 64 | u128::from(n))).collect();
    Causal::from_decoded(ids, Version::new(), Version::new(), Version::new(), OrSet::default()).unwrap()
}

/// An event that others attribute to `replica`: the one after those that `state` knows.
fn forged(state: &Set, replica: ReplicaId) -> Delta<OrSet<u64>> {
    let mut delta = Delta::default();
    let next = state.version().last(replica) + 1;
    delta.events.insert_run(replica, next, next);
    delta
}

/// Lets others claim writes that the replica has not made, by versions and by events, with
/// writes in between. Returns how many new ids it took.
fn besieged(others: u32, claims: u64) -> usize {
    let mut replica = Replica::with_ids(crowd(others), ids(1));
    let (mut peer, mut renewals) = (Set::default(), Vec::new());
    for n in 0..claims {
        if n % 2 == 0 {
            replica.writer.handle_count(u64::MAX);
        } else {
            let forged = forged(&replica, replica.id());
            peer.apply(forged.clone());
            replica.apply(forged);
        }
        let id = replica.id();
        peer.apply(replica.edit_at(n, |set| set.insert(n)).delta);
        let reported: Vec<_> = core::iter::from_fn(|| replica.renewed()).collect();
        assert!(reported.iter().all(|renewal| renewal.reason == RenewalReason::Forgotten));
        assert!(reported.windows(2).all(|pair| pair[0].new == pair[1].old));
        assert_eq!(reported.last().map_or(id, |renewal| renewal.new), replica.id());
        renewals.extend(reported);
    }
    assert_eq!(&peer, replica.state());
    assert_eq!(peer.len() as u64, claims);
    renewals.len()
}

#[test]
fn hearsay_and_forged_events_use_up_no_names_that_others_lack() {
    assert_eq!(besieged(0, 500), 500);
    assert_eq!(besieged(Names::FOR_OTHERS - 100, 5_000), 100);
    assert_eq!(besieged(Names::FOR_OTHERS, 5_000), 0);
}

#[test]
fn names_under_which_nothing_was_written_are_given_back() {
    let mut replica = Replica::with_ids(crowd(3), ids(1));
    for n in 0..10 {
        replica.writer.handle_count(u64::MAX);
        assert!(
            replica
                .try_edit_at(n, |set| {
                    set.insert(n);
                    Err::<(), _>(())
                })
                .is_err()
        );
        assert!(replica.edit_at(n, |set| set.remove(&n)).delta.is_empty());
        assert_eq!(replica.names().len(), 3);
    }
    replica.edit_at(10, |set| set.insert(10));
    assert_eq!(replica.names().len(), 4);
    assert_eq!(replica.names().slot(replica.id()), Some(3));
    replica
        .try_edit_at(11, |set| {
            set.clear();
            Err::<(), _>(())
        })
        .unwrap_err();
    assert_eq!(replica.names().len(), 4, "it has written before");
}

#[test]
fn a_full_state_refuses_new_replicas() {
    let mut replica = Replica::with_ids(crowd(Names::FOR_SAVED - 1), ids(1));
    replica.edit_at(0, |set| set.insert(1));
    assert_eq!(replica.names().len(), Names::FOR_SAVED as usize);
    let mut fork = replica.fork();
    let refused = fork.try_edit_at(0, |set| {
        set.insert(2);
        Ok::<(), ()>(())
    });
    assert_eq!(refused, Err(EditError::Full));
    assert_eq!(fork.state(), replica.state());
    replica.edit_at(1, |set| set.insert(3));
    assert_eq!(replica.len(), 2, "its replica goes on");
}

#[test]
#[should_panic = "the state names too many replicas"]
fn a_full_state_cannot_be_edited_without_an_error() {
    Replica::with_ids(crowd(Names::FOR_SAVED), ids(1)).edit_at(0, |set| set.insert(1));
}

#[test]
fn each_renewal_is_reported_once_and_in_order() {
    let mut replica = Replica::with_ids(Versioned::<BoundedCounter>::default(), ids(1));
    replica.edit_at(0, |stock| stock.increment(5).unwrap());
    replica.writer.handle_count(9);
    replica.edit_at(0, |stock| stock.increment(3).unwrap());
    replica.writer.handle_count(9);
    let reported: Vec<_> = core::iter::from_fn(|| replica.renew_identity()).collect();
    let each = reported.iter().map(|renewal| (renewal.old.as_u128(), renewal.new.as_u128()));
    assert!(each.eq([(1, 2), (2, 3)]));
    let rights = reported.iter().map(|renewal| replica.rights(renewal.old));
    assert!(rights.eq([5, 3]), "both ids had rights");
    assert_eq!((replica.renew_identity(), replica.renewed()), (None, None));
}

/// A state that is older than the identity: the next dots are those of writes that others may have.
#[test]
fn a_full_state_that_is_older_than_its_replica_is_not_written_under_the_old_id() {
    let mut replica = Replica::with_ids(crowd(Names::FOR_OTHERS), ids(1));
    let old = replica.state().clone();
    replica.edit_at(0, |set| set.insert(1));
    let (identity, _) = replica.suspend();
    let mut replica = Replica::resume_with_ids(identity, old, ids(100));
    let delta = replica.edit_at(0, |set| set.insert(2)).delta;
    assert_eq!(delta.events().last(ReplicaId::from_u128(1)), 0);
}

/// A state that this many replicas have written to, once each.
fn written_by(replicas: u32) -> Set {
    let ids: Vec<_> = (0..replicas).map(|n| ReplicaId::from_u128(1 << 64 | u128::from(n))).collect();
    let mut seen = Version::new();
    assert!(ids.iter().all(|id| seen.push(*id, [(1, 1)])));
    Causal::from_decoded(ids, seen, Version::new(), Version::new(), OrSet::default()).unwrap()
}

#[test]
fn a_full_state_that_moves_in_leaves_room_for_own_replicas() {
    let mut replica = Replica::with_ids(Set::default(), ids(1));
    assert_eq!(replica.try_join(Cow::Owned(written_by(Names::FOR_STATES + 1))), Err(Full));
    assert_eq!(replica.state(), &Set::default());
    assert_eq!(replica.try_join(Cow::Owned(written_by(Names::FOR_STATES))), Ok(true));
    assert_eq!(replica.edit_at(0, |set| set.insert(1)).delta.events().dot_count(), 1);
    let read = <Set as crate::Codec>::decode(&crate::Codec::encode(replica.state()));
    assert_eq!(read.as_ref(), Ok(replica.state()));
}
