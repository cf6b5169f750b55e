//! `rejoin demo`: three nodes in one process, with connections that can be cut.
//!
//! ```text
//! 5000 ---- 5001      each connection has a task, `keep_connected`, which closes it while it is cut
//!    \      /         or one of its nodes is stopped
//!     5002
//! ```
//!
//! The nodes are connected over HTTP, as nodes on three machines are.

mod stock;
mod story;

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, TcpListener as StdListener};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Json, Router};
use serde::Deserialize;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::api::http::{self, ApiError, Faults, MAX_CONNECTIONS, Node, routes, serve};
use crate::cli::output::line;
use crate::cli::seconds;
use crate::config::{Address, LogFormat, Serve};
use crate::server::event_loop::Stopped;
use crate::server::{Opened, log, open};

/// Run three nodes, with a page that shows them. Begin here
///
/// The nodes run in one process. Cut a connection on the page, write on both sides, and heal the
/// partition: all nodes converge.
///
/// The data is in a temporary directory, which is removed at the end. `rejoin serve --help` shows
/// how to run nodes that keep their data.
#[derive(Debug, PartialEq, clap::Args)]
pub(super) struct Options {
    /// Play a short story without the page, and end. The exit status is 0 if all nodes are equal at
    /// the end
    #[arg(long = "for", allow_negative_numbers = true, value_parser = |text: &str| seconds(text, 86_400.0))]
    pub(super) seconds: Option<f64>,
}

const NODES: usize = 3;
/// The distance between the port of a node and the port for its Redis clients, and that of its strong keys.
const REDIS: u16 = 1_000;
const STRONG: u16 = 2_000;

/// Three nodes, and the faults between them.
struct Demo {
    ports: [u16; NODES],
    directory: PathBuf,
    broken: watch::Sender<Broken>,
    /// The nodes. They are set once, since each of them needs a pointer to the demo.
    nodes: OnceLock<[Member; NODES]>,
    /// Held while a node is being stopped or started, so that a node is not started twice.
    restart_lock: tokio::sync::Mutex<()>,
}

struct Member {
    node: Node,
    ended: Mutex<Option<Stopped>>,
}

/// The present faults: connections that are cut, each from a node to a later one, and nodes that
/// are stopped.
#[derive(Clone, Default)]
struct Broken {
    cuts: BTreeSet<(usize, usize)>,
    nodes: BTreeSet<usize>,
}

/// Returns the name of a node on the page.
fn name_of(port: u16) -> String {
    format!("localhost:{port}")
}

impl Broken {
    fn has(&self, (one, other): (usize, usize)) -> bool {
        self.cuts.contains(&(one, other)) || self.nodes.contains(&one) || self.nodes.contains(&other)
    }
}

/// A command of the page, for the nodes and their connections.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
enum Control {
    Cut([String; 2]),
    Reconnect([String; 2]),
    Stop(String),
    Start(String),
    /// Restores all connections, and starts all nodes.
    Heal,
    /// Sells a book on a node, in the strong keyspace or in the eventual one.
    Sell(String, bool),
    Restock,
}

/// Runs the demo until the process receives a signal to stop. With a duration, it plays a story,
/// and succeeds if all nodes are equal at the end.
pub(super) fn run(options: &Options) -> Result<ExitCode, String> {
    // The demo cuts connections on purpose, and says so itself.
    log::start(LogFormat::Text, tracing::Level::ERROR);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| format!("no runtime: {error}"))?.block_on(async {
        let demo = Demo::start().await?;
        let outcome = tokio::select! {
            outcome = demo.show(options.seconds) => outcome,
            // A demo that the user ends has not failed.
            () = crate::server::stop() => Ok(true),
        };
        for at in 0..NODES {
            // The nodes write to the directory until they have stopped.
            demo.stop(at).await;
        }
        _ = std::fs::remove_dir_all(&demo.directory);
        outcome.map(|is_equal| ExitCode::from(u8::from(!is_equal)))
    })
}

impl Demo {
    async fn start() -> Result<Arc<Self>, String> {
        let (listeners, ports) = listen().await?;
        // Several demos can run at once, so each has a directory of its own.
        let directory = std::env::temp_dir().join(format!("rejoin-demo-{}-{}", std::process::id(), ports[0]));
        let demo = Arc::new(Demo {
            ports,
            directory,
            broken: watch::Sender::default(),
            nodes: OnceLock::new(),
            restart_lock: tokio::sync::Mutex::new(()),
        });
        let mut members = Vec::new();
        for port in ports {
            let Opened { peers, group, others, stopped, .. } = demo.open(port)?;
            let node = Node::new(peers, group, None, others, None, Some(demo.clone()));
            members.push(Member { node, ended: Mutex::new(Some(stopped)) });
        }
        if let Ok(members) = members.try_into() {
            _ = demo.nodes.set(members);
        }
        for (listener, member) in listeners.into_iter().zip(demo.members()) {
            let tls = member.node.peers().tls;
            tokio::spawn(serve(listener, routes(member.node.clone()), tls, MAX_CONNECTIONS, false));
        }
        for one in 0..NODES {
            // One connection carries both directions.
            for other in one + 1..NODES {
                tokio::spawn(demo.clone().keep_connected(one, other));
            }
        }
        if let Some(first) = demo.members().first() {
            first.node.group().init().await.map_err(|error| error.to_string())?;
        }
        Ok(demo)
    }

    fn members(&self) -> &[Member] {
        self.nodes.get().map_or(&[], |nodes| &nodes[..])
    }

    /// Opens the data of a node. A node that was stopped continues with its old data.
    fn open(&self, port: u16) -> Result<Opened, String> {
        let options = Serve {
            port,
            // `open` leaves the node itself out.
            peers: self.ports.map(Address::local).to_vec(),
            redis: Some(port + REDIS),
            strong: Some(port + STRONG),
            data: Some(self.directory.join(port.to_string())),
            ..Serve::default()
        };
        let opened = open(&options, port, None, || ())?;
        tokio::spawn(opened.peers.clone().catch_up());
        Ok(opened)
    }

    /// Keeps two nodes connected while there is no fault between them.
    async fn keep_connected(self: Arc<Self>, one: usize, other: usize) {
        let mut broken = self.broken.subscribe();
        loop {
            if broken.wait_for(|broken| !broken.has((one, other))).await.is_err() {
                return;
            }
            let peers = self.members()[one].node.peers();
            let address = Address::local(self.ports[other]);
            tokio::select! {
                _ = peers.connect(&address) => sleep(Duration::from_millis(50)).await,
                // A fault drops the connection here, and both nodes notice its end.
                () = async { _ = broken.wait_for(|broken| broken.has((one, other))).await } => {}
            }
        }
    }

    fn place(&self, name: &str) -> Option<usize> {
        self.ports.iter().position(|port| name_of(*port) == name)
    }

    async fn stop(&self, at: usize) {
        let _lock = self.restart_lock.lock().await;
        let Some(member) = self.members().get(at) else { return };
        // First the connections end, so that `keep_connected` does not connect to a node that is being
        // stopped.
        self.broken.send_modify(|broken| _ = broken.nodes.insert(at));
        let ended = member.ended.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(ended) = ended {
            // Only the data is closed. The HTTP port stays open, so that the page can start the
            // node again.
            member.node.group().stop().await;
            member.node.handle().stop().await;
            _ = ended.await;
        }
    }

    async fn start_again(&self, at: usize) -> Result<(), String> {
        let _lock = self.restart_lock.lock().await;
        let Some(member) = self.members().get(at) else { return Ok(()) };
        // The page can send the command twice.
        let is_stopped = member.ended.lock().unwrap_or_else(PoisonError::into_inner).is_none();
        if is_stopped {
            let Opened { peers, group, stopped, .. } = self.open(self.ports[at])?;
            member.node.restart(peers, group);
            self.cut_groups();
            *member.ended.lock().unwrap_or_else(PoisonError::into_inner) = Some(stopped);
        }
        self.broken.send_modify(|broken| _ = broken.nodes.remove(&at));
        Ok(())
    }

    /// Cuts or restores the connection between two nodes.
    fn set_cut(&self, one: usize, other: usize, is_cut: bool) {
        let pair = (one.min(other), one.max(other));
        self.broken.send_modify(|broken| {
            _ = if is_cut { broken.cuts.insert(pair) } else { broken.cuts.remove(&pair) };
        });
        self.cut_groups();
    }

    /// Applies the cuts to Raft, which makes its own connections.
    fn cut_groups(&self) {
        let cuts = self.broken.borrow().cuts.clone();
        for (at, member) in self.members().iter().enumerate() {
            let apart = (0..NODES).filter(|other| cuts.contains(&(at.min(*other), at.max(*other))));
            member
                .node
                .group()
                .cut(apart.map(|other| Address::local(self.ports[other]).to_string()).collect());
        }
    }

    async fn heal(&self) -> Result<(), String> {
        self.broken.send_modify(|broken| broken.cuts.clear());
        self.cut_groups();
        for at in 0..NODES {
            self.start_again(at).await?;
        }
        Ok(())
    }
}

impl http::Demo for Demo {
    fn routes(self: Arc<Self>) -> Router<Node> {
        Router::new().route("/v1/demo", post(control)).with_state(self)
    }

    fn faults(&self) -> Faults {
        let (broken, name) = (self.broken.borrow().clone(), |at: usize| name_of(self.ports[at]));
        let cut: Vec<_> = broken.cuts.iter().map(|(one, other)| [name(*one), name(*other)]).collect();
        let stopped: Vec<_> = broken.nodes.iter().map(|at| name(*at)).collect();
        Faults { cut, stopped }
    }
}

/// Executes a command of the page.
async fn control(
    State(demo): State<Arc<Demo>>,
    control: Result<Json<Control>, JsonRejection>,
) -> Result<Response, ApiError> {
    let form = |message: String| {
        ApiError::bad(
            "wrong_form",
            message,
            "such as {\"cut\": [\"localhost:5000\", \"localhost:5001\"]}, or \"heal\"",
        )
    };
    let Json(control) = control.map_err(|error| form(error.body_text()))?;
    let place = |name: &str| demo.place(name).ok_or_else(|| form(format!("there is no node {name}")));
    let done = match &control {
        Control::Cut([one, other]) | Control::Reconnect([one, other]) => {
            demo.set_cut(place(one)?, place(other)?, matches!(control, Control::Cut(_)));
            Ok(())
        }
        Control::Stop(name) => {
            demo.stop(place(name)?).await;
            Ok(())
        }
        Control::Start(name) => demo.start_again(place(name)?).await,
        Control::Heal => demo.heal().await,
        Control::Sell(name, is_strong) => {
            if !demo.sell(place(name)?, *is_strong).await? {
                return Err(ApiError::new(StatusCode::CONFLICT, "sold_out", "no book is left", "restock"));
            }
            Ok(())
        }
        Control::Restock => Ok(demo.restock().await?),
    };
    done.map_err(|error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "failed", error, "try again"))?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Listens on the first three free ports in a row whose ports for Redis clients are free as well.
async fn listen() -> Result<(Vec<TcpListener>, [u16; NODES]), String> {
    // The usual ports may be in use, for instance by another demo.
    for first in (5_000..20_000).step_by(100) {
        let ports = [first, first + 1, first + 2];
        let is_free = |port: u16| StdListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
        // The event loops open these ports later, when a failure would end the demo.
        if !ports.iter().all(|port| is_free(port + REDIS) && is_free(port + STRONG)) {
            continue;
        }
        let mut listeners = Vec::new();
        for port in ports {
            let Ok(listener) = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await else { break };
            listeners.push(listener);
        }
        if listeners.len() == NODES {
            return Ok((listeners, ports));
        }
    }
    Err("there are no three free ports in a row from 5000 on: stop a program that listens there".into())
}

impl Demo {
    /// Prints what the user can try, or plays the story.
    async fn show(&self, seconds: Option<f64>) -> Result<bool, String> {
        let [one, two, three] = self.ports;
        line(&format!("Three nodes are running: see http://localhost:{one}"));
        if let Some(seconds) = seconds {
            return story::play(self, seconds).await;
        }
        self.set_city(0, "Bergen").await?;
        self.add_visits(1, 12).await?;
        self.write(2, |keys| keys.add_members(b"guests", &[b"Ada", b"Ben"]).map(drop)).await?;
        self.restock().await.map_err(|error| error.to_string())?;
        line(&format!(
            "\n\
            Cut a connection on that page, write on both sides, and heal the partition.\n\
            Or try these commands in another terminal:\n\n  \
            curl -T README.md http://localhost:{one}/v1/keys/readme\n  \
            curl -X POST http://localhost:{two}/v1/count/visits\n  \
            curl http://localhost:{three}/replicate\n  \
            curl -N http://localhost:{three}/v1/watch\n  \
            redis-cli -p {} SET name Alice EX 60\n  \
            redis-cli -p {} SET lock mine NX EX 30     # the strong keyspace\n\n\
            Press Ctrl-C to stop.",
            one + REDIS,
            one + STRONG
        ));
        // `run` drops this when the process receives a signal to stop.
        std::future::pending().await
    }
}
