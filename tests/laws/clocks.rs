//! Last-writer-wins registers. The time of a write is that of its writer's wall clock, but always
//! later than what it replaces and than earlier writes of the same writer. Ties go to the greater
//! replica id.

use std::collections::BTreeMap;

use rejoin::kernel::Versioned;
use rejoin::laws::{Hand, Known, Subject};
use rejoin::*;

use super::subject::subjects;

/// A millisecond in the units of a clock, which is also the number of possible writes in it.
const MILLISECOND: u64 = 1 << 16;

/// The limit, in milliseconds, up to which a clock follows times ahead of its wall clock.
const DRIFT: u64 = 60_000;

/// Returns the winning write among those in one place that nothing has replaced.
///
/// `place` returns the place of a mutation, if it writes. `replaces` returns true if a later
/// mutation replaces an earlier write.
fn latest<M: Copy>(
    known: &Known<'_, M>,
    here: u8,
    place: impl Fn(&M) -> Option<u8>,
    replaces: impl Fn(&M, &M) -> bool,
) -> Option<M> {
    let events: Vec<_> = known.events().collect();
    // The time of each write; and the last time of each writer, by its clock and for times that its
    // clock does not follow.
    let mut written = BTreeMap::<usize, u64>::new();
    let mut told = BTreeMap::<usize, (u64, u64)>::new();
    for (at, &(n, event)) in events.iter().enumerate().filter(|(_, (_, e))| place(&e.mutation).is_some()) {
        let is_seen = |earlier: &usize| {
            let (number, write) = events[*earlier];
            let ends = |&(later, by): &(usize, &laws::Event<M>)| {
                known.before(number, later)
                    && known.before(later, n)
                    && replaces(&write.mutation, &by.mutation)
            };
            place(&write.mutation) == place(&event.mutation)
                && known.before(number, n)
                && !events[*earlier..at].iter().any(ends)
        };
        let floor = (0..at).filter(is_seen).map(|earlier| written[&events[earlier].0]).max().unwrap_or(0);
        let (clock, beyond) = told.entry(event.by).or_insert((0, 0));
        let is_near = floor <= *clock || floor / MILLISECOND <= event.now + DRIFT;
        let time = if is_near { clock } else { beyond };
        *time = floor.max(*time) + 1;
        if is_near {
            *time = (*time).max(event.now * MILLISECOND);
        }
        written.insert(n, *time);
    }
    let live = known.live(|m| place(m) == Some(here), replaces);
    live.max_by_key(|(n, event)| (written[n], event.replica)).map(|(_, event)| event.mutation)
}

subjects! {
    lww: Causal<LwwRegister<u8>>, reads Option<u8>, does Do { Set(u8), Clear }
    all [Set(1), Set(2), Clear]
    write |register, what| match *what {
        Set(x) => register.set(x),
        Clear => register.clear(),
    };
    read |register| register.get().copied();
    specify |known| latest(known, 0, |m| (*m != Clear).then_some(0), |_, _| true).map(|m| match m {
        Set(x) => x,
        Clear => 0,
    });

    lww_map: Causal<LwwMap<u8, u8>>, reads Vec<(u8, u8)>, does Do { Insert(u8, u8), Remove(u8), Clear }
    all [Insert(1, 1), Insert(1, 2), Insert(2, 1), Remove(1), Clear]
    write |map, what| match *what {
        Insert(key, value) => _ = map.insert(key, value),
        Remove(key) => _ = map.remove(&key),
        Clear => map.clear(),
    };
    read |map| map.iter().map(|(key, value)| (*key, *value)).collect();
    specify |known| {
        let place = |m: &Do| match *m {
            Insert(key, _) => Some(key),
            Remove(_) | Clear => None,
        };
        let replaces = |earlier: &Do, later: &Do| match *later {
            Insert(key, _) | Remove(key) => place(earlier) == Some(key),
            Clear => true,
        };
        (1..=2).filter_map(|key| latest(known, key, place, replaces)).filter_map(|m| match m {
            Insert(key, value) => Some((key, value)),
            Remove(_) | Clear => None,
        }).collect()
    };

    // It has no dots, and stores only the greatest write. So a write must be later only than that
    // one.
    lww_register: Versioned<Latest<u8>>, reads Option<u8>, does Do { Set(u8) }
    all [Set(1), Set(2), Set(3)]
    write |register, what| match *what { Set(x) => register.set(x).unwrap() };
    read |register| register.get().copied();
    specify |known| latest(known, 0, |_| Some(0), |_, _| false).map(|Set(x)| x);
}
