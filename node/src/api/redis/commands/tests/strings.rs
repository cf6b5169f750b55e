//! Strings that several nodes change in parts.

use super::Node;

/// Two nodes create a key. The first one receives both creations and writes, while the other one deletes its own.
/// Returns the string that remains, for both orders of the clocks.
fn after_deletion([spared, deleted]: [&str; 2], write: &str) -> [String; 2] {
    [(1, 2), (2, 1)].map(|(one, other)| {
        let [mut oslo, mut lima] = [Node::new(), Node::new()];
        let now = oslo.db.keys.now();
        oslo.db.keys.set_now(now + one);
        lima.db.keys.set_now(now + other);
        oslo.run(spared);
        lima.run(deleted);
        oslo.receive(&lima);
        oslo.run(write);
        lima.run("DEL k");
        oslo.receive(&lima);
        oslo.ask("GET k")
    })
}

#[test]
fn a_deletion_leaves_whole_a_creation_that_it_has_not_seen() {
    let a = "a".repeat(7_000);
    let append = [format!("APPEND k {a}"), format!("APPEND k {}", "b".repeat(9_000))];
    let set_range = [&a, &a[..5_000]].map(|bytes| format!("SETRANGE k 0 {bytes}"));
    let set_bit = ["SETBIT k 1 1", "SETBIT k 2 1"].map(String::from);
    for ([spared, deleted], write, expected) in [
        (&append, "SETRANGE k 1500 a", &*a),
        (&set_range, "SETRANGE k 1500 a", &a),
        (&set_bit, "SETBIT k 2 0", "@"),
    ] {
        for read in after_deletion([spared, deleted], write) {
            assert!(read == expected, "{spared:.15}, {write}: {} bytes", read.len());
        }
    }
}

#[test]
fn a_deletion_of_one_creation_does_not_tear_a_write_over_several_pages() {
    let (a, b, x) = ("a".repeat(5_000), "b".repeat(5_000), "x".repeat(2_100));
    for [spared, deleted, write] in [
        ["SETBIT k 1 1".into(), "SETBIT k 2 1".into(), format!("APPEND k {x}")],
        [format!("SETRANGE k 0 {a}"), format!("SETRANGE k 0 {b}"), format!("APPEND k {x}")],
        ["SETRANGE k 5000 a".into(), format!("SETRANGE k 0 {b}"), format!("SETRANGE k 3000 {x}")],
    ] {
        for read in after_deletion([&spared, &deleted], &write) {
            assert!(read.contains(&x), "{spared:.15}, {write:.15}");
        }
    }
}

#[test]
fn a_wide_write_to_a_short_bitmap_spares_the_bits_of_other_pages() {
    for write in ["BITFIELD k SET u8 8 1", "SETRANGE k 1 @", "APPEND k @"] {
        let [mut oslo, mut lima] = [Node::new(), Node::new()];
        oslo.run("SETBIT k 0 1");
        lima.receive(&oslo);
        oslo.run(write);
        lima.run("SETBIT k 16000 1; SETBIT k 800000 1");
        oslo.receive(&lima);
        assert_eq!(oslo.ask("BITCOUNT k"), "4", "{write}");
    }
}

#[test]
fn a_change_of_a_string_spares_a_concurrent_collection() {
    for write in ["APPEND k 0", "SETRANGE k 0 2", "INCRBYFLOAT k 0"] {
        let [mut oslo, mut lima] = [Node::new(), Node::new()];
        oslo.run("SET k 1.50");
        lima.run("SADD k x");
        oslo.receive(&lima);
        oslo.run(write);
        assert_eq!(oslo.ask("SMEMBERS k"), "x", "{write}");
    }
}

#[test]
fn a_joining_node_spares_the_bits_that_a_node_has_set_alone() {
    let [mut oslo, mut lima] = [Node::new(), Node::new()];
    oslo.db.keys.set_alone(true);
    oslo.run("SETBIT k 0 1; SETBIT k 9 1");
    lima.db.keys.set_now(oslo.db.keys.now() + 1_000);
    lima.run("SETBIT k 1 1");
    oslo.receive(&lima);
    assert_eq!(oslo.ask("BITCOUNT k"), "3");
}
