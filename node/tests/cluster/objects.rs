//! Clients of the S3 protocol, and the check that no confirmed object is lost and no deleted one returns.
//!
//! Each key is written once, and its name determines its content. It is deleted on the node that has confirmed
//! it, so the deletion has seen the put.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use fastrand::Rng;

use crate::cluster::{Cluster, Layout};
use crate::common::s3::{S3, chunk_files, chunk_name, content};
use crate::host::{Host, address};
use crate::load::Shared;
use crate::sandbox::{eventually, isolated};

pub(crate) const PORT: u16 = 9000;
/// The file with the keys.
pub(crate) const KEY: &str = "/run/s3-key";
/// The number of objects of one client, beyond which it deletes one.
const MAX_OBJECTS: usize = 4;

/// The keys whose last request was confirmed, and whether that was a put or a deletion.
pub(crate) type Confirmed = BTreeMap<String, bool>;

fn client(node: usize) -> S3 {
    S3((address(node), PORT).into())
}

/// Returns the content of a key, which begins with a seed. There are few seeds, so objects share chunks.
fn content_of(key: &str) -> Vec<u8> {
    let seed: u64 = key.split('-').next().unwrap().parse().unwrap();
    content(seed, [100, 20_000][usize::from(!seed.is_multiple_of(4))])
}

/// Puts, copies and deletes objects on a node, until the clients are to stop.
pub(crate) fn run(shared: &Mutex<Shared>, mut rng: Rng, node: usize) {
    let is_confirmed = |request: &str, headers: &[(&str, &str)], body: &[u8]| {
        client(node).ask(request, headers, body).is_ok_and(|answer| answer.status < 300)
    };
    let (mut own, mut has_bucket) = (Vec::<String>::new(), false);
    while shared.lock().unwrap().is_running {
        thread::sleep(Duration::from_millis(rng.u64(..500)));
        has_bucket = has_bucket || is_confirmed("PUT /shop", &[], b"");
        if own.len() > MAX_OBJECTS {
            let key = own.swap_remove(rng.usize(..own.len()));
            shared.lock().unwrap().objects.remove(&key);
            if is_confirmed(&format!("DELETE /shop/{key}"), &[], b"") {
                shared.lock().unwrap().objects.insert(key, false);
            }
            continue;
        }
        let source = own.last().filter(|_| rng.u8(..3) == 0);
        let seed = source.map_or(rng.u8(..40).to_string(), |source| source.split('-').next().unwrap().into());
        let key = format!("{seed}-{}", rng.u64(..));
        let put = format!("PUT /shop/{key}");
        if match source {
            Some(source) => is_confirmed(&put, &[("x-amz-copy-source", &format!("shop/{source}"))], b""),
            None => is_confirmed(&put, &[], &content_of(&key)),
        } {
            shared.lock().unwrap().objects.insert(key.clone(), true);
            own.push(key);
        }
    }
}

/// Succeeds if some nodes have the same whole objects, as the confirmed requests demand, and exactly their chunks.
pub(crate) fn check(hosts: &[Host], confirmed: &Confirmed) -> Result<(), String> {
    let mut lists = BTreeSet::new();
    for (node, host) in hosts.iter().enumerate() {
        let get = |path: &str| {
            client(node)
                .ask(&format!("GET /shop{path}"), &[], b"")
                .map_err(|error| format!("host {node}: {path}: {error}"))
        };
        let keys = get("")?.elements("Key");
        if let Some((key, is_put)) = confirmed.iter().find(|(key, is_put)| keys.contains(key) != **is_put) {
            return Err(format!(
                "host {node} has {} the object {key}",
                if *is_put { "lost" } else { "brought back" }
            ));
        }
        // Reading would fetch the chunks that the node has failed to fetch by itself.
        let contents = keys.iter().map(|key| content_of(key)).filter(|content| content.len() > 4_096);
        let named: BTreeSet<String> = contents.map(|content| chunk_name(&content)).collect();
        let files =
            chunk_files(host.data()).into_iter().map(|file| file.file_name().unwrap().display().to_string());
        if let Some(chunk) = named.symmetric_difference(&files.collect()).next() {
            return Err(format!("the chunk {chunk} is missing or left over on host {node}"));
        }
        for key in &keys {
            let answer = get(&format!("/{key}"))?;
            if answer.body != content_of(key) {
                return Err(format!("host {node} has another content in {key}: {}", answer.head));
            }
        }
        lists.insert(keys);
    }
    (lists.len() <= 1).ok_or(format!("the nodes have different objects: {lists:?}"))
}

/// Starts one node with an empty bucket, and without clients.
fn start_alone() -> Cluster {
    let mut cluster = Cluster::start(Layout { linked: 1, has_applications: true, ..Layout::default() }, 0);
    cluster.load.stop();
    assert_eq!(client(0).ask("PUT /files", &[], b"").unwrap().status, 200);
    cluster
}

#[test]
fn a_full_disk_leaves_no_manifest() {
    isolated(|| {
        let (cluster, large) = (start_alone(), content(1, 3 << 20));
        let ask = |request: &str, body: &[u8]| client(0).ask(request, &[], body).unwrap();
        assert_eq!(ask("PUT /files/old", b"former").status, 200);
        cluster.hosts[0].fill_disk();
        assert_eq!(["PUT /files/old", "PUT /files/new"].map(|put| ask(put, &large).status), [507; 2]);
        cluster.hosts[0].free_disk();
        assert_eq!(ask("GET /files", b"").elements("Key"), ["old"]);
        assert_eq!(ask("GET /files/old", b"").body, b"former");
        eventually(|| (ask("PUT /files/new", &large).status == 200).ok_or("refused".to_owned()));
        assert!(ask("GET /files/new", b"").body == large);
    });
}

/// A kill keeps the page cache, so only the system calls show what a power failure would leave.
#[test]
fn a_chunk_and_its_name_are_durable_before_the_manifest_is_written() {
    isolated(|| {
        let (mut cluster, bytes) = (start_alone(), content(99, 20_000));
        cluster.hosts[0].trace("-o calls -y -s 2000 -e /sync$,/^rename,/write");
        // `strace` takes a moment to attach.
        thread::sleep(Duration::from_secs(2));
        assert_eq!(client(0).ask("PUT /files/traced", &[], &bytes).unwrap().status, 200);
        cluster.hosts[0].end_trace();
        let (calls, name) = (fs::read_to_string("calls").unwrap(), chunk_name(&bytes));
        let directory = format!("/objects/{}>", &name[..2]);
        let steps = [
            ["sync(", "/objects/new/"],
            ["rename", &name],
            ["sync(", &directory],
            ["/data/", "traced"],
            ["sync(", "/data/"],
            ["write", "HTTP/1.1 200"],
        ];
        let has = |call: &str, step: &[&str; 2]| step.iter().all(|part| call.contains(part));
        let mut rest = calls.lines();
        for step in &steps {
            assert!(rest.any(|call| has(call, step)), "{step:?} is missing or early in\n{calls}");
        }
    });
}
