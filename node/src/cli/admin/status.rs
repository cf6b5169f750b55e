//! `rejoin status`: asks all nodes for their state, and compares them.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use serde::Serialize;

use super::client::{Client, Files};
use crate::api::http::status::{EngineStatus, HubStatus, NodeStatus};
use crate::cli::output::{bytes, json_line, line};
use crate::cli::seconds;
use crate::config::Address;
use crate::objects::ObjectStatus;
use crate::raft::{MAX_VOTERS, StrongStatus};

/// The entries of the strong keyspace by which nodes may differ, since they are asked at different moments.
const MAX_STRONG_LAG: u64 = 64;

/// Show the nodes, and how many writes each lacks
///
/// `lacks` is the number of writes that another node has, and that have not arrived at this one. It
/// is more than 0 for a moment after each write. If it keeps growing, the node or its connection is
/// too slow.
///
/// A node that holds only some shards of an engine is not compared. It is in order if the engine
/// answers and has all of its writes. Members with an engine that answers need no connection with
/// each other. Neither do those with `--no-discovery` that reach each other through other members.
///
/// A node that lacks chunks of objects is not in order. Documents are compared among the nodes that have a hub.
/// A strong keyspace is in order if all members
/// belong to its group, and hear its leader.
///
/// Exit status: 0 if all nodes answer and have the same data, 1 if not, 2 if the command was wrong.
#[derive(Debug, PartialEq, Args)]
pub(crate) struct Status {
    /// The nodes to ask. With one URL, all other nodes that this node knows are asked as well
    #[arg(value_name = "URL", default_value = "http://localhost:5000")]
    nodes: Vec<Address>,
    /// Ask again until all nodes answer and have the same data, at most this long
    #[arg(long, value_name = "SECONDS", value_parser = |text: &str| seconds(text, 1e9))]
    wait: Option<f64>,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    files: Files,
}

/// The timeout for the answer of a node.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The pause before the nodes are asked again.
const PAUSE: Duration = Duration::from_millis(100);

/// The output with `--json`.
#[derive(Serialize)]
struct Outcome<'a> {
    ok: bool,
    summary: &'a str,
    nodes: Vec<Answer<'a>>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Answer<'a> {
    Status(&'a NodeStatus),
    Failure { node: &'a str, error: &'a str },
}

impl NodeStatus {
    fn holds_all(&self) -> bool {
        self.engine.as_ref().is_none_or(|engine| engine.holds_all)
    }

    fn has_working_engine(&self) -> bool {
        self.engine.as_ref().is_some_and(|engine| engine.problem.is_none())
    }

    /// Returns the reason why the node is not in order, whatever the other nodes have.
    fn trouble(&self) -> Option<String> {
        Some(match (&*self.member_state, &self.problem, &self.engine) {
            ("retired", ..) => "was retired, and refuses writes: see `rejoin admit --help`".into(),
            ("returning", ..) => "was admitted again, and is catching up".into(),
            _ if !self.differs.is_empty() => format!(
                "has other data than {} at equal versions: see \"Nodes that differ\" in docs/operations.md",
                self.differs.join(" and ")
            ),
            _ if self.awaits_member => {
                "lacks data, and waits for a member: start one, or see `rejoin salvage --help`".into()
            }
            (_, Some(problem), _) => format!("refuses writes: {problem}"),
            (.., Some(EngineStatus { problem: Some(problem), .. })) => {
                format!("cannot use the engine: {problem}")
            }
            (.., Some(EngineStatus { unpublished: 1.., .. })) => "has writes that the engine lacks".into(),
            _ => match (&self.hub, self.objects) {
                (_, Some(ObjectStatus { is_counting: true, .. })) => "has not counted its chunks yet".into(),
                (Some(HubStatus { behind: true, .. }), _) => {
                    "has not compared its documents with the engine yet".into()
                }
                (Some(HubStatus { unpublished: 1.., .. }), _) => "has documents that the engine lacks".into(),
                _ => return None,
            },
        })
    }
}

type Found = BTreeMap<String, Result<NodeStatus, String>>;

pub(super) fn run(status: &Status) -> Result<ExitCode, String> {
    let client = status.files.read()?;
    let deadline = Instant::now() + Duration::from_secs_f64(status.wait.unwrap_or_default());
    let (mut awaited, mut wanted) = (None, BTreeMap::new());
    loop {
        let found = ask(&status.nodes, &client);
        // A node that restarts counts anew.
        wanted.retain(|node, _| found.get(node).is_some_and(Result::is_ok));
        let mut verdict =
            verdict(&found).and_then(|summary| have_chunks(&found, &mut wanted).map(|()| summary));
        if status.wait.is_some() {
            verdict = verdict.and_then(|summary| have_applied(&found, &mut awaited).map(|()| summary));
        }
        let (ok, Ok(summary) | Err(summary)) = (verdict.is_ok(), verdict);
        if ok || Instant::now() >= deadline {
            if status.json {
                let nodes = found.iter().map(|(node, report)| match report {
                    Ok(report) => Answer::Status(report),
                    Err(error) => Answer::Failure { node, error },
                });
                json_line(&Outcome { ok, summary: &summary, nodes: nodes.collect() });
            } else {
                table(&found).iter().chain(&notes(&found)).chain([&summary]).for_each(|row| line(row));
            }
            return Ok(ExitCode::from(u8::from(!ok)));
        }
        thread::sleep(PAUSE);
    }
}

/// Asks nodes for their status. With a single address, it also asks all nodes that are found on the
/// way.
fn ask(nodes: &[Address], client: &Client) -> Found {
    let mut found = Found::new();
    let mut next: Vec<Address> = nodes.to_vec();
    let mut asked = BTreeSet::new();
    while let Some(address) = next.pop() {
        let name = address.to_string();
        // Nodes name each other, so most addresses are found several times.
        if found.contains_key(&name) || !asked.insert(name.clone()) {
            continue;
        }
        let answer = client.get(&address, "/v1/status", TIMEOUT);
        let report = answer.and_then(|body| {
            serde_json::from_reader::<_, NodeStatus>(body)
                .map_err(|_| "the program that answers there is not a node".into())
        });
        // The address on the command line may differ from the one that the other nodes use.
        // Nodes on an engine need no address of their own, so several may report the same one.
        let name = match &report {
            Ok(report) if report.holds_all() => report.node.clone(),
            _ => name,
        };
        // With several addresses, the user has chosen the nodes.
        if let ([_], Ok(report)) = (nodes, &report) {
            // The members of another region may be out of reach forever. But the engine has no chunks.
            let has_chunks = report.objects.is_some_and(|objects| objects.chunks > 0);
            let is_relayed = report.has_working_engine() && !has_chunks;
            let near = report.peers.iter().filter(|peer| peer.lacks.is_some() || !is_relayed);
            next.extend(near.filter_map(|peer| peer.node.parse().ok()));
        }
        found.insert(name, report);
    }
    found
}

/// Returns the last line: as an error, unless all nodes are in order and have the same data.
fn verdict(found: &Found) -> Result<String, String> {
    let (all, running) = (found.len(), found.values().flatten());
    if running.clone().count() < all {
        return Err(format!("{} of {all} nodes do not answer.", all - running.count()));
    }
    let mut troubles =
        found.iter().filter_map(|(node, report)| Some((node, report.as_ref().ok()?.trouble()?)));
    if let Some((node, trouble)) = troubles.next() {
        return Err(format!("{node} {trouble}."));
    }
    strong_verdict(found)?;
    if let Some((one, other)) = apart(found) {
        return Err(format!("{one} and {other} are not connected. Their output says why."));
    }
    let documents: BTreeSet<&String> =
        running.clone().filter_map(|report| Some(&report.hub.as_ref()?.digest)).collect();
    let states: Vec<&String> =
        running.filter(|report| report.holds_all()).map(|report| &report.state).collect();
    match all {
        _ if states.iter().any(|state| *state != states[0]) => {
            Err("The nodes do not have the same data yet.".into())
        }
        _ if documents.len() > 1 => Err("The nodes do not have the same documents yet.".into()),
        _ if states.len() < all => {
            Ok("The engine has the writes of all nodes that hold only some shards.".into())
        }
        // A node that is alone has nothing to agree with.
        1 => Ok("It is not connected with other nodes.".into()),
        _ => Ok(format!("All {all} nodes have the same data.")),
    }
}

/// Fails until all nodes have the chunks that they lacked at the first call, at which they had the same manifests.
/// Later ones do not count, or a store with uploads would never pass.
fn have_chunks(found: &Found, wanted: &mut BTreeMap<String, u64>) -> Result<(), String> {
    let all = found.iter().filter_map(|(node, report)| Some((node, report.as_ref().ok()?.objects?)));
    let lacking: Vec<_> = all
        .filter(|(node, chunks)| {
            chunks.fetched < chunks.wanted.min(*wanted.entry((*node).clone()).or_insert(chunks.wanted))
        })
        .collect();
    lacking.first().map_or(Ok(()), |(node, ObjectStatus { missing, .. })| {
        Err(format!("{node} lacks {missing} chunks of objects. If that lasts, its log names the objects."))
    })
}

/// Fails until all nodes have applied the last strong entry that one of them had at the first call. Later entries
/// do not count, or a busy store would never pass.
fn have_applied(found: &Found, awaited: &mut Option<u64>) -> Result<(), String> {
    let all = || found.values().flatten().filter_map(|it| Some((&it.node, it.strong.as_ref()?.applied)));
    let awaited = *awaited.get_or_insert_with(|| all().map(|(_, applied)| applied).max().unwrap_or(0));
    all().find(|(_, applied)| *applied < awaited).map_or(Ok(()), |(node, applied)| {
        Err(format!("{node} lacks {} entries of the strong keyspace.", awaited - applied))
    })
}

/// Fails if a member has a strong keyspace, and not all of them serve it.
fn strong_verdict(found: &Found) -> Result<(), String> {
    let members = || found.values().flatten().filter(|report| report.holds_all());
    let all = || members().filter_map(|report| Some((&report.node, report.strong.as_ref()?)));
    // The problem of one node may be the reason for the state of all others.
    if let Some((node, problem)) = all().find_map(|(node, strong)| Some((node, strong.problem.as_ref()?))) {
        return Err(format!("{node} does not serve the strong keyspace: {problem}."));
    }
    if all().next().is_none() {
        return Ok(());
    }
    // A restored node has no group at first.
    let mut grouped = all().filter(|(_, strong)| !strong.group.is_empty());
    if let Some((first, ours)) = grouped.next()
        && let Some((node, _)) = grouped.find(|(_, theirs)| theirs.group != ours.group)
    {
        return Err(format!("{first} and {node} have different strong keyspaces. These never merge."));
    }
    let last = all().map(|(_, strong)| strong.applied).max().unwrap_or(0);
    let is_member = |voter: &&String| members().any(|report| report.node == **voter);
    members().try_for_each(|NodeStatus { node, strong, .. }| {
        Err(match strong {
            Some(StrongStatus { leader: None, .. }) => {
                format!("{node} has no leader of the strong keyspace.")
            }
            Some(theirs) if theirs.applied + MAX_STRONG_LAG < last => {
                format!("{node} lacks {} entries of the strong keyspace.", last - theirs.applied)
            }
            Some(StrongStatus { voters, .. })
                if voters.iter().filter(is_member).collect::<BTreeSet<_>>().len() < voters.len() =>
            {
                format!("{node} still counts a former node among the voters of the strong keyspace.")
            }
            Some(theirs)
                if theirs.role == "leader" || theirs.role == "voter" || theirs.voters.len() >= MAX_VOTERS =>
            {
                return Ok(());
            }
            _ => format!("{node} is no voter of the strong keyspace yet."),
        })
    })
}

/// Returns two running nodes that know each other, and lack a connection that they need.
fn apart(found: &Found) -> Option<(&str, &str)> {
    found.values().flatten().find_map(|report| {
        let away = report.peers.iter().filter(|peer| peer.lacks.is_none());
        let mut running = away.filter_map(|peer| Some((peer, found.get(&peer.node)?.as_ref().ok()?)));
        let (_, other) = running.find(|(peer, other)| {
            let is_relayed = peer.answers && !report.discovers && !other.discovers;
            !(is_relayed || report.has_working_engine() && other.has_working_engine())
        })?;
        Some((&*report.node, &*other.node))
    })
}

/// Returns sentences about transfers, engines, hubs, objects, open breakers and retired nodes.
fn notes(found: &Found) -> BTreeSet<String> {
    let mut notes = BTreeSet::new();
    for (node, report) in found {
        let Ok(NodeStatus { engine, hub, strong, objects, peers, former, transfers, is_merging, .. }) =
            report
        else {
            continue;
        };
        for transfer in transfers.iter().filter(|transfer| transfer.is_incoming) {
            let (from, percent, bytes) = (&transfer.node, transfer.percent, bytes(transfer.bytes));
            notes.insert(format!("{node} is receiving keys from {from}: {percent} % of them, {bytes}."));
        }
        notes.extend(is_merging.then(|| format!("{node} is merging the keys that it has received.")));
        if let Some(EngineStatus { shards, open, unpublished, .. }) = engine {
            notes.insert(format!(
                "{node} has an engine: {open} of {shards} shards open, {unpublished} unpublished."
            ));
        }
        if let Some(HubStatus { documents, open, clients, peers, splits, .. }) = hub {
            notes.insert(format!(
                "{node} has a hub: {documents} documents, {open} open, {clients} clients, {peers} linked hubs."
            ));
            if *splits > 0 {
                notes.insert(format!("{node} has documents that differ at equal versions: see its log."));
            }
        }
        if let Some(ObjectStatus { count, chunks, bytes: size, missing, .. }) =
            objects.filter(|it| it.count + it.chunks > 0)
        {
            notes.insert(format!(
                "{node} has {count} objects: {chunks} chunks, {}, {missing} missing.",
                bytes(size)
            ));
        }
        match strong {
            Some(StrongStatus { role, keys, voters, learners, .. }) if role == "leader" => {
                let (voters, more) = (voters.join(", "), learners.len());
                notes.insert(format!(
                    "{node} leads the strong keyspace: {keys} keys, {more} learners, voters {voters}."
                ));
            }
            Some(StrongStatus { leader: None, .. }) => {
                _ = notes.insert(format!("{node} refuses strong requests: it reaches no leader."))
            }
            _ => {}
        }
        for peer in peers {
            let breaker = &peer.breaker;
            if breaker != "closed" {
                // The verdict of SWIM may be older than the death of those nodes.
                let is_running = found.get(&peer.node).is_some_and(Result::is_ok);
                let others = if peer.answers && is_running { ", but other nodes do" } else { "" };
                notes.insert(format!("{node} does not reach {} (breaker {breaker}){others}.", peer.node));
            }
        }
        notes.extend(former.iter().map(|peer| format!("{} at {} is retired.", peer.id, peer.node)));
    }
    notes
}

fn table(found: &Found) -> Vec<String> {
    let width = found.keys().map(String::len).max().unwrap_or_default().max(4);
    let mut rows =
        vec![format!("{:width$}  {:16}  {:>10}  {:>9}  {:>9}", "node", "id", "keys", "memory", "lacks")];
    for (name, report) in found {
        let state = report.as_ref().ok().map(|report| &report.state);
        // The counts are slightly older than the answers. If two nodes have equal digests, nothing
        // is missing now.
        let others = found.values().flatten().map(|other| (Some(&other.state) != state, &other.peers));
        let counts = others.flat_map(|(differ, peers)| peers.iter().map(move |peer| (differ, peer)));
        let lacks = counts.filter(|(_, peer)| peer.node == *name);
        let lacks = lacks.filter_map(|(differ, peer)| if differ { peer.lacks } else { Some(0) }).max();
        rows.push(match report {
            Ok(report) => {
                let lacks = lacks.map_or("-".into(), |lacks| lacks.to_string());
                let id = &report.id;
                format!(
                    "{name:width$}  {id:16}  {:>10}  {:>9}  {lacks:>9}",
                    report.keys,
                    bytes(report.memory)
                )
            }
            Err(problem) => format!("{name:width$}  {problem}"),
        });
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::http::status::PeerStatus;

    #[test]
    fn the_table_shows_how_many_writes_each_node_lacks() {
        let report = |name: &str, state: &str, lacks: [u128; 2]| {
            let peers = ["http://b:1", "http://c:1"].into_iter().zip(lacks);
            let peers = peers
                .map(|(node, lacks)| PeerStatus {
                    node: node.into(),
                    lacks: Some(lacks),
                    ..PeerStatus::default()
                })
                .collect();
            Ok(NodeStatus {
                node: name.into(),
                keys: 7,
                memory: 5_000_000,
                state: state.into(),
                peers,
                ..NodeStatus::default()
            })
        };
        let mut found = Found::new();
        found.insert("http://a:1".into(), report("http://a:1", "x", [3, 0]));
        found.insert("http://b:1".into(), report("http://b:1", "y", [0, 2]));
        let rows = table(&found);
        assert!(rows[2].starts_with("http://b:1") && rows[2].ends_with(" 3"), "{rows:?}");
        assert!(verdict(&found).is_err());
        found.insert("http://b:1".into(), report("http://b:1", "x", [0, 0]));
        assert!(verdict(&found).is_ok());
        if let Some(Ok(report)) = found.get_mut("http://a:1") {
            report.peers[0].lacks = None;
        }
        assert_eq!(apart(&found), Some(("http://a:1", "http://b:1")));
        assert!(verdict(&found).unwrap_err().contains("not connected"));
        for (discovers, is_ok) in [(false, true), (true, false)] {
            if let Some(Ok(report)) = found.get_mut("http://a:1") {
                (report.peers[0].answers, report.discovers) = (true, discovers);
            }
            assert_eq!(verdict(&found).is_ok(), is_ok);
        }
        found.insert("http://c:1".into(), Err("no node is running there".into()));
        assert_eq!(verdict(&found).unwrap_err(), "1 of 3 nodes do not answer.");
    }

    #[test]
    fn a_wait_ends_once_all_nodes_have_the_strong_entries_of_its_beginning() {
        let report = |(node, applied): (&str, u64)| {
            let strong = Some(StrongStatus { applied, ..StrongStatus::default() });
            (node.to_owned(), Ok(NodeStatus { node: node.into(), strong, ..NodeStatus::default() }))
        };
        let mut awaited = None;
        let ends = [(10, 9), (20, 9), (30, 10)]
            .map(|(a, b)| have_applied(&[("a", a), ("b", b)].map(report).into(), &mut awaited).is_ok());
        assert_eq!(ends, [false, false, true]);
    }

    #[test]
    fn a_wait_ends_once_all_nodes_have_the_chunks_of_its_beginning() {
        let report = |(wanted, fetched)| {
            let objects = Some(ObjectStatus { wanted, fetched, ..ObjectStatus::default() });
            Found::from([("a".into(), Ok(NodeStatus { objects, ..NodeStatus::default() }))])
        };
        let mut wanted = BTreeMap::new();
        let ends =
            [(10, 5), (20, 9), (30, 10)].map(|counts| have_chunks(&report(counts), &mut wanted).is_ok());
        assert_eq!(ends, [false, false, true]);
    }

    #[test]
    fn nodes_with_an_engine_need_no_connection_and_are_compared_only_if_they_hold_all() {
        let is_ok = |state: &str, engine: EngineStatus| {
            let report = |node: &str, state: &str, engine, peers| {
                let report = NodeStatus {
                    node: node.into(),
                    state: state.into(),
                    engine,
                    peers,
                    ..NodeStatus::default()
                };
                (node.to_owned(), Ok(report))
            };
            let away = vec![PeerStatus { node: "b".into(), ..PeerStatus::default() }];
            let first =
                report("a", "x", Some(EngineStatus { holds_all: true, ..EngineStatus::default() }), away);
            verdict(&[first, report("b", state, Some(engine), Vec::new())].into()).is_ok()
        };
        assert!(is_ok("x", EngineStatus { holds_all: true, ..EngineStatus::default() }));
        assert!(!is_ok("y", EngineStatus { holds_all: true, ..EngineStatus::default() }));
        assert!(!is_ok("x", EngineStatus { holds_all: true, unpublished: 1, ..EngineStatus::default() }));
        assert!(is_ok("y", EngineStatus::default()));
        assert!(!is_ok("y", EngineStatus { unpublished: 1, ..EngineStatus::default() }));
        assert!(!is_ok("y", EngineStatus { problem: Some("down".into()), ..EngineStatus::default() }));
    }
}
