//! Replicas: a write that stays in the state has an event, and is in the log or found by a
//! comparison. An undone one is neither.

use std::assert_matches;
use std::borrow::Cow;

use rejoin::observe::Update;
use rejoin::replica::LogBounds;
use rejoin::sync::{Config, Link};
use rejoin::{Codec, Counter, Latest, LwwRegister, OrSet, Replica, ReplicaId, record};

use super::key::{Key, panicking, panicking_in_drops};

record! {
    #[derive(Debug, PartialEq, Codec, Observe)]
    struct Shop {
        books: OrSet<Key>,
        window: LwwRegister<Key>,
        visits: Counter,
    }
}

type Shops = Replica<Shop>;

fn shop(n: u128) -> Shops {
    let mut shop = Shops::with_id(ReplicaId::from_u128(n));
    shop.keep_log(LogBounds::default());
    shop
}

#[test]
fn an_undone_transaction_is_not_sent() {
    let (mut shop, mut link) = (shop(1), Link::new(1, Config::default()));
    shop.edit_at(0, |shop| shop.visits.add(1));
    shop.stored(shop.mark());
    let mut watcher = shop.watch();
    let before = (shop.state().encode(), shop.log_len());
    let edit = |shop: &mut Shops| shop.edit_at(1, |shop| shop.books.extend([Key(1), Key(2)])).delta;
    assert!(panicking(2, 1, || edit(&mut shop)).is_none());
    assert_eq!((shop.state().encode(), shop.log_len()), before);
    assert!(shop.is_stored(), "there is nothing new");
    assert!(watcher.poll(&shop).is_none());
    drop(watcher);
    assert!(link.poll_frame(&mut shop, 0).is_some(), "stored events are sent");

    edit(&mut shop);
    assert!(!shop.is_stored());
    let mut peer = Shops::with_id(ReplicaId::from_u128(2));
    talk(&mut shop, &mut peer);
    assert!(peer.version().is_empty(), "events that are not stored are not sent, not even in a greeting");
    shop.stored(shop.mark());
    agree(&mut shop, &mut peer);
}

/// The change has taken effect at this point, but watchers cannot be told what it was.
#[test]
fn watchers_read_the_state_after_a_panic_in_a_comparison() {
    let mut panics = 0;
    for at in 1.. {
        let (mut shop, mut peer) = (shop(1), shop(2));
        shop.edit_at(0, |shop| shop.window.set(Key(0)));
        let mut watcher = shop.watch();
        let delta = panicking(at, 1, || shop.edit_at(1, |shop| shop.window.set(Key(1))).delta);
        let is_written = shop.window.get() == Some(&Key(1));
        match (delta, watcher.poll(&shop)) {
            (Some(_), Some(Update::Change { .. })) if is_written => break,
            (None, None) if !is_written => {}
            (None, Some(Update::State)) if is_written => panics += 1,
            other => panic!("{other:?} after a panic at call {at}"),
        }
        assert!(watcher.poll(&shop).is_none());
        // Other replicas still receive the write.
        agree(&mut shop, &mut peer);
        shop.edit_at(2, |shop| shop.visits.add(1));
        assert_matches!(watcher.poll(&shop), Some(Update::Change { .. }));
    }
    assert!(panics > 0);
}

/// The size of a delta is computed before its events are recorded. So a panic in the code of a key
/// still undoes the transaction.
#[test]
fn a_panic_while_a_write_is_encoded_leaves_nothing() {
    for at in 1.. {
        let mut shop = shop(1);
        shop.stored(shop.mark());
        let before = shop.state().clone();
        if panicking(at, 1, || shop.edit_at(0, |shop| shop.books.extend([Key(1), Key(2)])).delta).is_some() {
            assert_eq!((shop.is_stored(), shop.log_len().0), (false, 1));
            assert!(at > 5, "keys are cloned, compared and written");
            break;
        }
        assert_eq!(shop.state(), &before);
        assert_eq!((shop.is_stored(), shop.log_len().0), (true, 0), "at call {at}");
    }
}

/// Connects two replicas for a minute.
fn talk(here: &mut Shops, there: &mut Shops) {
    let mut links = [1, 2].map(|seed| Link::new(seed, Config::default()));
    for now in (0..60_000).step_by(100) {
        let [near, far] = &mut links;
        while let Some(frame) = near.poll_frame(here, now) {
            far.handle_frame(there, now, &frame).unwrap();
        }
        while let Some(frame) = far.poll_frame(there, now) {
            near.handle_frame(here, now, &frame).unwrap();
        }
    }
}

/// Connects two replicas, and checks that they are equal afterwards.
fn agree(here: &mut Shops, there: &mut Shops) {
    talk(here, there);
    assert_eq!(here.state(), there.state());
}

/// A replaced value is dropped after the events of the write are recorded. If that panics, the
/// write does not count as stored, and reaches the other replicas even if no delta contains it.
#[test]
fn a_write_that_takes_effect_before_a_panic_is_sent() {
    let mut left = 0;
    for at in 1.. {
        let (mut here, mut there) = (shop(1), shop(2));
        here.edit_at(0, |shop| shop.window.set(Key(1)));
        there.try_apply(here.since(there.version()).unwrap()).unwrap();
        here.stored(here.mark());
        if panicking_in_drops(at, || here.edit_at(1, |shop| shop.window.set(Key(2))).delta).is_some() {
            break;
        }
        let is_same = here.state() == there.state();
        left += u32::from(!is_same);
        assert_eq!(here.is_stored(), is_same, "at call {at}");
        here.stored(here.mark());
        agree(&mut here, &mut there);
    }
    assert!(left > 0);
}

/// The part of a delta or a state that was applied before a panic does not count as stored, and the
/// rest can still arrive.
#[test]
fn events_applied_before_a_panic_are_recorded() {
    let mut there = shop(2);
    there.edit_at(0, |shop| shop.books.extend([Key(1), Key(2), Key(3)]));
    there.edit_at(0, |shop| shop.window.set(Key(4)));
    there.edit_at(1, |shop| shop.window.set(Key(5)));
    for by_state in [false, true] {
        let mut partial = 0;
        for at in 1.. {
            let mut here = shop(1);
            here.edit_at(0, |shop| shop.books.insert(Key(2)));
            here.stored(here.mark());
            let before = here.version().clone();
            let (delta, state) = (there.since(&before).unwrap(), there.state().clone());
            let work = || {
                if by_state {
                    here.try_join(Cow::Owned(state)).is_ok()
                } else {
                    here.try_apply(delta).is_ok()
                }
            };
            if panicking_in_drops(at, work).is_some() {
                assert!(partial > 0 && at > 10);
                break;
            }
            partial += u32::from(here.version() != &before);
            assert!(here.version() == &before || !here.is_stored(), "at call {at}");
            here.stored(here.mark());
            agree(&mut here, &mut there.fork());
        }
    }
}

/// A plain lattice has no events of its own, so its writes are numbered.
#[test]
fn a_write_to_a_plain_lattice_before_a_panic_has_an_event() {
    let (id, mut numbered) = (ReplicaId::from_u128(1), 0);
    for at in 1.. {
        let mut window = Replica::<Latest<Key>>::with_id(id);
        window.edit_at(0, |window| window.set(Key(1)).unwrap());
        if panicking_in_drops(at, || window.edit_at(1, |window| window.set(Key(2)).unwrap()).delta).is_some()
        {
            break;
        }
        let counts = window.get() == Some(&Key(2));
        assert_eq!(window.version().last(id), if counts { 2 } else { 1 }, "at call {at}");
        numbered += u32::from(counts);
    }
    assert!(numbered > 0);
}
