//! The effects of commands on packing and eviction.

use super::{Node, repeated};
use crate::config::Policy;

#[test]
fn a_request_for_many_keys_does_not_unpack_all_at_once() {
    const KEYS: usize = 200;

    let mut node = Node::new();
    node.db.keys.set_memory_short_at(Some(0));
    for n in 0..KEYS {
        node.run(&repeated(&format!("HSET h{n}"), "f# #", 16));
        node.run(&format!("EXPIRE h{n} 1000; RPUSH ids {n}"));
    }
    let script = "EVAL_RO table.foreach(ARGV,function(_,key)redis.call('hget',key,'f1')end) 0";
    node.run(script);
    for commands in [
        repeated(script, "h#", KEYS),
        repeated("MULTI;", "HGET h# f1;", KEYS) + " EXEC",
        repeated("WATCH", "h#", KEYS) + "; MULTI; EXEC",
        repeated("EXISTS", "h#", KEYS),
        repeated("MGET", "h#", KEYS),
        "SORT ids BY h*->f1 GET h*->f2".into(),
        "SCAN 0 COUNT 1000 TYPE hash".into(),
    ] {
        assert_eq!(node.db.keys.replica(0).iter().filter(|(_, entry)| entry.is_packed()).count(), KEYS);
        // An unpacked hash takes 1,300 bytes.
        let peak = allocation_counter::measure(|| _ = node.run(&commands)).bytes_max;
        assert!(peak < 600 * KEYS as u64, "{commands:.40}: {peak}");
    }
}

#[test]
fn a_failing_increment_does_not_copy_a_large_string() {
    let (mut node, script) = (Node::new(), "EVAL return(redis.pcall('incr','k').err) 0");
    assert!(node.ask(&format!("SETRANGE k 1000000 a; {script}")).starts_with("ERR value is not"));
    assert!(allocation_counter::measure(|| _ = node.run(script)).bytes_total < 100_000);
}

#[test]
fn each_command_is_one_use_unless_it_only_inspects_its_key() {
    for (commands, uses) in [
        ("GET a; GET a; GET a", 3),
        ("WATCH b a; MULTI; GET a; INCR a; EXEC", 2),
        ("MGET a b", 1),
        ("TOUCH a b", 1),
        ("EXISTS a b; TYPE a; TTL a; PTTL a; EXPIRETIME a; PEXPIRETIME a", 0),
        ("OBJECT ENCODING a; MEMORY USAGE a; SCAN 0 TYPE string", 0),
    ] {
        let mut node = Node::new();
        node.run("MSET a 1 b 2");
        node.db.keys.set_policy(Policy::AllkeysLfu);
        assert_eq!(node.ask(&format!("{commands}; OBJECT FREQ a")), uses.to_string(), "{commands}");
    }
}
