//! Streams on several nodes. `docs/redis.md` has the same table.

use std::collections::BTreeSet;

use super::{Node, two_of};
use crate::cluster::Settings;

const GROUP: &str = "XGROUP CREATE s g 0 MKSTREAM";
const UNREAD: &str = "XGROUP CREATE s g 0 MKSTREAM; XADD s 1 f a";
const PENDING: &str = "XGROUP CREATE s g 0 MKSTREAM; XADD s 1 f a; XREADGROUP GROUP g x STREAMS s >";
const READ_X: &str = "XREADGROUP GROUP g x STREAMS s >";
const READ_Y: &str = "XREADGROUP GROUP g y STREAMS s >";
/// One node reads an entry, while an earlier one is on its way.
const LATE: [&str; 2] = ["XADD s 3 f a; XREADGROUP GROUP g x STREAMS s >", "XADD s 2 f b"];

/// The state before, the concurrent commands, and commands that both nodes answer alike afterwards.
const ROWS: &[(&str, [&str; 2], &str, &str)] = &[
    ("PING", ["XADD s 2 f a", "XADD s 1 f b"], "XRANGE s - +", "1-0 f b 2-0 f a"),
    ("PING", ["XADD s 2 f a", "XADD s 1 f b"], "XREVRANGE s + -", "2-0 f a 1-0 f b"),
    ("PING", ["XADD s 1-1 f a", "XADD s 1-1 f b"], "XLEN s", "2"),
    ("PING", ["XADD s 1-1 f a", "XADD s 1-1 f b"], "XDEL s 1-1", "2"),
    ("PING", ["XADD s 1 f a", "RPUSH s a"], "TYPE s", "list"),
    (UNREAD, ["DEL s", "XADD s 2 f b"], "XRANGE s - +", "2-0 f b"),
    (UNREAD, ["XTRIM s MAXLEN 0", "XADD s 2 f b"], "XRANGE s - +", "2-0 f b"),
    (UNREAD, ["XADD s MAXLEN 1 2 f b", "XADD s MAXLEN 1 3 f c"], "XRANGE s - +", "2-0 f b 3-0 f c"),
    (UNREAD, ["XDEL s 1", "XTRIM s MAXLEN 0"], "TYPE s", "stream"),
    (UNREAD, ["DEL s", "XTRIM s MAXLEN 0"], "EXISTS s", "0"),
    (UNREAD, ["DEL s", "XDEL s 1"], "XADD s 1 f b", "1-0"),
    (UNREAD, ["DEL s", "XADD s 2 f b"], "XDEL s 2; XADD s 2-* f c", "2-1"),
    (UNREAD, ["DEL s", "XADD s 2 f b; XDEL s 2"], "XADD s 2-* f c", "2-1"),
    ("XADD s 5 f a", ["DEL s; XADD s 1 f b", "XTRIM s MAXLEN 0"], "XADD s 2 f c", "2-0"),
    (GROUP, LATE, "XREAD STREAMS s 3", "*-1"),
    (GROUP, LATE, READ_X, "s 2-0 f b"),
    (
        GROUP,
        LATE,
        "XINFO GROUPS s",
        "name g consumers 1 pending 1 last-delivered-id 3-0 entries-read 1 lag 1",
    ),
    (GROUP, LATE, "RENAME s t; XREADGROUP GROUP g x STREAMS t >", "t 2-0 f b"),
    (GROUP, LATE, "DUMP s; RESTORE t 0 $; XREADGROUP GROUP g x STREAMS t >", "t 2-0 f b 3-0 f a"),
    (UNREAD, [READ_X, "PING"], READ_Y, "*-1"),
    (UNREAD, [READ_X, READ_Y], "XPENDING s g", "2 1-0 1-0 x 1 y 1"),
    (UNREAD, [READ_X, READ_Y], "XACK s g 1; XPENDING s g", "0 *-1"),
    (UNREAD, [READ_X, READ_Y], "XAUTOCLAIM s g z 0 -; XPENDING s g", "1 1-0 1-0 z 1"),
    (UNREAD, [READ_X, READ_Y], "DUMP s; RESTORE t 0 $; XPENDING t g", "1 1-0 1-0 y 1"),
    (UNREAD, [READ_X, "XACK s g 1"], "XPENDING s g", "1 1-0 1-0 x 1"),
    (PENDING, ["XCLAIM s g y 0 1", "XACK s g 1"], "XPENDING s g", "1 1-0 1-0 y 1"),
    (PENDING, ["XCLAIM s g y 0 1", "XCLAIM s g z 0 1"], "XPENDING s g", "2 1-0 1-0 y 1 z 1"),
    ("XADD s 1 f a", ["XGROUP CREATE s g 0", "XGROUP CREATE s g 1"], READ_X, "s 1-0 f a"),
    ("XADD s 1 f a", ["XGROUP CREATE s g 1", "XGROUP CREATE s g 0"], READ_X, "s 1-0 f a"),
    (
        "XADD s 1 f a",
        ["XGROUP CREATE s g 1; XADD s 2 f b; XREADGROUP GROUP g x STREAMS s >", "XGROUP CREATE s g 0"],
        READ_Y,
        "*-1",
    ),
    (UNREAD, ["XGROUP SETID s g 0", READ_X], READ_Y, "*-1"),
    (UNREAD, ["XGROUP DESTROY s g", READ_X], "XINFO GROUPS s", ""),
    (
        UNREAD,
        ["XGROUP DESTROY s g", READ_X],
        "XGROUP CREATE s g 0; XREADGROUP GROUP g y STREAMS s >",
        "s 1-0 f a",
    ),
    (UNREAD, ["XGROUP DESTROY s g; XGROUP CREATE s g 1", READ_X], "XPENDING s g", "1 1-0 1-0 x 1"),
    (UNREAD, ["DEL s; XGROUP CREATE s g 0 MKSTREAM", READ_X], "XPENDING s g", "1 1-0 1-0 x 1"),
    (UNREAD, ["XGROUP DESTROY s g", "XGROUP SETID s g 0"], "XINFO GROUPS s", ""),
    (
        "XGROUP CREATE s g 0 MKSTREAM; XADD s 5 f a",
        ["DEL s; XGROUP CREATE s g 0 MKSTREAM; XADD s 1 f b", READ_X],
        READ_Y,
        "s 1-0 f b",
    ),
    (UNREAD, ["DEL s", READ_X], "EXISTS s", "0"),
    (UNREAD, ["DEL s", "XGROUP CREATE s h 0"], "EXISTS s", "0"),
    (UNREAD, ["DEL s", "XGROUP CREATE s h 0"], "XADD s 1 f b; XINFO GROUPS s", ""),
];

/// Returns a node that knows of another one.
fn member() -> Node {
    Node::with(Settings { seeds: vec!["other:5000".into()], ..Settings::default() })
}

#[test]
fn concurrent_commands_end_as_documented() {
    for merge in [Node::receive, Node::join] {
        for (before, commands, afterwards, answer) in ROWS {
            let [mut one, mut other] = [Node::new(), Node::new()];
            one.run(before);
            other.join(&one);
            one.run(commands[0]);
            other.run(commands[1]);
            merge(&mut one, &other);
            merge(&mut other, &one);
            for mut node in [one, other] {
                node.db.keys.assert_invariants();
                if let Ok(Some(stream)) = node.db.keys.stream(b"s") {
                    let live = stream.groups.iter().filter(|(_, group)| !group.creations.is_empty());
                    assert!(live.map(|(name, _)| name).eq(stream.group_names.iter()));
                }
                assert_eq!(node.ask(afterwards), *answer, "{commands:?}, then {afterwards}");
            }
        }
    }
}

#[test]
fn a_group_keeps_its_position_when_one_of_its_creations_is_removed() {
    let writes = [READ_X, "XGROUP SETID s g 1"].into_iter();
    // The ids of the creations are random.
    for write in writes.cycle().take(20) {
        let [mut one, mut other] = [Node::new(), Node::new()];
        one.run("XADD s 1 f a");
        other.receive(&one);
        one.run(GROUP);
        other.run(GROUP);
        one.receive(&other);
        one.run(write);
        other.run("XGROUP DESTROY s g");
        one.receive(&other);
        assert_eq!(one.ask(READ_Y), "*-1", "{write}");
    }
}

#[test]
fn a_claim_and_a_history_have_all_entries_with_an_id() {
    let [mut one, mut other] = [Node::new(), Node::new()];
    one.run(UNREAD);
    other.run("XADD s 1 f b; XADD s 2 f c");
    one.receive(&other);
    one.run(READ_X);
    for command in
        ["XREADGROUP GROUP g x COUNT 1 STREAMS s 0", "XCLAIM s g y 0 1", "XAUTOCLAIM s g z 0 - COUNT 1"]
    {
        let answer = one.ask(command);
        assert_eq!(["f a", "f b", "f c"].map(|job| answer.contains(job)), [true, true, false], "{answer}");
    }
    assert_eq!(one.ask("XCLAIM s g y 0 1 JUSTID"), "1-0");
}

#[test]
fn blocked_readers_are_visited_at_once_only_for_new_entries_and_the_end_of_their_stream() {
    let [mut one, mut other] = [Node::new(), Node::new()];
    one.db.keys.set_has_waiters(true);
    for (commands, signals) in [
        (UNREAD, [true, false]),
        (READ_X, [false, true]),
        ("XGROUP SETID s g 0", [false, true]),
        ("XADD s 9 f b; XACK s g 1", [true, false]),
        ("DEL s", [true, false]),
    ] {
        other.run(commands);
        one.receive(&other);
        let at_once = one.db.keys.take_ready();
        one.db.keys.signal_postponed();
        let seen = [at_once, one.db.keys.take_ready()].map(|keys| !keys.unwrap().is_empty());
        assert_eq!(seen, signals, "{commands}");
    }
    one.run("SET k v");
    one.run("SELECT 1; FLUSHDB");
    assert_eq!(one.db.keys.take_ready(), Some(Vec::new()), "a flush concerns only its keys");
}

#[test]
fn what_is_left_of_a_deleted_stream_waits_for_a_purge() {
    let [mut one, mut other] = [Node::new(), Node::new()];
    one.run(UNREAD);
    other.join(&one);
    one.run("DEL s");
    other.run(READ_X);
    one.receive(&other);
    assert_eq!(
        (one.db.keys.stored(), one.ask("DBSIZE"), one.db.keys.has_invisible(0)),
        (1, "0".into(), true)
    );
}

#[test]
fn generated_ids_differ_and_a_group_delivers_each_of_them() {
    let (mut nodes, mut random) = ([(); 3].map(|()| member()), fastrand::Rng::with_seed(1));
    let (mut added, mut delivered) = (BTreeSet::new(), BTreeSet::new());
    let mut read = |node: &mut Node, command: &str| {
        delivered
            .extend(node.ask(command).split(' ').filter(|word| word.starts_with("1000-")).map(String::from));
    };
    for node in &mut nodes {
        node.db.keys.set_now(1_000);
        node.run(GROUP);
    }
    for _ in 0..300 {
        let [node, other] = two_of(&mut nodes, &mut random);
        match random.u8(..6) {
            0 | 1 => assert!(added.insert(node.ask("XADD s * f v"))),
            2 | 3 => read(node, "XREADGROUP GROUP g x COUNT 2 STREAMS s >"),
            4 => _ = node.run("XAUTOCLAIM s g y 0 - COUNT 3"),
            _ => node.join(other),
        }
    }
    let [first, second, third] = &mut nodes;
    first.join(second);
    first.join(third);
    read(first, READ_X);
    second.join(first);
    assert_eq!(delivered, added);
    assert_eq!(first.ask("XINFO STREAM s FULL COUNT 0"), second.ask("XINFO STREAM s FULL COUNT 0"));
}

#[test]
fn removals_on_any_node_keep_the_last_id_and_the_number_of_added_entries() {
    for seed in 0..20 {
        let (mut nodes, mut random) = ([(); 3].map(|()| member()), fastrand::Rng::with_seed(seed));
        let mut added = 0;
        for _ in 0..100 {
            let [node, other] = two_of(&mut nodes, &mut random);
            match random.u8(..7) {
                0..3 => {
                    added += 1;
                    node.run(&format!("XADD s {added} f v"));
                }
                3 => _ = node.run(&format!("XTRIM s MAXLEN {}", random.u8(..4))),
                4 => _ = node.run(&format!("XDEL s {} {added}", random.u64(..=added))),
                _ => node.join(other),
            }
        }
        let [first, others @ ..] = &mut nodes;
        others.iter().for_each(|other| first.join(other));
        for (command, key) in [("PING", b"s"), ("COPY s t", b"t"), ("DUMP s; RESTORE u 0 $", b"u")] {
            first.run(command);
            let summary = first.db.keys.stream(key).unwrap().unwrap().summary();
            assert_eq!((summary.last.ms, summary.added), (added, added), "seed {seed}, {command}");
        }
        first.run("XSETID s 1000 ENTRIESADDED 500; XADD s 1001 f v; XTRIM s MAXLEN 0");
        let summary = first.db.keys.stream(b"s").unwrap().unwrap().summary();
        assert_eq!((summary.last.ms, summary.added), (1_001, 501), "seed {seed}");
    }
}

#[test]
fn clients_see_the_times_of_deliveries_by_the_system_clock() {
    let mut node = Node::new();
    node.db.keys.set_now(1_000);
    node.db.keys.set_lag(70_000);
    assert_eq!(node.ask(&format!("{PENDING}; XINFO STREAM s FULL")).matches("71000").count(), 3);
    let dump = node.run("DUMP s");
    node.db.keys.set_now(2_000);
    node.db.keys.set_lag(69_500);
    node.call(&[b"RESTORE", b"t", b"0", super::text_in(&dump)]);
    assert_eq!(node.ask("XINFO CONSUMERS t g"), "name x pending 1 idle 500");
}

#[test]
fn a_damaged_dump_never_panics() {
    let mut node = Node::new();
    let dump = node.run(&format!("{PENDING}; XADD s 2 f b g c; DUMP s"));
    let dump = super::text_in(&dump);
    let sizes = (0..dump.len() - 10).flat_map(|at| [0, 1, 0x7f, 0x81, 0xff].map(|byte| (at, byte))).map(
        |(at, byte)| {
            // A checksum of 0 is not checked.
            let mut damaged = [&dump[..dump.len() - 8], &[0; 8]].concat();
            damaged[at] = byte;
            crate::api::redis::commands::dump::restored_size(&damaged)
        },
    );
    let are_refused: BTreeSet<bool> = sizes.map(|size| size == 0).collect();
    assert_eq!(are_refused.len(), 2, "some changes leave a valid stream, and others do not");
}
