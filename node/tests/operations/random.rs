//! Random commands on three nodes that are cut off from each other, killed, and connected again.
//! Afterwards all clients must read the same.

use super::common::{Data, free_ports, url};
use super::nodes::{run, with_redis};

/// The commands. `k` stands for any key, `m` for any member, `n` for a number, and `v` for a value.
const COMMANDS: &[&str] = &[
    "SET k v",
    "SET k v EX 1000",
    "APPEND k m",
    "SETRANGE k 3 m",
    "SETRANGE k 5000 m",
    "GETDEL k",
    "SETBIT k 9 1",
    "SET k v KEEPTTL",
    "INCRBY k n",
    "INCR k",
    "INCRBYFLOAT k 0.1",
    "HSET k m v",
    "HDEL k m",
    "HINCRBY k m n",
    "HINCRBYFLOAT k m 0.3",
    "SADD k m",
    "SREM k m",
    "SPOP k",
    "SMOVE k k m",
    "SUNIONSTORE k k k",
    "ZADD k n m",
    "ZINCRBY k n m",
    "ZREM k m",
    "ZPOPMIN k",
    "ZUNIONSTORE k 2 k k",
    "ZREMRANGEBYRANK k 0 0",
    "ZRANK k m",
    "ZRANGE k 0 2",
    "RPUSH k m v",
    "LPUSH k m",
    "LPOP k",
    "LSET k 0 v",
    "LREM k 0 m",
    "LINSERT k BEFORE m v",
    "LTRIM k 0 5",
    "LMOVE k k LEFT RIGHT",
    "DEL k",
    "DEL k",
    "EXPIRE k 1000",
    "EXPIRE k 2000",
    "PERSIST k",
    "RENAME k k",
    "COPY k k REPLACE",
    "PFADD k m",
    "PFMERGE k k",
    "GEOADD k n n m",
    "XADD k * m v",
    "MOVE k 1",
    "COPY k k DB 1 REPLACE",
    "EVAL return(redis.call('sadd',KEYS[1],redis.call('incr',KEYS[2]))) 2 k k",
    "XADD jobs * m v",
    "XADD jobs MAXLEN 8 * m v",
    "XGROUP CREATE jobs workers 0 MKSTREAM",
    "XREADGROUP GROUP workers m COUNT 2 STREAMS jobs >",
    "XAUTOCLAIM jobs workers m 0 - COUNT 1",
    "XGROUP DELCONSUMER jobs workers m",
    "EVAL local\tp=redis.call('xpending','jobs','workers')[2]return(p)and(redis.call('xack','jobs','workers',p)) 0",
];
const KEYS: &[&str] = &["key-1", "key-2", "key-3", "key-4", "key-5", "key-6", "key-7", "key-8"];

/// The commands that read a key. Each of them fails for other types.
const READS: &[&str] = &[
    "TYPE k",
    "PEXPIRETIME k",
    "GET k",
    "STRLEN k",
    "HGETALL k",
    "HLEN k",
    "SMEMBERS k",
    "SCARD k",
    "ZCARD k",
    "ZRANGE k 0 -1 WITHSCORES",
    "ZRANK k a",
    "ZCOUNT k 0 5",
    "LRANGE k 0 -1",
    "LLEN k",
    "PFCOUNT k",
    "XRANGE k - +",
];
/// The commands that read the stream with a consumer group, and the second database.
const OTHER_READS: &[&str] =
    &["XRANGE jobs - +", "XPENDING jobs workers", "XINFO GROUPS jobs", "SELECT 1", "KEYS *", "SELECT 0"];

fn random(command: &str) -> String {
    let words = command.split(' ').map(|word| match word {
        "k" => fastrand::choice(KEYS).unwrap().to_string(),
        "m" => fastrand::alphabetic().to_ascii_lowercase().min('f').to_string(),
        "n" => fastrand::i32(-5..10).to_string(),
        "v" => fastrand::choice(["x", "7", "-3", "2.5", "a-text-that-is-longer-than-others"]).unwrap().into(),
        word => word.into(),
    });
    words.collect::<Vec<_>>().join(" ")
}

/// `REJOIN_ROUNDS` sets the number of faults.
#[test]
fn all_clients_read_the_same_after_random_commands_and_faults() {
    let rounds = std::env::var("REJOIN_ROUNDS").map_or(5, |rounds| rounds.parse().expect("a number"));
    let (data, ports, redis) = (Data::new("random"), free_ports::<3>(), free_ports::<3>());
    let start = |at: usize, others: &[u16]| with_redis(&data, ports[at], redis[at], others);
    let mut nodes: Vec<_> = (0..3).map(|at| start(at, &ports)).collect();
    for round in 0..rounds {
        let is_apart = round % 2 == 0;
        if is_apart {
            nodes.clear();
            nodes.extend((0..3).map(|at| start(at, &[])));
        }
        for step in 0..300 {
            if step == 150 {
                // The node is killed, and must have all confirmed writes afterwards.
                let at = fastrand::usize(..3);
                let (node, _) = nodes.remove(at);
                drop(node);
                nodes.insert(at, start(at, if is_apart { &[] } else { &ports }));
            }
            nodes[fastrand::usize(..3)].1.ask(&random(fastrand::choice(COMMANDS).unwrap()));
        }
        if is_apart {
            nodes.clear();
            nodes.extend((0..3).map(|at| start(at, &ports)));
        }
        run(&["status", &url(ports[0]), &url(ports[1]), &url(ports[2]), "--wait", "30"]);
        let reads =
            KEYS.iter().flat_map(|key| READS.iter().map(move |it| it.replace(" k", &format!(" {key}"))));
        for read in reads.chain(OTHER_READS.iter().copied().map(String::from)) {
            let answers: Vec<String> = nodes.iter_mut().map(|(_, client)| client.ask(&read)).collect();
            assert!(
                answers.iter().all(|answer| *answer == answers[0]),
                "round {round}, {read}: {answers:#?}"
            );
        }
    }
}
