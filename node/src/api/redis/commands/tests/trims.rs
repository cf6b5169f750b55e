//! Large trims, against the same commands in one step.

use super::{Node, repeated};
use crate::keyspace::lazy_free::MAX_REMOVED_MEMBERS;

const LEN: usize = 10_000;
const LIST: &str = "LRANGE k 0 -1";
const SCORES: &str = "ZRANGE k 0 -1 WITHSCORES";
const ENTRIES: &str = "XRANGE k - +";

/// Returns a node with a value that answers the read. The ids of the stream come from two writers, and some from both.
fn filled(read: &str) -> Node {
    let (mut node, mut other) = (Node::new(), Node::new());
    match read {
        LIST => _ = node.run(&repeated("RPUSH k", "#", LEN)),
        SCORES => _ = node.run(&repeated("ZADD k", "# m#", LEN)),
        _ => {
            for n in 1..=LEN / 2 {
                node.run(&format!("XADD k {}-1 f x", 2 * n));
                other.run(&format!("XADD k {}-1 f y", 3 * n));
            }
            node.receive(&other);
            node.run("XGROUP CREATE k g 0; XREADGROUP GROUP g few COUNT 5 STREAMS k >");
            node.run("XREADGROUP GROUP g many STREAMS k >");
        }
    }
    node
}

fn copy_of(node: &Node) -> Node {
    let mut copy = Node::new();
    copy.join(node);
    copy
}

impl Node {
    /// Runs a command that leaves a trim.
    fn begin(&mut self, command: &str) -> String {
        self.db.keys.allow_parts();
        let answer = self.ask(command);
        assert_eq!(self.db.keys.take_unfinished().len(), 1, "{command}");
        answer
    }

    /// Removes the remaining parts, none of which may be large.
    fn finish(&mut self) {
        let len = |node: &Node| node.db.keys.get(b"k").map_or(0, |entry| entry.view().len());
        while self.db.keys.is_removing() {
            assert!(self.db.keys.must_await_removal(Some(b"k"), false));
            let before = len(self);
            self.db.keys.remove_any(1, u64::MAX);
            assert!(before - len(self) <= MAX_REMOVED_MEMBERS / 4 + 10);
        }
        self.db.keys.assert_invariants();
    }
}

#[test]
fn a_trim_in_parts_has_the_answer_the_result_and_the_notifications_of_one_step() {
    let fulls = [LIST, SCORES, ENTRIES].map(filled);
    for (full, read, command, events) in [
        (0, LIST, "LTRIM k 0 9", "ltrim"),
        (0, LIST, "LTRIM k 4500 -4500", "ltrim"),
        (0, LIST, "LTRIM k 4001 -1", "ltrim"),
        (0, LIST, "LTRIM k 1 0", "ltrim del"),
        (1, SCORES, "ZREMRANGEBYSCORE k (5 9000", "zremrangebyscore"),
        (1, SCORES, "ZREMRANGEBYRANK k 0 -1", "zremrangebyrank del"),
        (2, ENTRIES, "XTRIM k MAXLEN 5996", "xtrim"),
        (2, ENTRIES, "XTRIM k MAXLEN 5995", "xtrim"),
        (2, ENTRIES, "XTRIM k MINID 9000", "xtrim"),
        (2, ENTRIES, "XADD k MAXLEN 0 99999 f z", "xtrim"),
        (2, "XINFO GROUPS k", "XGROUP DESTROY k g", "xgroup-destroy"),
        (2, "XINFO GROUPS k", "XGROUP DELCONSUMER k g many", "xgroup-delconsumer"),
    ] {
        let [mut node, mut control] = [&fulls[full]; 2].map(copy_of);
        node.db.keys.set_notified_classes(b"glzt".into());
        assert_eq!(node.begin(command), control.ask(command));
        node.finish();
        let notified: Vec<_> = node.db.keys.take_notifications().into_iter().map(|it| it.event).collect();
        assert_eq!(notified.join(" "), events);
        assert!(node.ask(read) == control.ask(read), "{command}");
        if read == ENTRIES {
            assert_eq!(node.ask("XINFO STREAM k"), control.ask("XINFO STREAM k"), "{command}");
        }
    }
}

#[test]
fn few_members_with_long_names_or_many_increments_are_trimmed_in_parts() {
    for (name_len, increments) in [(30_000, 1), (1, 1_000)] {
        let mut node = Node::new();
        for n in 0..100 {
            let increment = format!("ZINCRBY k 1 {n:0>name_len$}");
            (0..increments).for_each(|_| _ = node.run(&increment));
        }
        assert_eq!(node.begin("ZREMRANGEBYRANK k 0 -2"), "99");
        node.db.keys.remove_any(1, u64::MAX);
        assert!(node.db.keys.get(b"k").is_some_and(|entry| (75..100).contains(&entry.view().len())));
        node.finish();
        assert_eq!(node.ask("ZCARD k"), "1");
    }
}

#[test]
fn a_trim_spares_what_another_node_writes_meanwhile() {
    for (read, trim, write, left) in [
        (LIST, "LTRIM k -1 -1", "LSET k 9000 new; LPOP k 5", "new 9999"),
        (LIST, "LTRIM k -1 -1", "DEL k; RPUSH k a b c", "a b c"),
        (
            SCORES,
            "ZREMRANGEBYRANK k 0 -2",
            "ZADD k 9000 new; ZINCRBY k 1 m9000",
            "new 9000 m9000 9001 m9999 9999",
        ),
        (SCORES, "ZREMRANGEBYRANK k 0 -1", "ZINCRBY k 1000 m9000", "m9000 10000"),
        (ENTRIES, "XTRIM k MAXLEN 0", "DEL k; XADD k 9000 f new", "9000-0 f new"),
    ] {
        let mut here = filled(read);
        let mut there = copy_of(&here);
        here.begin(trim);
        here.db.keys.remove_any(1, u64::MAX);
        there.run(write);
        here.receive(&there);
        here.finish();
        there.receive(&here);
        assert_eq!([here.ask(read), there.ask(read)], [left; 2], "{trim}, {write}");
    }
}

#[test]
fn a_trim_goes_on_while_its_key_seems_expired() {
    let mut here = filled(LIST);
    here.run("EXPIRE k 100");
    let mut there = copy_of(&here);
    there.run("PERSIST k");
    here.begin("LTRIM k 0 0");
    here.db.keys.set_now(here.db.keys.now() + 200_000);
    here.finish();
    here.receive(&there);
    assert_eq!(here.ask(LIST), "0");
}

#[test]
fn a_write_that_cannot_wait_finds_the_trim_complete() {
    let mut node = filled(LIST);
    node.begin("LTRIM k 0 0");
    assert_eq!([node.ask("RPUSH k new"), node.ask(LIST)], ["2", "0 new"]);
    let mut node = filled(LIST);
    node.begin("LTRIM k 0 0");
    let script = "redis.call('incr','n')return(redis.call('copy','k','c'))";
    assert_eq!([node.ask(&format!("EVAL {script} 0")), node.ask("LLEN c")], ["1", "1"]);
}

#[test]
fn a_script_is_not_left_half_done_by_the_removal_of_another_client() {
    let mut node = filled(LIST);
    node.begin("SET k x");
    let script = "redis.call('decr','from')redis.call('keys','*')return(redis.call('incr','to'))";
    assert_eq!([node.ask(&format!("EVAL {script} 0")), node.ask("MGET from to k")], ["1", "-1 1 x"]);
}
