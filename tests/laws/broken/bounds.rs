//! Mistakes that show only with ids, times and sizes as they occur in practice.

#![allow(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    reason = "these are the mistakes"
)]

use std::collections::{BTreeMap, BTreeSet};

use super::{broken, raise};

broken! {
    /// Each replica has a share, but the ids are cut to 8 bits. Replicas with the same number
    /// overwrite each other's share.
    id_in_8_bits breaks Specification: BTreeMap<u8, u64>, does u64: [1]
    join |me, other| other.into_iter().fold(false, |grew, (id, n)| raise(me.entry(id).or_insert(0), n) | grew);
    write |shares, id, n| {
        let share = shares.entry((id & 0xFF) as u8).or_insert(0);
        *share += n;
        BTreeMap::from([((id & 0xFF) as u8, *share)])
    };
    reads u64: |shares| shares.values().sum();
    specify |known| known.events().count() as u64;
}

broken! {
    /// Only the last half of the ids is compared to break ties.
    tie_by_half_an_id breaks Commutative | SameEventsSameState: (u64, u64, u8), does u8: [1, 2]
    join |me, other| { let wins = (other.0, other.1) > (me.0, me.1); if wins { *me = other } wins };
    write |register, id, value| { *register = (register.0 + 1, id as u64, *value); *register };
}

broken! {
    /// Ids are saved as floating-point numbers, as in JSON.
    id_saved_as_a_float breaks RoundTrip: BTreeMap<u128, u64>, does u64: [1]
    join |me, other| other.into_iter().fold(false, |grew, (id, n)| raise(me.entry(id).or_insert(0), n) | grew);
    write |shares, id, n| { let share = shares.entry(id).or_insert(0); *share += n; BTreeMap::from([(id, *share)]) };
    loads |shares| shares.iter().map(|(id, n)| ((*id as f64) as u128, *n)).collect();
}

broken! {
    /// A write from more than a minute ahead is refused by replicas whose clocks are behind.
    refuses_the_future breaks DeltaIsMutation | Commutative | SameEventsSameState: (u64, u128, u8), does u8: [1, 2]
    join |me, other| {
        let wins = other > *me && other.0 <= me.0 + 60_000;
        if wins { *me = other }
        wins
    };
    write |register, id, value, now| { *register = (now.max(register.0 + 1), id, *value); *register };
}

broken! {
    /// Times have 32 bits.
    time_in_32_bits breaks Inflates: (u32, u128, u8), does u8: [1, 2]
    join |me, other| { let wins = other > *me; if wins { *me = other } wins };
    write |register, id, value, now| {
        *register = (now.max(u64::from(register.0) + 1) as u32, id, *value);
        *register
    };
}

broken! {
    /// A write has the time of the wall clock, even if the clock has gone back.
    believes_the_clock breaks Inflates: (u64, u64, u128, u8), does u8: [1, 2]
    join |me, other| { let wins = other > *me; if wins { *me = other } wins };
    write |register, id, value, now| { *register = (now, register.1 + 1, id, *value); *register };
}

/// The time, the replica, and whether the member is in the set.
type Latest = (u64, u128, bool);

/// Drops removals that are an hour older than the latest write.
fn expire(set: &mut BTreeMap<u8, Latest>) {
    let newest = set.values().map(|latest| latest.0).max().unwrap_or(0);
    set.retain(|_, (time, _, is_in)| *is_in || *time + 3_600_000 > newest);
}

broken! {
    /// Removals are dropped after an hour.
    removals_expire breaks Inflates | UpperBound | SameEventsSameState | Commutative | DeltaIsMutation | Associative:
    BTreeMap<u8, Latest>, does (bool, u8): [(true, 1), (false, 1), (true, 2)]
    join |me, other| {
        let before = me.clone();
        other.into_iter().for_each(|(x, latest)| { raise(me.entry(x).or_default(), latest); });
        expire(me);
        *me != before
    };
    write |set, id, what, now| {
        let latest = (now.max(set.get(&what.1).map_or(0, |latest| latest.0) + 1), id, what.0);
        set.insert(what.1, latest);
        expire(set);
        BTreeMap::from([(what.1, latest)])
    };
}

broken! {
    /// There is room for four replicas only.
    room_for_four_replicas breaks SameEventsSameState | Associative | UpperBound | Commutative | ReportsGrowth | Inflates:
    BTreeMap<u128, u64>, does u64: [1]
    join |me, other| {
        let before = me.clone();
        other.into_iter().for_each(|(id, n)| { raise(me.entry(id).or_insert(0), n); });
        while me.len() > 4 { me.pop_first(); }
        *me != before
    };
    write |shares, id, n| { let share = shares.entry(id).or_insert(0); *share += n; BTreeMap::from([(id, *share)]) };
}

/// The members by the dots of their insertions, and the removed dots.
type Dots = (BTreeMap<(u128, usize), u8>, BTreeSet<(u128, usize)>);

fn bury(set: &mut Dots) {
    set.0.retain(|dot, _| !set.1.contains(dot));
    while set.1.len() > 16 {
        set.1.pop_first();
    }
}

broken! {
    /// Only sixteen removals are stored.
    sixteen_tombstones breaks Inflates | UpperBound | SameEventsSameState | Commutative | DeltaIsMutation | Idempotent:
    Dots, does (bool, u8): [(true, 1), (true, 2), (false, 1)]
    join |me, other| {
        let before = me.clone();
        me.0.extend(other.0);
        me.1.extend(other.1);
        bury(me);
        *me != before
    };
    write |set, id, what| {
        let made = set.0.keys().chain(&set.1).filter(|dot| dot.0 == id).map(|dot| dot.1 + 1).max();
        let delta: Dots = if what.0 {
            (BTreeMap::from([((id, made.unwrap_or(0)), what.1)]), BTreeSet::new())
        } else {
            let members = set.0.iter().filter(|(_, x)| **x == what.1);
            (BTreeMap::new(), members.map(|(dot, _)| *dot).collect())
        };
        set.0.extend(delta.0.clone());
        set.1.extend(&delta.1);
        bury(set);
        delta
    };
}

broken! {
    /// The number of entries is stored in a byte.
    length_in_a_byte breaks RoundTrip: BTreeSet<(u128, usize)>, does u8: [0]
    join |me, other| { let before = me.len(); me.extend(other); me.len() > before };
    write |events, id, _what| {
        let event = (id, events.iter().filter(|event| event.0 == id).count());
        events.insert(event);
        BTreeSet::from([event])
    };
    loads |events| events.iter().take(usize::from(events.len() as u8)).copied().collect();
}

broken! {
    /// Shares are bytes, and start again after 255.
    count_in_a_byte breaks Inflates | DeltaIsMutation: BTreeMap<u128, u8>, does u8: [1]
    join |me, other| other.into_iter().fold(false, |grew, (id, n)| raise(me.entry(id).or_insert(0), n) | grew);
    write |shares, id, n| {
        let share = shares.entry(id).or_insert(0);
        *share = share.wrapping_add(*n);
        BTreeMap::from([(id, *share)])
    };
}

broken! {
    /// The version of a replica is 64 bits, with one bit for each event.
    version_in_64_bits breaks Specification: BTreeMap<u128, u64>, does u8: [0]
    join |me, other| other.into_iter().fold(false, |grew, (id, bits)| {
        let mine = me.entry(id).or_insert(0);
        let is_news = bits & !*mine != 0;
        *mine |= bits;
        is_news | grew
    });
    write |seen, id, _what| {
        let mine = seen.entry(id).or_insert(0);
        let event = 1_u64.wrapping_shl(mine.count_ones());
        *mine |= event;
        BTreeMap::from([(id, event)])
    };
    reads u32: |seen| seen.values().map(|bits| bits.count_ones()).sum();
    specify |known| known.events().count() as u32;
}

broken! {
    /// Only the hundred greatest members are kept. This is a lattice, but not the intended set.
    hundred_members breaks Specification: BTreeSet<u16>, does u16: [1, 2]
    more 3..200;
    join |me, other| {
        let before = me.clone();
        me.extend(other);
        while me.len() > 100 { me.pop_first(); }
        *me != before
    };
    write |set, id, x| {
        set.insert(*x);
        while set.len() > 100 { set.pop_first(); }
        BTreeSet::from([*x])
    };
    reads usize: |set| set.len();
    specify |known| known.events().map(|(_, event)| event.mutation).collect::<BTreeSet<_>>().len();
}
