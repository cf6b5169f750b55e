//! Nodes and servers under load, and the checks that they have healed.
//!
//! ```text
//! hosts, in order:   linked nodes   nodes on the engine alone   the witness   servers   a leaf
//! ```
//!
//! The *witness* is a node that starts with an empty disk for each check. It shows what the engine
//! has, whereas the other nodes could answer from their own disks.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::ops::Range;
use std::process::Command;
use std::time::Duration;
use std::{env, fs, thread};

use serde_json::{Value, json};

use crate::client::{Client, HTTP, PASSWORD, REDIS, STRONG};
use crate::history::{Action, Key, Outcome, TAGS};
use crate::host::{self, Host, address};
use crate::load::{Load, filling};
use crate::sandbox::{eventually, log, now, report, shell};
use crate::{documents, jobs, nats, objects};

#[derive(Clone, Copy, Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct Layout {
    /// The number of nodes that hold everything, and link to each other.
    pub(crate) linked: usize,
    /// The number of nodes that open shards on demand.
    pub(crate) lazy: usize,
    /// The number of NATS servers. If there are any, all nodes use them.
    pub(crate) servers: usize,
    /// Whether the last node has so little memory that it evicts shards all the time.
    pub(crate) evicts: bool,
    /// Whether the first node reaches the servers through a leaf node.
    pub(crate) has_leaf: bool,
    /// Whether the clients of [`crate::applications`] run too.
    pub(crate) has_applications: bool,
    /// Whether the nodes have a strong keyspace.
    pub(crate) has_strong: bool,
    /// The grace and the retention of expired keys in seconds, instead of the defaults.
    pub(crate) expiry: Option<[u64; 2]>,
}

impl Layout {
    pub(crate) fn nodes(self) -> Range<usize> {
        0..self.witness()
    }

    fn witness(self) -> usize {
        self.linked + self.lazy
    }

    pub(crate) fn servers(self) -> Range<usize> {
        self.witness() + 1..self.leaf()
    }

    pub(crate) fn leaf(self) -> usize {
        self.witness() + 1 + self.servers
    }

    /// Returns the number of nodes with a hub.
    pub(crate) fn hubs(self) -> usize {
        if self.has_applications && has_option("--access-key") { self.witness() } else { 0 }
    }

    /// Returns the number of nodes with a port for S3.
    pub(crate) fn with_objects(self) -> usize {
        if self.has_applications && has_option("--s3-key") { self.linked } else { 0 }
    }

    /// Returns the number of nodes with clients of the job queue.
    fn with_jobs(self) -> usize {
        if self.has_applications { self.witness() } else { 0 }
    }

    pub(crate) fn is_evicting(self, node: usize) -> bool {
        self.evicts && node + 1 == self.witness()
    }

    fn node(self, node: usize) -> Host {
        let mut args = vec![
            format!(
                "serve {HTTP} --redis {REDIS} --data data --bind {} --advertise {}",
                address(node),
                url(node)
            ),
            "--secret /run/password --password /run/password".into(),
        ];
        if node < self.linked {
            // The node discovers the others.
            args.push(url((node + 1) % self.linked));
        }
        if self.has_strong {
            args.push(format!("--strong {STRONG}"));
        }
        if self.hubs() > 0 {
            // Documents are released and loaded again during a run.
            args.push(format!("--access-key {} --hub-linger 1", documents::KEY));
        }
        if node < self.with_objects() {
            let level = ["one", "quorum"][node % 2];
            args.push(format!("--s3 {} --s3-key {} --s3-consistency {level}", objects::PORT, objects::KEY));
        }
        if self.servers > 0 {
            args.push("--shards 16 --nats-audit 10 --nats-sync 2 --nats".into());
            args.push(if self.has_leaf && node == 0 {
                format!("{} --nats-domain {}", nats::urls(self.leaf()..self.leaf() + 1), nats::DOMAIN)
            } else {
                nats::urls(self.servers())
            });
        }
        if self.is_evicting(node) {
            args.push("--memory 1".into());
        }
        if let Some([grace, retention]) = self.expiry.filter(|_| has_option("--expiry-grace")) {
            args.push(format!("--expiry-grace {grace} --expiry-retention {retention}"));
        }
        Host::new(node, HTTP, &program(), &args.join(" "))
    }
}

/// Returns the path of the program under test.
pub(crate) fn program() -> String {
    env::var("REJOIN").unwrap_or_else(|_| env!("CARGO_BIN_EXE_rejoin").into())
}

/// Returns true if the program under test knows an option. It may be an older one, as in a bisection.
fn has_option(option: &str) -> bool {
    let help = Command::new(program()).args(["serve", "--help"]).output().unwrap();
    String::from_utf8_lossy(&help.stdout).contains(option)
}

pub(crate) fn url(node: usize) -> String {
    format!("http://{}:{HTTP}", address(node))
}

pub(crate) struct Cluster {
    pub(crate) layout: Layout,
    pub(crate) hosts: Vec<Host>,
    pub(crate) load: Load,
}

impl Cluster {
    /// Starts all programs, and returns once the clients have written some data.
    pub(crate) fn start(layout: Layout, seed: u64) -> Self {
        log(&format!("{layout:?}"));
        host::prepare();
        fs::write("/run/password", PASSWORD).unwrap();
        fs::write(documents::KEY, PASSWORD.repeat(2)).unwrap();
        fs::write(objects::KEY, crate::common::s3::KEYS).unwrap();
        let mut hosts: Vec<_> = (0..=layout.witness()).map(|node| layout.node(node)).collect();
        hosts.extend(layout.servers().map(|server| nats::server(server, layout.servers())));
        hosts.extend(layout.has_leaf.then(|| nats::leaf(layout.leaf(), layout.servers())));
        (layout.servers().start..hosts.len()).chain(layout.nodes()).for_each(|host| hosts[host].start());
        let load = Load::new(seed, layout);
        let mut cluster = Cluster { layout, hosts, load };
        cluster.probe();
        cluster.resume();
        cluster.load.advance(50);
        cluster
    }

    /// Starts the clients of all nodes.
    pub(crate) fn resume(&mut self) {
        self.load.start(&self.layout.nodes().collect::<Vec<_>>());
    }

    /// Waits until each node has taken a write at `quorum` under each hash tag, and all others have
    /// received them. The earlier writes of the node have then spread too.
    pub(crate) fn probe(&mut self) {
        let (text, nodes, begun) = (filling(16), self.layout.nodes(), now());
        self.load.shared().probe_start = Some(begun);
        for tag in 0..TAGS {
            let keys: Vec<_> = nodes.clone().map(|node| format!("{{{tag}}}probe-{node}")).collect();
            for (node, key) in keys.iter().enumerate() {
                let write = ["REJOIN.CONSISTENCY quorum 2000", &format!("SET {key} {text}")];
                eventually(|| {
                    self.hosts.iter_mut().for_each(Host::assert_no_crash);
                    Client::new(node)
                        .redis(&write)
                        .map_err(|error| format!("host {node}: SET {key}: {error}"))
                });
            }
            let read = format!("MGET {}", keys.join(" "));
            for node in nodes.clone() {
                eventually(|| match Client::new(node).redis(&[&read]) {
                    Ok(values) if values == json!(vec![&text; keys.len()]) => Ok(()),
                    other => Err(format!("host {node}: {read}: {other:?}")),
                });
            }
        }
        let mut shared = self.load.shared();
        if shared.is_overloaded() {
            report("probes during which the applications paused", 1);
        }
        shared.probe_start = None;
        shared.ledger.probes.push(begun..now());
    }

    /// Waits until all nodes are voters of one strong keyspace, and hear its leader.
    pub(crate) fn await_voters(&self) {
        eventually(|| {
            let nodes = self.layout.nodes().filter(|_| self.layout.has_strong);
            let all: Vec<_> =
                nodes.map(|node| Client::new(node).get("/v1/status")).collect::<Result<_, _>>()?;
            let is_voter = |strong: &Value| {
                ["leader", "voter"].iter().any(|role| strong["role"] == *role)
                    && strong["leader"].is_string()
                    && strong["voters"].as_array().is_some_and(|voters| voters.len() == all.len())
                    && strong["group"] == all[0]["strong"]["group"]
            };
            let mut strong = all.iter().map(|status| &status["strong"]);
            strong.find(|strong| !is_voter(strong)).map_or(Ok(()), |strong| Err(strong.to_string()))
        });
    }

    /// Stops the clients, and waits until all nodes have the same values, with every acknowledged
    /// write in them.
    pub(crate) fn converge(&mut self) {
        self.load.stop();
        let witness = (self.layout.servers > 0).then_some(self.layout.witness());
        if let Some(witness) = witness {
            self.hosts[witness].start();
        }
        eventually(|| {
            // The witness is first. A read on another node opens a shard, which could cause a repair
            // that the node had failed to begin by itself.
            let mut nodes = witness.into_iter().chain(self.layout.nodes());
            let first = self.values(nodes.next().unwrap())?;
            nodes.try_for_each(|node| {
                let differing = self.values(node)?.into_iter().find(|(key, value)| first[key] != *value);
                differing.map_or(Ok(()), |(key, value)| {
                    Err(format!("host {node} has {value:?} in {key}, and another one {:?}", first[&key]))
                })
            })
        });
        let (hubs, confirmed) = (self.layout.hubs(), self.load.shared().confirmed.clone());
        // The witness comes right after the other nodes, and has its documents from the engine alone.
        eventually(|| documents::check(hubs + usize::from(witness.is_some()), &confirmed));
        let (hosts, confirmed) =
            (&self.hosts[..self.layout.with_objects()], self.load.shared().objects.clone());
        eventually(|| objects::check(hosts, &confirmed));
        let (nodes, confirmed) = (self.layout.with_jobs(), self.load.shared().jobs.clone());
        if nodes > 0 {
            eventually(|| jobs::check(nodes + usize::from(witness.is_some()), &confirmed));
        }
        if let Some(witness) = witness {
            self.hosts[witness].stop("KILL");
            fs::remove_dir_all(self.hosts[witness].data()).unwrap();
        }
        self.load.shared().history.losses.iter_mut().for_each(|loss| loss.end = loss.end.min(now()));
        log("all nodes agree");
    }

    /// Reads all keys of a node, and checks them against the acknowledged writes.
    fn values(&self, node: usize) -> Result<BTreeMap<Key, Vec<u8>>, String> {
        let (history, mut client) = (&self.load.shared().history, Client::new(node));
        let read = |&key| match client.over_redis(key, Action::Read, "one") {
            Outcome::Acknowledged(value) => match history.check_final(key, &value) {
                Ok(()) => Ok((key, value)),
                Err(violation) => Err(format!("host {node} has {value:?} in {key}: {violation:?}")),
            },
            failure => Err(format!("host {node}: {key}: {failure:?}")),
        };
        history.requests.keys().map(read).collect()
    }

    /// Tells the checker that the engine lacks data, from now until the nodes have converged.
    pub(crate) fn expect_loss(&self) {
        self.load.shared().history.losses.push(now()..Duration::MAX);
    }

    /// Ends the run with all checks.
    pub(crate) fn finish(mut self) {
        self.converge();
        let nodes = self.layout.with_jobs();
        if nodes > 0 {
            eventually(|| jobs::drain(nodes));
        }
        self.hosts.iter_mut().for_each(Host::assert_no_crash);
        let shared = self.load.shared();
        let verdict = shared.history.check_reads().map_err(|violation| format!("{violation:?}"));
        let mut counts = BTreeMap::<_, usize>::new();
        for request in shared.history.all() {
            let code = |error: &str| error.split(' ').next().unwrap().to_owned();
            let name = match (&request.outcome, request.action) {
                (Outcome::Acknowledged(_), Action::Read) => "acknowledged reads".into(),
                (Outcome::Acknowledged(_), Action::Add(_)) => "acknowledged additions".into(),
                (Outcome::Acknowledged(_), _) => "acknowledged removals and resets".into(),
                (Outcome::Refused(error), _) => format!("refused: {}", code(error)),
                (Outcome::Unknown(_), _) => "unknown outcomes".into(),
            };
            *counts.entry(name).or_default() += 1;
        }
        let edits = shared.confirmed.values().map(BTreeSet::len).sum();
        counts.insert("confirmed edits of documents".into(), edits);
        let jobs = shared.jobs.len();
        counts.insert("confirmed jobs".into(), jobs);
        for is_put in shared.objects.values() {
            *counts
                .entry(format!("objects that were confirmed as {}", if *is_put { "put" } else { "deleted" }))
                .or_default() += 1;
        }
        // A panic with the lock would keep `drop` from saving the history.
        drop(shared);
        counts.iter().for_each(|(name, count)| report(name, count));
        verdict.unwrap();
        assert!(edits >= 5 * self.layout.hubs(), "only {edits} edits of documents were confirmed");
        assert!(jobs >= 5 * nodes, "only {jobs} jobs were confirmed");
    }
}

/// Saves the history and the data of a failed run beside its logs.
impl Drop for Cluster {
    fn drop(&mut self) {
        if !thread::panicking() {
            return;
        }
        let (mut text, shared) = (String::new(), self.load.shared());
        shared.history.all().for_each(|request| _ = writeln!(text, "{} {request:?}", request.key));
        for (key, requests) in &shared.ledger.requests {
            requests.iter().for_each(|request| _ = writeln!(text, "{key} {request:?}"));
        }
        drop(shared);
        fs::write("history.log", text).unwrap();
        for node in self.layout.nodes() {
            log(&Client::new(node).get("/v1/status").map_or_else(|error| error, |status| status.to_string()));
        }
        // `tar` fails if a file changes meanwhile.
        shell("tar -czf data.tar.gz /run/*/data || true");
    }
}
