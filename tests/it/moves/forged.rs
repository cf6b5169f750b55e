//! Facts that no honest replica writes.

use serde_json::json;

use super::*;

/// Facts of any kind about one another, and about events that honest replicas write later.
fn forge<S: Subject<Change: serde::Serialize + serde::de::DeserializeOwned>>(seed: u64) {
    let mut dice = Dice::new(seed);
    let dot = |id, n| Dot::new(ReplicaId::from_u128(id), n as u64 + 1).unwrap();
    let forged = (0..12).map(|n| {
        let [of, other] = [(); 2].map(|()| dot([1, 9][dice.below(2)], dice.below(12)));
        let at = [json!("top"), json!({"below": other}), json!({"before": other}), json!({"after": other})];
        let times = [(0, 0), (5, 0), (u64::MAX >> 16, 0xFFFE)];
        let (at, round) = (&at[dice.below(4)], [0, 0, 1, u64::MAX][dice.below(4)]);
        let time = json!({"round": round, "ticks": times[dice.below(3)]});
        let facts = [
            json!({"insert": {"time": time, "at": at}}),
            json!({"move": {"of": of, "time": time, "at": at}}),
            json!({"restore": {"item": of, "time": time, "at": at}}),
            json!({"remove": {"of": of, "time": time, "kind": (["final", "kept", "withdrawal"][n % 3])}}),
            json!({"expire": {"removal": of}}),
            json!({"spent": {"time": time, "at": at}}),
            json!({"undo": null}),
        ];
        let events = Version::from_iter([dot(9, n)]);
        let delta = json!({"events": events, "change": {"facts": [[dot(9, n), facts[dice.below(7)]]]}});
        Delta::<S>::decode(&serde_json::from_value::<Delta<S>>(delta).unwrap().encode()).unwrap()
    });
    let (mut victim, mut deltas) = (User::<S>::new(1), Vec::new());
    for (now, delta) in (0..).zip(forged.collect::<Vec<_>>()) {
        victim.replica.apply(delta.clone());
        let mut model = victim.replica.outline();
        let written =
            victim.undo.edit_at(&mut victim.replica, now, |edit| S::write(edit, &mut dice, &mut model));
        deltas.extend([delta, written.delta]);
        if dice.below(3) == 0 {
            deltas.extend(victim.undo.undo(&mut victim.replica).map(|undone| undone.delta));
        }
        victim.check_mirror();
    }
    let (mut state, mut other) = (victim.replica.state().clone(), Causal::<S>::new());
    deltas.into_iter().rev().for_each(|delta| _ = other.apply(delta));
    assert_eq!((&other, other.outline()), (&state, state.outline()), "seed {seed}");
    for _ in 0..2 {
        let by_serde: Causal<S> = serde_json::from_value(json!(state)).unwrap();
        for loaded in [Causal::<S>::decode(&state.encode()).unwrap(), by_serde] {
            assert_eq!((&loaded, loaded.outline()), (&state, state.outline()), "seed {seed}");
        }
        state.settle(other.version());
    }
}

#[test]
fn forged_facts_read_the_same_everywhere() {
    seeds().for_each(forge::<Rows>);
    seeds().for_each(forge::<Tree>);
}

/// Returns a delta of a forger with one event for each fact.
fn delta_of<S: Subject<Change: serde::de::DeserializeOwned>>(
    facts: impl Iterator<Item = serde_json::Value>,
) -> Delta<S> {
    let facts: Vec<_> = (1..).map(|n| Dot::new(ReplicaId::from_u128(9), n).unwrap()).zip(facts).collect();
    let events: Version = facts.iter().map(|(dot, _)| *dot).collect();
    serde_json::from_value(json!({"events": events, "change": {"facts": facts}})).unwrap()
}

#[test]
fn a_chain_of_shown_and_removed_nodes_takes_linear_memory() {
    let mut tree = replica::<Tree>(1);
    let nodes: Vec<_> = tree.edit_at(0, |tree| (0..2_000).map(|_| tree.push(None)).collect()).value;
    tree.edit_at(1, |tree| nodes.iter().skip(1).step_by(2).for_each(|node| _ = tree.remove(node)));
    let moves = nodes.windows(2).rev();
    let delta = delta_of(
        moves.map(|pair| json!({"move": {"of": pair[1], "time": {"round": 0, "ticks": (5, 0)}, "at": {"below": pair[0]}}})),
    );
    let memory = allocation_counter::measure(|| _ = tree.apply(delta));
    assert_eq!(tree.len(), 2_000);
    assert!(memory.bytes_total < 2_000 * 5_000, "{memory:?}");
}

#[test]
fn an_item_with_many_lives_is_removed_in_one_pass() {
    let mut list = replica::<Rows>(1);
    list.edit_at(0, |list| list.push().set(1));
    let restore =
        json!({"restore": {"item": list.place(0), "time": {"round": 0, "ticks": (5, 0)}, "at": "top"}});
    list.apply(delta_of(std::iter::repeat_n(restore, 1_000)));
    let memory = allocation_counter::measure(|| _ = list.edit_at(9, |list| list.remove(0)));
    assert!(list.is_empty());
    assert!(memory.bytes_total < 1_000 * 5_000, "{memory:?}");
}

#[test]
fn lives_that_wait_count_as_work() {
    let mut list = replica::<Rows>(1);
    list.edit_at(0, |list| list.push().set(1));
    let missing = Dot::new(ReplicaId::from_u128(8), 1);
    let restore = json!({"restore": {"item": list.place(0), "time": {"round": 0, "ticks": (5, 0)}, "at": {"after": missing}}});
    let all = delta_of::<Rows>(std::iter::repeat_n(restore, 500));
    let mut state = list.into_state();
    all.events().dots().for_each(|dot| _ = state.apply(all.only(&Version::from_iter([dot]))));
    assert!(kernel::Root::work(&state) > 50_000);
}
