mod identity;

use super::*;
use crate::observe::{Changed, Update};
use crate::replica::LogBounds;
use crate::{Counter, counts};

/// Among 16,000 replicas, a write copied a version of all of them, and so did each delta that was
/// forgotten.
#[test]
fn a_write_and_a_forgotten_delta_cost_the_same_among_many_replicas() {
    let n = 1 << 9;
    let writer = |n: u64| {
        let id = u128::from(n.wrapping_mul(0x9E37_79B9_7F4A_7C15));
        Replica::<Counter>::with_id(ReplicaId::from_u128(id))
    };
    let mut replica = writer(0);
    replica.keep_log(LogBounds::default());
    for other in 1..=n {
        assert_eq!(replica.try_apply(writer(other).edit_at(0, |counter| counter.add(1)).delta), Ok(true));
    }
    let token = replica.edit_at(0, |counter| counter.add(1)).delta;
    assert!(token.events().dots().map(|dot| dot.replica()).eq([replica.id()]) && replica.has(token.events()));
    let known = replica.version().clone();
    replica.forget_at_most(&known, 2);
    assert_eq!(replica.log_len().0 as u64, n - 1);
    let ((), work) = counts::of(|| replica.forget(&known));
    assert!(replica.log_len().0 == 0 && work.moved as u64 <= 64 * n, "{work:?}");
}

#[test]
fn a_write_returns_its_events_and_they_are_new() {
    let mut replica = Replica::<Counter>::new();
    replica.keep_log(LogBounds::default());
    let calls = Arc::new(core::sync::atomic::AtomicUsize::new(0));
    let counted = Arc::clone(&calls);
    replica.on_change(move || _ = counted.fetch_add(1, core::sync::atomic::Ordering::Relaxed));
    let mut watcher = replica.watch();
    assert!(watcher.poll(&replica).is_none());
    let first = replica.edit(|count| count.add(1)).delta;
    assert_eq!(first.events().dot_count(), 1);
    let Some(Update::Change { is_local: true, events, diff }) = watcher.poll(&replica) else {
        panic!("a change")
    };
    assert_eq!((&events, diff), (first.events(), Changed::between(0, 1)));
    assert!(watcher.poll(&replica).is_none());
    let add = |count: &mut crate::Edit<'_, Counter>| {
        count.add(1);
        Ok::<_, ()>(())
    };
    let others = [replica.try_edit(add).unwrap().delta, replica.try_edit_at(0, add).unwrap().delta];
    assert!(others.iter().all(|events| events.events().dot_count() == 1 && replica.has(events.events())));
    assert_eq!(calls.load(core::sync::atomic::Ordering::Relaxed), 3);
}

#[test]
fn joins_and_settlings_are_changes_outside_the_log() {
    let [mut replica, mut other] = [1, 2].map(|n| Replica::<Counter>::with_id(ReplicaId::from_u128(n)));
    other.edit_at(0, |count| count.add(1));
    assert_eq!((replica.jumps, replica.changes()), (0, 0));
    assert_eq!(replica.try_join(Cow::Borrowed(other.state())), Ok(true));
    assert_eq!((replica.jumps, replica.changes()), (1, 1));
    let all = replica.version().clone();
    assert!(replica.settle(&all) && !replica.settle(&all));
    assert_eq!((replica.jumps, replica.changes()), (1, 2));
    replica.edit_at(0, |count| count.add(1));
    assert_eq!((replica.jumps, replica.changes()), (2, 3), "there is no log yet");
    replica.keep_log(LogBounds::default());
    replica.edit_at(0, |count| count.add(1));
    assert_eq!((replica.jumps, replica.changes()), (2, 4));
}
