//! Forged sequences that once made honest replicas read differently, or took quadratic time.

use rejoin::*;
use serde_json::{Value as Json, json};

fn id(n: u128) -> ReplicaId {
    ReplicaId::from_u128(n)
}

fn dot(n: u128, counter: u64) -> Dot {
    Dot::new(id(n), counter).unwrap()
}

fn run(first: Dot, len: u64, parent: Option<Dot>, values: Option<&str>) -> Json {
    json!({ "first": first, "len": len, "parent": parent, "is_left": false, "values": values })
}

fn delta(events: u64, runs: &[Json], deletions: &[Json]) -> Delta<Text> {
    let change = json!({ "runs": runs, "deletions": deletions });
    serde_json::from_value(json!({ "events": [[id(9), [[1, events]]]], "change": change })).unwrap()
}

fn accept(twins: &mut [Replica<Text>; 2], input: &impl Codec) {
    assert_eq!(laws::accept(twins, &input.encode(), |text| text.to_string()), Ok(true));
}

fn twins() -> [Replica<Text>; 2] {
    [1, 2].map(|n| Replica::with_id(id(n)))
}

#[test]
fn an_element_may_hang_on_an_event_of_the_future() {
    let mut twins = twins();
    let typed = twins[0].edit_at(0, |text| text.push("ab")).delta;
    accept(&mut twins, &typed);
    accept(&mut twins, &delta(4, &[run(dot(9, 1), 4, Some(dot(1, 3)), Some("EVIL"))], &[]));
    let typed = twins[0].edit_at(0, |text| text.push("c")).delta;
    accept(&mut twins, &typed);
    assert_eq!(twins[1], "abcEVIL");
}

#[test]
fn a_tree_may_be_deeper_than_32_bits() {
    let (mut twins, most) = (twins(), u64::from(u32::MAX));
    let runs = [run(dot(9, 1), most, None, None), run(dot(9, most + 1), 1, Some(dot(9, most)), Some("."))];
    let state = json!({ "version": [[id(9), [[1, most + 1]]]], "ahead": [], "facts": { "runs": runs, "deletions": [] } });
    accept(&mut twins, &serde_json::from_value::<Causal<Text>>(state).unwrap());
    let [a, b] =
        [(0, "aaa"), (1, "bbb")].map(|(side, word)| twins[side].edit_at(0, |text| text.push(word)).delta);
    twins[0].apply(b);
    accept(&mut twins, &a);
    assert_eq!(twins[0], ".bbbaaa");
}

/// With a walk over all spans for each deletion, this takes minutes.
#[test]
fn many_deletions_may_name_all_elements() {
    let (mut text, n) = (Causal::<Text>::default(), 20_000);
    // The last element stays, so that the tombstones are not packed.
    let runs: Vec<_> = (1..=n).map(|counter| run(dot(9, counter), 1, None, Some("x"))).collect();
    let deletions: Vec<_> =
        (1..=n).map(|at| json!({ "dot": dot(9, n + at), "victims": [[dot(9, 1), n - 1]] })).collect();
    text.apply(delta(2 * n, &runs, &deletions));
    assert_eq!(*text, "x");
}

#[test]
fn the_law_notices_replicas_that_read_differently() {
    let mut twins = twins();
    twins[0].edit_at(0, |text| text.push("only here"));
    let failure = laws::accept(&mut twins, &[], |text| text.to_string()).unwrap_err();
    assert_eq!(failure.law, laws::Law::AcceptedInput);
}
