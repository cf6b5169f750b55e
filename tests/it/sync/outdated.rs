//! Links between old and new code.

use rejoin::replica::{LogBounds, Replicated};
use rejoin::sync::{Config, Link, Swarm};
use rejoin::{OrSet, Replica, ReplicaId, record};

mod before {
    use super::{OrSet, record};

    record! {
        #[derive(Debug, PartialEq, Codec)]
        pub(super) struct Cart {
            pub(super) items: OrSet<u64>,
        }
    }
}

mod after {
    use super::{OrSet, record};

    record! {
        #[derive(Debug, PartialEq, Codec)]
        pub(super) struct Cart {
            pub(super) items: OrSet<u64>,
            pub(super) gifts: OrSet<u64>,
        }
    }
}

type Old = before::Cart;
type New = after::Cart;

const NO_LOG: LogBounds = LogBounds { entries: 0, bytes: 0 };

fn replicas() -> (Replica<Old>, Replica<New>) {
    let (mut old, mut new) =
        (Replica::<Old>::with_id(ReplicaId::from_u128(1)), Replica::<New>::with_id(ReplicaId::from_u128(2)));
    old.keep_log(LogBounds::default());
    new.keep_log(LogBounds::default());
    (old, new)
}

/// Carries frames for some milliseconds.
fn talk<A: Replicated, B: Replicated>(
    (a, there): (&mut Replica<A>, &mut Link<A>),
    (b, back): (&mut Replica<B>, &mut Link<B>),
    times: std::ops::Range<u64>,
) {
    for now in times {
        while let Some(frame) = there.poll_frame(a, now) {
            back.handle_frame(b, now, &frame).expect("an honest frame");
        }
        while let Some(frame) = back.poll_frame(b, now) {
            there.handle_frame(a, now, &frame).expect("an honest frame");
        }
    }
}

fn links() -> (Link<Old>, Link<New>) {
    (Link::new(1, Config::default()), Link::new(2, Config::default()))
}

#[test]
fn an_outdated_replica_accepts_earlier_events_and_keeps_sending() {
    let ((mut old, mut new), (mut to_new, mut to_old)) = (replicas(), links());
    new.edit_at(0, |cart| cart.items.insert(1));
    new.edit_at(0, |cart| cart.gifts.insert(2));
    new.edit_at(0, |cart| cart.items.insert(3));
    old.edit_at(0, |cart| cart.items.insert(4));
    talk((&mut old, &mut to_new), (&mut new, &mut to_old), 0..1_000);
    assert!(old.items.iter().eq(&[1, 4]), "3 depends on an unknown event");
    assert!(new.items.iter().eq(&[1, 3, 4]));
    assert_eq!(
        to_new.outdated().expect("it says so").kind.to_string(),
        "the field `gifts` is not known here: newer code has written it"
    );
    assert!(to_old.outdated().is_none());

    old.edit_at(0, |cart| cart.items.remove(&1));
    new.edit_at(0, |cart| cart.items.insert(5));
    talk((&mut old, &mut to_new), (&mut new, &mut to_old), 1_000..2_000);
    assert!(old.items.iter().eq(&[4]) && new.items.iter().eq(&[3, 4, 5]));
    assert!(to_new.is_idle(&old) && to_old.is_idle(&new));
    assert!(!to_old.peer_version().covers(new.version()), "refused events are not acknowledged");
}

/// Without logs, the facts are compared, or a whole state is sent. Each side has more than the other
/// in one of the cases.
#[test]
fn beyond_the_log_an_outdated_replica_is_still_asked_for_its_events() {
    for (in_old, in_new) in [(1..2_000, 0..0), (1..100, 2_000..4_000), (1..2_000, 2_000..2_010)] {
        let ((mut old, mut new), (mut to_new, mut to_old)) = (replicas(), links());
        old.edit_at(0, |cart| cart.items.extend(0..1_000));
        talk((&mut old, &mut to_new), (&mut new, &mut to_old), 0..1_000);
        old.edit_at(0, |cart| cart.items.retain(|item| item % 2 == 0));
        old.edit_at(0, |cart| cart.items.extend(in_old.clone()));
        new.edit_at(0, |cart| cart.items.retain(|item| item % 3 == 0));
        new.edit_at(0, |cart| cart.items.extend(in_new));
        new.edit_at(0, |cart| cart.gifts.insert(1));
        old.keep_log(NO_LOG);
        new.keep_log(NO_LOG);
        let before = old.version().clone();
        talk((&mut old, &mut to_new), (&mut new, &mut to_old), 1_000..3_000);
        assert!(to_new.outdated().is_some() && *old.version() == before);
        assert!(new.has(&before));
        assert!(in_old.filter(|item| *item >= 1_000).all(|item| new.items.contains(&item)));

        // Later edits follow from the log, and nothing is compared again.
        let states = [to_new.stats().states, to_old.stats().states];
        old.keep_log(LogBounds::default());
        old.edit_at(0, |cart| cart.items.insert(9_999));
        talk((&mut old, &mut to_new), (&mut new, &mut to_old), 3_000..30_000);
        assert!(new.items.contains(&9_999) && to_old.is_idle(&new));
        assert_eq!([to_new.stats().states, to_old.stats().states], states);
    }
}

#[test]
fn a_swarm_remembers_which_peers_are_newer() {
    let (mut old, mut new) = replicas();
    new.edit_at(0, |cart| cart.gifts.insert(1));
    let mut swarm = Swarm::<Old, char>::new(1, Config::default());
    assert_eq!(swarm.outdated().count(), 0);
    for (round, sent) in [(0, 1), (1, 0), (2, 0)] {
        swarm.keep('n');
        let (mut to_old, begin) = (Link::<New>::new(round + 2, Config::default()), u64::from(round) * 1_000);
        for now in begin..begin + 1_000 {
            while let Some((_, frame)) = swarm.poll_frame(&mut old, now) {
                to_old.handle_frame(&mut new, now, &frame).expect("an honest frame");
            }
            while let Some(frame) = to_old.poll_frame(&mut new, now) {
                swarm.handle_frame(&mut old, now, 'n', &frame).expect("an honest frame");
            }
        }
        assert_eq!(to_old.stats().events, sent, "in round {round}");
        assert!(swarm.outdated().map(|(peer, _)| peer).eq(&['n']));
        swarm.drop_peer(&'n');
        assert!(swarm.outdated().map(|(peer, _)| peer).eq(&['n']));
    }
}
