//! A job queue of scripts and a consumer group, and the check that no job is lost or seen in part.
//!
//! ```text
//! enqueue   XADD stream * job 7, SADD queued 7     one script, so the two keys have equal lengths
//! take      XREADGROUP, or XAUTOCLAIM              a worker may be killed before the next step
//! finish    SADD done 7, XACK                      one script
//! ```

use std::collections::BTreeSet;
use std::io;
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use fastrand::Rng;
use serde_json::Value;

use crate::client::Client;
use crate::load::Shared;

const STREAM: &str = "{0}jobs";
const QUEUED: &str = "{0}jobs:queued";
const DONE: &str = "{0}jobs:done";

/// A node may lack the group, as after the loss of its disk.
const ENQUEUE: &str = "redis.pcall('XGROUP', 'CREATE', KEYS[1], 'workers', 0, 'MKSTREAM') \
    redis.call('XADD', KEYS[1], '*', 'job', ARGV[1]) \
    redis.call('SADD', KEYS[2], ARGV[1])";
const FINISH: &str = "redis.call('SADD', KEYS[3], ARGV[1]) redis.call('XACK', KEYS[1], 'workers', ARGV[2])";
const LENGTHS: &str = "return {redis.call('XLEN', KEYS[1]), redis.call('SCARD', KEYS[2])}";

/// The jobs that a node has confirmed as queued.
pub(crate) type Confirmed = BTreeSet<u64>;

/// Enqueues and executes jobs on a node, until the clients are to stop.
pub(crate) fn run(shared: &Mutex<Shared>, mut rng: Rng, node: usize) {
    let client = &mut Client::new(node);
    while shared.lock().unwrap().is_running {
        thread::sleep(Duration::from_millis(rng.u64(..600)));
        let job = rng.u64(..);
        if eval(client, ENQUEUE, &job.to_string()).is_ok() {
            shared.lock().unwrap().jobs.insert(job);
        }
        if let Ok(lengths) = eval(client, LENGTHS, "") {
            assert_eq!(lengths[0], lengths[1], "host {node} shows a part of a script");
        }
        // Most rounds leave jobs to the other nodes, and some abandon the ones that they have taken.
        let taken = match rng.u8(..6) {
            0 | 1 => read(client, node),
            2 => claim(client, node, 1_000),
            _ => continue,
        };
        if let Ok(entries) = taken
            && rng.u8(..4) > 0
        {
            _ = finish(client, &entries);
        }
    }
}

fn eval(client: &mut Client, script: &str, args: &str) -> io::Result<Value> {
    client.redis(&[&format!("EVAL \"{script}\" 3 {STREAM} {QUEUED} {DONE} {args}")])
}

/// Takes the entries that the group has not delivered yet.
fn read(client: &mut Client, node: usize) -> io::Result<Value> {
    Ok(client.redis(&[&format!("XREADGROUP GROUP workers {node} STREAMS {STREAM} >")])?[0][1].clone())
}

/// Takes the entries that have been pending for some milliseconds.
fn claim(client: &mut Client, node: usize, idle: u64) -> io::Result<Value> {
    Ok(client.redis(&[&format!("XAUTOCLAIM {STREAM} workers {node} {idle} 0")])?[1].clone())
}

fn finish(client: &mut Client, entries: &Value) -> io::Result<()> {
    entries.as_array().into_iter().flatten().try_for_each(|entry| {
        let [job, id] = [&entry[1][1], &entry[0]].map(|text| text.as_str().unwrap());
        eval(client, FINISH, &format!("{job} {id}")).map(drop)
    })
}

fn members(node: usize, key: &str) -> Result<BTreeSet<u64>, String> {
    let members = Client::new(node).redis(&[&format!("SMEMBERS {key}")]);
    let members = members.map_err(|error| format!("host {node}: {key}: {error}"))?;
    Ok(members.as_array().unwrap().iter().map(|job| job.as_str().unwrap().parse().unwrap()).collect())
}

/// Succeeds if the first nodes have the same jobs, with every confirmed one among them.
pub(crate) fn check(nodes: usize, confirmed: &Confirmed) -> Result<(), String> {
    let all = (0..nodes).map(|node| Ok([members(node, QUEUED)?, members(node, DONE)?]));
    let all: Vec<_> = all.collect::<Result<_, String>>()?;
    if let Some(lost) = confirmed.difference(&all[0][0]).next() {
        return Err(format!("host 0 lacks the confirmed job {lost}"));
    }
    let other = all.iter().position(|jobs| *jobs != all[0]);
    other.map_or(Ok(()), |node| Err(format!("hosts 0 and {node} have different jobs")))
}

/// Executes the jobs that the group has left. Succeeds if all are done then, and none is pending on the first nodes.
pub(crate) fn drain(nodes: usize) -> Result<(), String> {
    let client = &mut Client::new(0);
    let executed = read(client, 0).and_then(|_| claim(client, 0, 0)).and_then(|left| finish(client, &left));
    executed.map_err(|error| format!("host 0: {error}"))?;
    (0..nodes).try_for_each(|node| {
        if let Some(job) = members(node, QUEUED)?.symmetric_difference(&members(node, DONE)?).next() {
            return Err(format!("the job {job} is not done on host {node}"));
        }
        match Client::new(node).redis(&[&format!("XPENDING {STREAM} workers")]) {
            Ok(summary) if summary[0] == "0" => Ok(()),
            other => Err(format!("host {node} has pending jobs: {other:?}")),
        }
    })
}
