//! Replicas without logs that have settled different events exchange only their difference.

use rejoin::kernel::Handle;
use rejoin::sync::Group;
use rejoin::*;

use crate::tombstones::{Random, meet, new, over};

record! {
    #[derive(Debug, Codec)]
    struct Desk {
        notes: Map<u8, Text>,
        rows: ListOf<Counter>,
        outline: MovableTree<OrSet<u8>>,
        visits: Map<u8, Counter>,
        banned: RwSet<u8>,
        open: DwFlag,
        cursor: LwwRegister<u8>,
    }
}

fn write(desk: &mut Handle<'_, Desk>, random: &mut Random) {
    let key = u8::from(random.below(2) == 1);
    let nodes: Vec<_> = desk.outline.walk().map(|(_, node, _)| *node).collect();
    let [node, parent] = [(); 2].map(|()| nodes.get(random.below(nodes.len() + 1)));
    let [row, to] = [(); 2].map(|()| random.below(desk.rows.len() + 1));
    match random.below(20) {
        0 => desk.notes.entry(key).push("tea"),
        1 => _ = desk.notes.remove(&key),
        2 => desk.rows.insert(row).add(1),
        3 => _ = desk.rows.try_move_to(row, to),
        4 => _ = desk.rows.try_remove(row),
        5 => _ = desk.rows.get_mut(row).map(|mut row| row.add(2)),
        6 => _ = desk.outline.push(parent),
        7 => _ = node.map(|node| desk.outline.try_move_to(node, parent, 0)),
        8 => _ = node.map(|node| desk.outline.remove(node)),
        9 => _ = node.and_then(|node| desk.outline.get_mut(node)).map(|mut set| set.insert(key)),
        10 => _ = desk.visits.remove(&key),
        11 => _ = desk.banned.insert(key),
        12 | 13 => _ = desk.banned.remove(key),
        14 => desk.open.enable(),
        15 => desk.open.disable(),
        16 => desk.cursor.set(key),
        _ => desk.visits.entry(key).add([-1, 0, 1][random.below(3)]),
    }
}

/// One replica often lacks events that are concurrent to the horizon of the other.
#[test]
fn links_end_with_the_join_of_both_states() {
    let (mut differing, mut compared) = (0, 0);
    for seed in 0..crate::cases(200) {
        let (mut random, mut replicas) = (Random(seed), [1, 2, 3].map(new::<Desk>));
        // This makes a state more expensive than a sketch.
        replicas[0].edit_at(0, |desk| desk.notes.entry(9).push(&"tea".repeat(random.below(200))));
        for now in 0..random.below(100) as u64 {
            let (who, states) = (random.below(3), replicas.each_ref().map(|replica| replica.state().clone()));
            match random.below(10) {
                0 | 1 => _ = replicas[who].join_ref(&states[random.below(3)]),
                2 => {
                    states.iter().for_each(|state| _ = replicas[who].join_ref(state));
                    let [a, b, c] = states.each_ref().map(Causal::version);
                    replicas[who].settle(&a.intersection(b).intersection(c));
                }
                _ => _ = replicas[who].edit_at(now, |desk| write(desk, &mut random)),
            }
        }
        let [mut a, mut b] = [0, 1].map(|side| over(4 + side as u128, replicas[side].state()));
        if a.version() == b.version() {
            continue;
        }
        let (mut joined, is_differing) = (a.state().clone(), a.horizon() != b.horizon());
        joined.join_ref(b.state());
        let stats = meet(&mut a, &mut b);
        differing += u32::from(is_differing);
        compared += u32::from(is_differing && stats.states == 0);
        assert_eq!(stats.disagreed, 0, "seed {seed}");
        for replica in [&mut a, &mut b] {
            // A replica that has received no state, and has compared nothing, keeps its horizon.
            replica.settle(joined.horizon());
            assert_eq!(replica.state(), &joined, "seed {seed}");
        }
    }
    assert!(compared > differing * 3 / 4, "{compared} of {differing}");
}

/// One side has settled `later`. The other has seen it too, and lacks a write that is concurrent.
fn meet_after(later: fn(&mut Handle<'_, Desk>), concurrent: fn(&mut Handle<'_, Desk>)) {
    for is_first in [true, false] {
        let mut behind = new::<Desk>(1);
        (0..9).for_each(|round| _ = behind.edit_at(0, |desk| fill(desk, round)));
        let mut settled = over(2, behind.state());
        settled.edit_at(0, concurrent);
        settled.apply(behind.edit_at(0, later).delta);
        settled.settle(behind.version());
        // Both have news, so the order decides which one asks.
        behind.edit_at(0, |desk| desk.cursor.set(1));
        let mut joined = behind.state().clone();
        joined.join_ref(settled.state());
        let [mut a, mut b] = [over(3, behind.state()), over(4, settled.state())];
        let stats = if is_first { meet(&mut a, &mut b) } else { meet(&mut b, &mut a) };
        assert!(*a.state() == joined && *b.state() == joined);
        assert!(stats.states > 0 && stats.disagreed == 0, "{stats:?}");
    }
}

#[test]
fn a_missing_reset_of_a_part_of_a_sum_is_noticed() {
    meet_after(|desk| desk.visits.entry(0).add(5), |desk| _ = desk.visits.remove(&0));
}

#[test]
fn a_removal_stays_if_it_beats_a_missing_insertion() {
    meet_after(|desk| _ = desk.banned.remove(77), |desk| _ = desk.banned.insert(77));
}

/// Writes notes, and much that settling combines or drops.
fn fill(desk: &mut Handle<'_, Desk>, round: u8) {
    desk.notes.entry(round).push(&"tea ".repeat(1_000));
    desk.notes.entry(round).remove(0..4);
    desk.rows.insert(0).add(1);
    desk.rows.move_to(0, usize::from(round));
    let node = desk.outline.push(None);
    desk.outline.move_to(&node, None, 0);
    desk.visits.entry(round % 3).add(1);
    desk.banned.remove(round);
}

#[test]
fn one_letter_travels_alone_whichever_side_has_settled() {
    let mut desk = new::<Desk>(1);
    (0..200).for_each(|round| _ = desk.edit_at(0, |desk| fill(desk, round)));
    for (settler, writer) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
        let mut sides = [2, 3].map(|id| over(id, desk.state()));
        sides[settler].settle(desk.version());
        sides[writer].edit_at(0, |desk| {
            desk.notes.entry(7).insert(3, "x");
            desk.visits.remove(&0);
        });
        let [mut a, mut b] = [0, 1].map(|side| over(4 + side as u128, sides[side].state()));
        let stats = meet(&mut a, &mut b);
        assert!(stats.states == 0 && stats.bytes < 1_000, "{stats:?}");
        assert_eq!(a.state(), b.state());
    }
}

#[test]
fn a_member_that_restarts_with_an_older_horizon_gets_only_the_difference() {
    let mut a = new::<Group<Desk>>(1).found_group();
    let mut b = new::<Group<Desk>>(2).enter_group();
    a.admit(b.id()).unwrap();
    (0..200).for_each(|round| _ = a.edit_at(0, |group| fill(&mut group.data, round)));
    // The second meeting brings the acknowledgement.
    (0..2).for_each(|_| _ = meet(&mut a, &mut b));
    assert!(a.settle_stable() && b.horizon().is_empty());
    a.edit_at(0, |group| group.data.notes.entry(7).insert(3, "x"));
    let [mut a, mut b] = [a, b].map(|member| {
        let (identity, state) = member.suspend();
        Replica::resume(identity, state).enter_group()
    });
    let stats = meet(&mut a, &mut b);
    assert!(stats.states == 0 && stats.bytes < 1_000, "{stats:?}");
    assert_eq!(a.state(), b.state());
}
