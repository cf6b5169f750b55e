//! Types that read their greatest fact, and whose writes depend on it.

use rejoin::laws::{Hand, Known, Subject};
use rejoin::*;

use super::subject::subjects;

/// Returns the greatest value. `does` returns the effect of a mutation, given the values
/// that its writer has seen: the added value, and whether it replaces the facts that the writer has
/// seen.
fn greatest<M>(known: &Known<'_, M>, does: impl Fn(&M, &[u64]) -> (Option<u64>, bool)) -> Option<u64> {
    let mut done: Vec<(usize, Option<u64>, bool)> = Vec::new();
    let seen_by = |sees: &dyn Fn(usize) -> bool, done: &[(usize, Option<u64>, bool)]| {
        let is_replaced =
            |n| done.iter().any(|(by, _, replaces)| *replaces && sees(*by) && known.before(n, *by));
        done.iter()
            .filter(|(n, ..)| sees(*n) && !is_replaced(*n))
            .filter_map(|(_, value, _)| *value)
            .collect::<Vec<_>>()
    };
    for (n, event) in known.events() {
        let seen = seen_by(&|earlier| known.before(earlier, n), &done);
        let (adds, replaces) = does(&event.mutation, &seen);
        done.push((n, adds, replaces));
    }
    seen_by(&|_| true, &done).into_iter().max()
}

subjects! {
    highest: Causal<Highest<u64>>, reads Option<u64>, does Do { Offer(u64), Clear }
    all [Offer(3), Offer(5), Offer(4), Clear]
    write |highest, what| match *what {
        Offer(x) => highest.offer(x),
        Clear => highest.clear(),
    };
    read |highest| highest.get().copied();
    specify |known| greatest(known, |what, seen| match *what {
        Offer(x) if seen.iter().all(|other| *other < x) => (Some(x), true),
        Offer(_) => (None, false),
        Clear => (None, true),
    });

    lowest: Causal<Lowest<u64>>, reads Option<u64>, does Do { Offer(u64), Clear }
    all [Offer(3), Offer(5), Offer(4), Clear]
    write |lowest, what| match *what {
        Offer(x) => lowest.offer(x),
        Clear => lowest.clear(),
    };
    read |lowest| lowest.get().copied();
    // The greatest distance to 9.
    specify |known| greatest(known, |what, seen| match *what {
        Offer(x) if seen.iter().all(|other| *other < 9 - x) => (Some(9 - x), true),
        Offer(_) => (None, false),
        Clear => (None, true),
    }).map(|missing| 9 - missing);

    // The reading is the deadline of a single entry. The table in `tests/it/semantics` shows which
    // value wins.
    ttl_map: Causal<TtlMap<u8, ()>>, reads Option<u64>, does Do { Insert(u64), Touch(u64), Purge(u64), Remove }
    all [Insert(3), Insert(5), Touch(7), Purge(5), Remove]
    write |map, what| match *what {
        Insert(deadline) => _ = map.insert(0, (), deadline),
        Touch(deadline) => _ = map.touch(&0, deadline),
        Purge(now) => map.purge(now, 0),
        Remove => _ = map.remove(&0),
    };
    read |map| {
        let deadline = map.deadline(&0);
        assert_eq!(map.get(&0, 4).is_some(), deadline > Some(4));
        deadline
    };
    specify |known| greatest(known, |what, seen| match *what {
        Insert(deadline) => (Some(deadline), true),
        Touch(deadline) if seen.iter().any(|own| *own < deadline) => {
            (seen.iter().copied().chain([deadline]).max(), true)
        }
        Touch(_) => (None, false),
        Purge(now) => (None, seen.iter().all(|deadline| *deadline <= now)),
        Remove => (None, true),
    });
}
