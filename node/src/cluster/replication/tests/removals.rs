//! Settling beside a removal in parts.

use super::*;
use crate::keyspace::lazy_free::MAX_REMOVED_MEMBERS;

/// Lets a second pass without the next part of a removal, as if that were much longer.
fn pass_second_of_removal(sides: &mut [Side; 2], ends: &[End; 2]) {
    for from in 0..2 {
        let side = &mut sides[from];
        side.pass_second();
        side.settle();
        side.db.cluster.tick_links(&mut side.db.keys);
        (0..10).for_each(|_| side.db.keys.work(side.db.cluster.uptime, true));
        side.db.commit();
        side.db.replicate(&mut side.sent);
        for frame in side.take_frames(ends[from]) {
            sides[1 - from].handle(ends[1 - from], &frame);
        }
    }
}

#[test]
fn no_peer_combines_the_increments_that_a_removal_must_tell_apart() {
    // Few increments at a time come from the log, and many by a transfer.
    for (rounds, increments) in [(MIN_EVENTS, 1), (1, 2 * MIN_EVENTS)] {
        let (mut sides, ends) = pair();
        let add = |side: &mut Side| _ = side.db.keys.increment_field(b"hash", b"last", 1).unwrap();
        let names: Vec<_> = (0..=MAX_REMOVED_MEMBERS as u16).map(u16::to_be_bytes).collect();
        let fields: Vec<_> = names.iter().map(|name| [&name[..], b"1"]).collect();
        sides[0].db.keys.set_fields(b"hash", &fields).unwrap();
        add(&mut sides[0]);
        pass_seconds(&mut sides, &ends);
        let keys = &mut sides[1].db.keys;
        assert_eq!(keys.hash(b"hash").unwrap().unwrap().len(), names.len() + 1);
        keys.allow_parts();
        keys.delete_lazily(b"hash");

        for _ in 0..rounds {
            (0..increments).for_each(|_| add(&mut sides[0]));
            pass_second_of_removal(&mut sides, &ends);
        }
        (0..100).for_each(|_| pass_second_of_removal(&mut sides, &ends));
        let [theirs, ours] = sides.each_ref().map(|side| side.db.keys.replica(0));
        assert!(ours.version() == theirs.version() && sides[1].db.keys.is_removing());
        assert!(!theirs.state().horizon().covers(theirs.version()), "{rounds} rounds");

        pass_seconds(&mut sides, &ends);
        for Side { db, .. } in &sides {
            assert_eq!(db.keys.hash(b"hash").unwrap().map(|hash| hash.len()), None, "{rounds} rounds");
            assert_eq!(
                db.keys.replica(0).state().horizon(),
                db.keys.replica(0).version(),
                "settling goes on"
            );
        }
    }
}
