//! Nodes and servers under load, and the checks that they have healed.
//!
//! ```text
//! hosts, in order:   linked nodes   nodes on the engine alone   the witness   servers   a leaf
//! ```
//!
//! The *witness* is a node that starts with an empty disk for each check. It shows what the engine
//! has, whereas the other nodes could answer from their own disks.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::ops::Range;
use std::time::Duration;
use std::{env, fs, thread};

use crate::client::{Client, HTTP, PASSWORD, REDIS};
use crate::history::{Action, Key, Outcome, TAGS};
use crate::host::{self, Host, address};
use crate::load::{Load, filling};
use crate::nats;
use crate::sandbox::{eventually, log, now, report, shell};

#[derive(Clone, Copy, Debug, Default)]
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
        if self.servers > 0 {
            args.push("--shards 16 --nats-audit 10 --nats-sync 2 --nats".into());
            args.push(if self.has_leaf && node == 0 {
                format!("{} --nats-domain {}", nats::urls(self.leaf()..self.leaf() + 1), nats::DOMAIN)
            } else {
                nats::urls(self.servers())
            });
        }
        if self.evicts && node + 1 == self.witness() {
            args.push("--memory 1".into());
        }
        Host::new(node, HTTP, &program(), &args.join(" "))
    }
}

/// Returns the path of the program under test.
pub(crate) fn program() -> String {
    env::var("REJOIN").unwrap_or_else(|_| env!("CARGO_BIN_EXE_rejoin").into())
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
        let mut hosts: Vec<_> = (0..=layout.witness()).map(|node| layout.node(node)).collect();
        hosts.extend(layout.servers().map(|server| nats::server(server, layout.servers())));
        hosts.extend(layout.has_leaf.then(|| nats::leaf(layout.leaf(), layout.servers())));
        (layout.servers().start..hosts.len()).chain(layout.nodes()).for_each(|host| hosts[host].start());
        let mut cluster = Cluster { layout, hosts, load: Load::new(seed, layout.nodes().len()) };
        cluster.probe();
        cluster.resume();
        cluster.load.advance(50);
        cluster
    }

    /// Starts the clients of all nodes.
    pub(crate) fn resume(&mut self) {
        self.load.start(&self.layout.nodes().collect::<Vec<_>>());
    }

    /// Waits until each node has taken a write at `quorum`, and all others have received it.
    pub(crate) fn probe(&mut self) {
        let (text, nodes) = (filling(16), self.layout.nodes());
        let path = |node| format!("/v1/keys/{{{}}}probe-{node}", node % TAGS);
        for node in nodes.clone() {
            let request = format!("PUT {}?consistency=quorum&timeout_ms=1000", path(node));
            eventually(|| {
                self.hosts.iter_mut().for_each(Host::assert_no_crash);
                let answer = Client::new(node).http(&request, &format!("\"{text}\""), &mut String::new());
                answer.map_err(|error| format!("host {node}: {request}: {error}"))
            });
        }
        for reader in nodes.clone() {
            let mut client = Client::new(reader);
            for path in nodes.clone().map(path) {
                eventually(|| {
                    (client.get(&path)? == text).then_some(()).ok_or(format!("host {reader} lacks {path}"))
                });
            }
        }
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
        // A panic with the lock would keep `drop` from saving the history.
        drop(shared);
        counts.iter().for_each(|(name, count)| report(name, count));
        verdict.unwrap();
    }
}

/// Saves the history and the data of a failed run beside its logs.
impl Drop for Cluster {
    fn drop(&mut self) {
        if !thread::panicking() {
            return;
        }
        let mut text = String::new();
        self.load
            .shared()
            .history
            .all()
            .for_each(|request| _ = writeln!(text, "{} {request:?}", request.key));
        fs::write("history.log", text).unwrap();
        for node in self.layout.nodes() {
            log(&Client::new(node).get("/v1/status").map_or_else(|error| error, |status| status.to_string()));
        }
        // `tar` fails if a file changes meanwhile.
        shell("tar -czf data.tar.gz /run/*/data || true");
    }
}
