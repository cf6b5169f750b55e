//! Mistakes in plain lattices.

use std::collections::{BTreeMap, BTreeSet};

use super::{broken, raise};

broken! {
    /// A merge adds the counts.
    adds_on_merge breaks Idempotent: u64, does u64: [1, 5]
    join |me, other| { *me += other; other > 0 };
    write |total, id, n| { *total += n; *n };
}

broken! {
    /// The delta is the increment, but the state has the whole share.
    delta_is_not_a_part breaks DeltaIsMutation: BTreeMap<u128, u64>, does u64: [1, 2]
    join |me, other| other.into_iter().fold(false, |grew, (id, n)| raise(me.entry(id).or_insert(0), n) | grew);
    write |shares, id, n| { *shares.entry(id).or_insert(0) += n; BTreeMap::from([(id, *n)]) };
}

broken! {
    /// A removal leaves nothing, so the next merge restores the member.
    resurrects breaks Inflates | DeltaIsMutation: BTreeSet<u8>, does (bool, u8): [(true, 1), (false, 1)]
    join |me, other| { let before = me.len(); me.extend(other); me.len() > before };
    write |set, id, what| match *what {
        (true, x) => { set.insert(x); BTreeSet::from([x]) }
        (false, x) => { set.remove(&x); BTreeSet::new() }
    };
}

broken! {
    /// The last writer wins. With equal times, the local value wins.
    no_tie_break breaks Commutative | SameEventsSameState: (u64, u8), does u8: [1, 2]
    join |me, other| { let wins = other.0 > me.0; if wins { *me = other } wins };
    write |register, id, value| { *register = (register.0 + 1, *value); *register };
}

broken! {
    /// Only a part of the id is compared to break ties.
    truncated_id breaks Commutative | SameEventsSameState: (u64, u128, u8), does u8: [1, 2]
    join |me, other| { let wins = (other.0, other.1 % 2) > (me.0, me.1 % 2); if wins { *me = other } wins };
    write |register, id, value| { *register = (register.0 + 1, id, *value); *register };
}

broken! {
    /// Siblings are stored in the order of their arrival.
    order_of_arrival breaks Commutative | SameEventsSameState: Vec<(u128, u64)>, does u8: [0]
    join |me, other| {
        let before = me.len();
        for sibling in other {
            if !me.contains(&sibling) { me.push(sibling) }
        }
        me.len() > before
    };
    write |siblings, id, _what| {
        let sibling = (id, siblings.len() as u64);
        siblings.push(sibling);
        vec![sibling]
    };
}

broken! {
    /// The flag is enabled if either side is enabled, so it can never be disabled.
    or_of_flags breaks Inflates: bool, does bool: [true, false]
    join |me, other| { let grew = other && !*me; *me |= other; grew };
    write |flag, id, on| { *flag = *on; *on };
}

broken! {
    /// `join` returns whether the members have changed, and ignores removals.
    silent_about_removals breaks ReportsGrowth: (BTreeSet<u8>, BTreeSet<u8>), does (bool, u8): [(true, 1), (false, 1)]
    join |me, other| {
        let seen = |set: &(BTreeSet<u8>, BTreeSet<u8>)| set.0.difference(&set.1).count();
        let before = seen(me);
        me.0.extend(other.0);
        me.1.extend(other.1);
        seen(me) > before
    };
    write |set, id, what| {
        let delta = if what.0 { ([what.1].into(), [].into()) } else { ([].into(), [what.1].into()) };
        set.0.extend(&delta.0);
        set.1.extend(&delta.1);
        delta
    };
}

broken! {
    /// A merge applies the removals of the other side, but does not store them.
    drops_tombstones breaks UpperBound | SameEventsSameState | DeltaIsMutation | Commutative | ReportsGrowth:
    (BTreeSet<u8>, BTreeSet<u8>), does (bool, u8): [(true, 1), (false, 1)]
    join |me, other| {
        let before = me.clone();
        me.0.extend(&other.0);
        me.0.retain(|x| !me.1.contains(x) && !other.1.contains(x));
        *me != before
    };
    write |set, id, what| {
        if what.0 {
            if !set.1.contains(&what.1) { set.0.insert(what.1); }
            ([what.1].into(), [].into())
        } else {
            set.0.remove(&what.1);
            set.1.insert(what.1);
            ([].into(), [what.1].into())
        }
    };
}

broken! {
    /// The minimum starts at 0, so the bottom is not above all values.
    wrong_bottom breaks Inflates | BottomIsUnit: u8, does u8: [3, 5]
    join |me, other| { let less = other < *me; *me = other.min(*me); less };
    write |least, id, value| { *least = *value; *value };
}

broken! {
    /// The side with the greater clock replaces the other, even if they are concurrent.
    greater_clock_wins breaks UpperBound | Commutative | Inflates | Associative | SameEventsSameState:
    (BTreeMap<u128, u64>, BTreeSet<u8>), does u8: [1, 2]
    join |me, other| {
        let clock = |side: &(BTreeMap<u128, u64>, BTreeSet<u8>)| side.0.values().sum::<u64>();
        let wins = clock(&other) > clock(me);
        if wins { me.1 = other.1; }
        let before = me.0.clone();
        other.0.into_iter().for_each(|(id, n)| { raise(me.0.entry(id).or_insert(0), n); });
        wins || me.0 != before
    };
    write |state, id, value| {
        *state.0.entry(id).or_insert(0) += 1;
        state.1.insert(*value);
        state.clone()
    };
}

broken! {
    /// A reset starts a new epoch, which discards all concurrent increments of the old one.
    reset_by_epoch breaks Specification: (u64, BTreeMap<u128, u64>), does bool: [true, false]
    join |me, other| {
        if other.0 < me.0 { return false }
        let before = me.clone();
        if other.0 > me.0 { *me = (other.0, BTreeMap::new()); }
        other.1.into_iter().for_each(|(id, n)| { raise(me.1.entry(id).or_insert(0), n); });
        *me != before
    };
    write |counter, id, count| {
        if *count { *counter.1.entry(id).or_insert(0) += 1; } else { *counter = (counter.0 + 1, BTreeMap::new()); }
        counter.clone()
    };
    reads u64: |counter| counter.1.values().sum();
    specify |known| known.live(|count| *count, |_, later| !later).count() as u64;
}

broken! {
    /// A set with timestamps, in which a removal wins over a concurrent insertion, although adding
    /// should win.
    removal_wins_by_time breaks Specification: BTreeMap<u8, (u64, bool)>, does (bool, u8): [(true, 1), (false, 1)]
    join |me, other| other.into_iter().fold(false, |grew, (x, latest)| {
        // `false` is less than `true`, so a removal with the same time wins.
        let key = |(time, is_in): (u64, bool)| (time, !is_in);
        let mine = me.get(&x).copied();
        let wins = mine.is_none_or(|mine| key(latest) > key(mine));
        if wins { me.insert(x, latest); }
        wins | grew
    });
    write |set, id, what| {
        let time = set.get(&what.1).map_or(0, |(time, _)| *time) + 1;
        set.insert(what.1, (time, what.0));
        BTreeMap::from([(what.1, (time, what.0))])
    };
    reads bool: |set| set.get(&1).is_some_and(|(_, is_in)| *is_in);
    specify |known| known.live(|m| m.0, |_, later| !later.0).next().is_some();
}
