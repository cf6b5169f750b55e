//! The work of each command at two sizes, against the complexity that Redis documents. Work is counted,
//! since times vary from run to run.

use std::collections::BTreeSet;

use rejoin::Codec;

use super::{Node, repeated};
use crate::api::redis::commands::COMMANDS;

/// The smaller size: the number of keys, of the members of each collection, and of the increments of each
/// number. The other size is 16 times as large.
const N: usize = 80;

/// The keys that grow, each with a write. `#` stands for a new number.
const WRITES: &[(&str, &str)] = &[
    ("list", "RPUSH list #"),
    ("capped", "LPUSH capped #"),
    ("set", "SADD set m#"),
    // `SPOP` may have taken the common members at one size, and not at the other.
    ("few", "SADD set m1 m2"),
    ("hash", "HSET hash m# #"),
    ("sorted", "ZADD sorted # m#"),
    ("names", "ZADD names 0 m#"),
    ("whole", "INCR whole"),
    ("real", "INCRBYFLOAT real 0.1"),
    ("huge", "INCRBYFLOAT huge 1e30"),
    ("fields", "HINCRBY fields whole 1; HINCRBYFLOAT fields real 0.1"),
    ("scores", "ZINCRBY scores 1 whole; ZINCRBY scores 0.1 real"),
    ("stream", "XADD stream #-1 f v; XREADGROUP GROUP g c COUNT 1 STREAMS stream >"),
    ("events", "XADD events * f #"),
    ("grouped", "XGROUP CREATE grouped g# 0 MKSTREAM"),
    ("text", "SETBIT text # 1"),
    ("places", "GEOADD places 10.#1 50 m#"),
    // At both sizes, the registers are in all 32 blocks.
    ("seen", "PFADD seen a# b# c# d#"),
];

/// The commands that take constant or logarithmic time in Redis, with these arguments. `n` stands for the
/// size, and `half` for half of it.
const FLAT: &str = "\
    ZRANK sorted m5|ZREVRANK sorted m5|ZRANGE sorted half half|ZREVRANGE sorted 0 9 WITHSCORES|\
    EXPIRE sorted 1000; ZREVRANGE sorted 0 9|PERSIST sorted; ZCOUNT sorted 0 half|ZCARD sorted|\
    ZRANGEBYSCORE sorted half inf LIMIT 0 5|ZREVRANGEBYSCORE sorted half 0 LIMIT 0 5|ZSCORE scores real|\
    ZRANGEBYLEX names [m5 + LIMIT 0 5|ZREVRANGEBYLEX names [m5 - LIMIT 0 5|ZLEXCOUNT names - [m5|\
    ZMSCORE sorted m1 m2|ZADD sorted 7 m9|ZINCRBY sorted 1 m9|ZINCRBY scores 0.5 real|ZINCRBY scores 1 whole|\
    ZREM sorted m#|ZRANDMEMBER sorted|ZRANDMEMBER sorted 5|ZRANGESTORE new sorted 20 22|ZSCAN sorted 0|\
    ZREMRANGEBYRANK sorted half half|ZREMRANGEBYSCORE sorted # #|ZREMRANGEBYLEX names [m# [m#|\
    ZPOPMIN sorted|ZPOPMAX sorted|BZPOPMIN sorted 0|BZPOPMAX sorted 0|ZMPOP 1 sorted MIN|BZMPOP 0 1 sorted MAX|\
    ZINTER 2 sorted few|ZINTERCARD 2 sorted few|ZINTERSTORE new 2 set few|ZDIFF 2 few sorted|\
    GEOADD places 0 0 here 0 0.001 near|GEOPOS places m1|GEOHASH places m1|GEODIST places m1 m2|\
    GEOSEARCH places FROMMEMBER here BYBOX 1 1 km|GEOSEARCHSTORE new places FROMLONLAT 0 0 BYRADIUS 1 km|\
    GEORADIUS places 0 0 1 km STORE new|GEORADIUS_RO places 10 50 500 km COUNT 3 ANY|\
    GEORADIUSBYMEMBER places here 1 km|GEORADIUSBYMEMBER_RO places here 1 km WITHDIST|\
    PFADD seen x#|PFCOUNT seen|PFCOUNT seen absent|\
    XADD events * f v|XADD events MAXLEN n * f v|XADD events MAXLEN ~ n * f v|XTRIM events MINID 1|\
    XLEN stream|XRANGE stream half + COUNT 5|XREVRANGE stream half - COUNT 5|XREAD COUNT 5 STREAMS stream half|\
    XREADGROUP GROUP g d COUNT 2 STREAMS stream >|XREADGROUP GROUP g c COUNT 2 STREAMS stream half|\
    XREADGROUP GROUP g other STREAMS stream 0|XACK stream g #-1|XCLAIM stream g d 0 #-1|XDEL stream #-1|\
    XAUTOCLAIM stream g d 0 half COUNT 2|XPENDING stream g|XPENDING stream g - + 5 d|XSETID stream #-1|\
    XGROUP CREATE stream h 0; XGROUP SETID stream h 5; XGROUP DESTROY stream h|XINFO STREAM stream FULL|\
    XINFO STREAM grouped|XADD grouped * f v|XREADGROUP GROUP g1 c COUNT 1 STREAMS grouped >|XGROUP DESTROY grouped g#|\
    XINFO GROUPS stream|XINFO CONSUMERS stream g|MEMORY USAGE stream|TYPE stream|\
    LLEN list|LINDEX list half|LINDEX list -1|LSET list half x|LRANGE list -10 -1|LRANGE list half half|\
    LTRIM capped 0 n|LTRIM capped -n -1|LPUSH list x|RPUSH list x|LPUSHX list x|RPUSHX list x|LPOP list|\
    RPOP list 2|BLPOP list 0|BRPOP list 0|LMPOP 1 list LEFT|BLMPOP 0 1 list RIGHT|RPOPLPUSH list list|\
    BRPOPLPUSH list list 0|LMOVE list list LEFT RIGHT|BLMOVE list list LEFT RIGHT 0|LPOS list # RANK -1|\
    SORT list BY nosort LIMIT half 5 GET key:*|SORT_RO sorted BY nosort DESC LIMIT 0 5|\
    SORT set BY nosort LIMIT half 5 STORE new|\
    LREM list -1 #|SADD set x|SREM set m#|SCARD set|SISMEMBER set m1|SMISMEMBER set m1 x|SRANDMEMBER set|\
    SRANDMEMBER set 5|SRANDMEMBER set -5|SPOP set|SPOP set 2|SMOVE set moved m#|SSCAN set 0|SINTER set few|\
    SINTERCARD 2 set few|SINTERSTORE new set few|SDIFF few set|HSET hash m1 x|HMSET hash m1 x|\
    HSETNX hash m1 x|HGET fields real|HMGET hash m1 m2|HLEN hash|HEXISTS hash m1|HSTRLEN hash m1|HDEL hash m#|\
    HINCRBY fields whole 1|HINCRBYFLOAT fields real 0.5|HRANDFIELD hash|HRANDFIELD hash 5 WITHVALUES|\
    HSCAN hash 0|INCR whole|DECR whole|INCRBY whole 2|DECRBY whole 2|INCRBYFLOAT real 0.5|GET whole|GET real|\
    GET huge|INCRBYFLOAT huge 0.5|APPEND text more|SETRANGE text half more|SETBIT text half 1|GETBIT text half|STRLEN text|\
    GETRANGE text 5 20|SUBSTR text -20 -5|BITFIELD text INCRBY u8 half 1|BITFIELD_RO text GET u8 half|\
    BITCOUNT text 5 20|BITPOS text 1|SET text x NX|RENAMENX hash set|COPY hash set|SETNX text x|MSETNX text x|SET new x|SETEX new 100 x|\
    PSETEX new 100000 x|MSET new x|GETSET new x|MGET whole real|GETEX real EX 1000|SET new x; GETDEL new|\
    SET new x; DELIFEQ new x|EXISTS hash|TOUCH hash|TYPE hash|RANDOMKEY|DBSIZE|SCAN 0|INFO|LOLWUT|EXPIRE text 1000|\
    PEXPIRE set 1000000|EXPIREAT list 9999999999|PEXPIREAT hash 9999999999999|TTL set|PTTL set|\
    EXPIRETIME set|PEXPIRETIME set|OBJECT ENCODING text|OBJECT ENCODING set|OBJECT ENCODING hash|\
    OBJECT ENCODING sorted|MEMORY USAGE hash|MEMORY USAGE text|WATCH hash; MULTI; HSET hash m1 x; EXEC|\
    MULTI; ZRANGESTORE new sorted 0 2; SINTERSTORE new set few; EXEC|\
    MULTI; GEOSEARCHSTORE new places FROMLONLAT 0 0 BYRADIUS 1 km; EXEC|\
    WATCH text list whole real scores; MULTI; EXEC|REJOIN.BOUNDED INCRBY stock 1|\
    EVAL redis.call('hset',KEYS[1],'m1','x') 1 hash|EVAL_RO redis.call('llen','list') 0|\
    SCRIPT LOAD redis.call('incr',KEYS[1]); EVALSHA $ 1 whole|SCRIPT LOAD return; EVALSHA_RO $ 0";

/// The commands that take linear time, or `n log n`. Renaming is among them, unlike in Redis: see
/// `docs/redis.md`.
const LINEAR: &str = "\
    GET text|BITCOUNT text|BITOP NOT new text|LCS text absent LEN|LRANGE list 0 -1|LPOS list absent|\
    LINSERT list BEFORE # x|SORT list ALPHA|SORT_RO sorted ALPHA|SMEMBERS set|SUNION set few|\
    SUNIONSTORE new set few; UNLINK new|SDIFFSTORE new set few; DEL new|HGETALL hash|HKEYS hash|HVALS hash|\
    PFMERGE union seen|PFDEBUG ENCODING seen|GEORADIUS places 10 50 500 km ASC|\
    ZUNION 2 sorted set|ZUNIONSTORE new 2 sorted few|ZDIFFSTORE new 2 names few|KEYS *|\
    XRANGE stream - +|DUMP stream; RESTORE new 0 $ REPLACE; DEL new|COPY stream new; DEL new|\
    DUMP hash; RESTORE new 0 $ REPLACE|COPY list new REPLACE; RENAME new other; RENAMENX other new|\
    COPY set copy DB 1 REPLACE; MOVE copy 1; SWAPDB 1 2|FLUSHDB|FLUSHALL";

/// The visited entries and facts, the allocated bytes, and the bytes of the delta.
type Work = [u64; 3];

/// The work by which equal commands may differ, such as for a split of a node or the length of a page.
const NOISE: Work = [32, 4_096, 1_100];

/// Counts the work of some commands, and of a step before them.
fn work_of(node: &mut Node, before: impl FnOnce(&mut Node), commands: &str) -> Work {
    let (visits, mut version) = (rejoin::sim::visits(), None);
    let allocated = allocation_counter::measure(|| {
        before(node);
        version = Some(node.version());
        node.run(commands);
    });
    let visits = rejoin::sim::visits() - visits;
    let delta = node.db.keys.replica(0).since(&version.unwrap()).expect("the log has the events");
    [visits as u64, allocated.bytes_total, delta.encode().len() as u64]
}

/// Two nodes with keys of one size. The first one writes, and the second one receives its writes.
struct Pair {
    nodes: [Node; 2],
    size: usize,
    next: usize,
}

impl Pair {
    fn new(size: usize) -> Self {
        let [mut first, mut second] = [Node::new(), Node::new()];
        // With a limit, requests estimate their memory.
        [&mut first, &mut second].into_iter().for_each(|node| node.db.limit_memory(Some(1 << 50)));
        first.run(&repeated("MSET", "key:# x", size));
        first.call(&[b"SET", b"text", &vec![b'x'; 512 * size]]);
        first.run("SADD few m1 m2 x");
        first.run("XGROUP CREATE stream g 0 MKSTREAM");
        for n in 0..size {
            WRITES.iter().for_each(|(_, write)| _ = first.run(&write.replace('#', &n.to_string())));
            first.run(&format!("SETRANGE text {} x; EXPIRE key:{n} 1000", 512 * n));
            // The log cannot hold all of these writes.
            if (n + 1) % N == 0 {
                second.receive(&first);
            }
        }
        Pair { nodes: [first, second], size, next: size }
    }

    /// Writes to the keys of a row, and runs it on both nodes. Returns the work after the local writes, and
    /// that of receiving them and running it.
    fn measure(&mut self, row: &str) -> [Work; 2] {
        let [first, second] = &mut self.nodes;
        self.next += 1;
        let (size, new) = (self.size, self.next.to_string());
        for (_, write) in WRITES.iter().filter(|(key, _)| row.split([' ', ';']).any(|word| word == *key)) {
            first.run(&write.replace('#', &new));
        }
        let word = |word: &str| match word {
            "n" | "-n" => word.replace('n', &size.to_string()),
            "half" => (size / 2).to_string(),
            _ => word.replace('#', &new),
        };
        let commands = row.split(' ').map(word).collect::<Vec<_>>().join(" ");
        let local = work_of(first, |_| {}, &commands);
        // A search for an item that the first node has removed would visit the whole list.
        if row.starts_with("LREM") {
            first.run(&format!("RPUSH list {new}"));
        }
        [local, work_of(second, |second| second.receive(first), &commands)]
    }
}

#[test]
fn no_command_grows_faster_than_in_redis() {
    let (mut pairs, mut faults) = ([N, 16 * N].map(Pair::new), Vec::new());
    // The first reader of ranks finds them ready.
    for node in &mut pairs[1].nodes {
        assert!(work_of(node, |_| {}, "ZRANK names m5")[0] < N as u64);
    }
    // The least work of several rounds leaves out the vectors that happen to double.
    for (rows, factor, rounds) in [(FLAT, 2, 3), (LINEAR, 32, 1)] {
        for row in rows.split('|') {
            let [small, large] = pairs.each_mut().map(|pair| {
                let all: Vec<_> = (0..rounds).map(|_| pair.measure(row)).collect();
                [0, 1]
                    .map(|side| [0, 1, 2].map(|kind| all.iter().map(|work| work[side][kind]).min().unwrap()))
            });
            for ((small, large), writes) in small.iter().zip(large).zip(["local", "remote"]) {
                if (0..3).any(|kind| large[kind] > factor * small[kind] + NOISE[kind]) {
                    faults.push(format!("{row}, after {writes} writes: {small:?}, then {large:?}"));
                }
            }
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn each_command_that_uses_keys_has_a_row() {
    let commands = [FLAT, LINEAR].into_iter().flat_map(|rows| rows.split(['|', ';']));
    let named: BTreeSet<_> = commands.filter_map(|command| command.split_whitespace().next()).collect();
    let all =
        COMMANDS.values().filter(|command| command.uses_data()).map(|command| command.name.to_uppercase());
    let missing: BTreeSet<String> = all.filter(|name| !named.contains(&**name)).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn a_difference_does_not_search_many_small_sets_for_each_member() {
    let mut node = Node::new();
    node.run(&repeated("SADD set", "m#", 16 * N));
    (0..N).for_each(|n| _ = node.run(&format!("SADD few{n} m{n} x")));
    for command in ["SDIFFSTORE new set".into(), format!("ZDIFFSTORE new {} set", N + 1)] {
        let commands = repeated(&command, "few#", N);
        let [visits, ..] = work_of(&mut node, |_| {}, &commands);
        assert!(visits < (16 * N * N / 2) as u64, "{command}: {visits}");
        assert_eq!(node.ask(&commands), (15 * N).to_string());
    }
}

#[test]
fn a_write_without_effect_does_not_visit_an_expired_value() {
    let mut node = Node::new();
    node.run(&(repeated("ZADD sorted", "# m#", 16 * N) + "; PEXPIRE sorted 10"));
    node.db.keys.set_now(node.db.keys.now() + 20);
    let [visits, allocated, _] = work_of(&mut node, |_| {}, "MULTI; ZADD sorted XX 1 m1; EXEC");
    assert!(visits < N as u64 && allocated < 10_000, "{visits} visits, {allocated} bytes");
}

#[test]
fn settling_leaves_the_ranks() {
    let mut node = Node::new();
    node.run(&(repeated("ZADD sorted", "# m#", 16 * N) + "; ZINCRBY sorted 0.5 m1; ZINCRBY sorted 0.5 m1"));
    let version = node.version();
    node.db.keys.replica_mut(0).settle(&version);
    assert!(work_of(&mut node, |_| {}, "ZRANK sorted m5")[0] < N as u64);
}
