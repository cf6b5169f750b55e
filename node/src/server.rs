//! `rejoin serve`: a key-value store on several nodes. Each node takes writes, even while it is cut
//! off from the others, and all of them agree once they are connected again.
//!
//! This module starts a node. ARCHITECTURE.md has the map of its parts.

pub(crate) mod event_loop;
pub(crate) mod log;

use std::io::{self, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tracing::info;

use self::event_loop::Stopped;
use crate::api::http;
use crate::cluster::expiry::rounds::Periods;
use crate::config::{Address, Durability, Serve};
use crate::db::Node;
use crate::db::handle::{Class, Handle};
use crate::jetstream::ShardCache;
use crate::keyspace::entry;
use crate::keyspace::sharding::Sharding;
use crate::peers::Peers;
use crate::storage::disk::Disk;
use crate::storage::identity::Identity;
use crate::storage::private;
use crate::tls::Tls;
use crate::{jetstream, peers};

/// The largest size of a key, in bytes.
pub(crate) const MAX_KEY_BYTES: usize = 1 << 10;

/// Runs a node until the process receives a signal to stop.
pub(crate) fn serve(options: Serve) -> Result<(), String> {
    log::start(options.log_format, options.log_level);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| format!("no runtime: {error}"))?.block_on(run(options))
}

async fn run(options: Serve) -> Result<(), String> {
    info!(version = %env!("CARGO_PKG_VERSION"), pid = std::process::id(), "starting");
    let node = Running::start(&options).await?;
    // A closed stdout must not stop the node.
    _ = writeln!(io::stdout(), "rejoin: {}, data in {}", node.name, node.data.display());
    node.run_until(stop()).await.inspect(|()| info!("stopped"))
}

/// A running node.
pub(crate) struct Running {
    pub(crate) name: Address,
    pub(crate) data: PathBuf,
    store: Handle,
    stopped: Stopped,
    /// The tasks that serve HTTP and connect to the other nodes.
    tasks: JoinSet<()>,
}

impl Running {
    pub(crate) async fn start(options: &Serve) -> Result<Self, String> {
        let listener = listen((options.bind, options.port).into()).await?;
        // Port 0 asks the system for a free port, so the real one is known only now.
        let port = listener.local_addr().map_or(options.port, |address| address.port());
        let password = options.password.as_deref().map(own_password).transpose()?;
        let Opened { peers, others, data, stopped } = open(options, port, password.clone())?;
        let (store, name, tls) = (peers.store.clone(), peers.name.clone(), peers.tls.clone());
        let mut tasks = JoinSet::new();
        tasks.spawn(tls.clone().follow());
        tasks.spawn(peers.clone().keep_connected(!options.no_discovery));
        tasks.spawn(peers.clone().catch_up());
        let has_password = password.is_some();
        let routes = http::routes(http::Node::new(peers, others, password, None));
        tasks.spawn(http::serve(listener, routes, tls, http::MAX_CONNECTIONS, has_password));
        Ok(Running { name, data, store, stopped, tasks })
    }

    /// Serves until `signal` or `SHUTDOWN`, answers the requests that have arrived, and closes the
    /// data. Fails if the event loop or one of the tasks has failed.
    async fn run_until(mut self, signal: impl Future<Output = ()>) -> Result<(), String> {
        let stop = async {
            signal.await;
            info!("stopping after a signal");
            // Nothing is flushed here: confirmed writes are on the disk already.
            self.store.stop().await;
            std::future::pending().await
        };
        let failure = async {
            while let Some(ended) = self.tasks.join_next().await {
                ended.map_err(|error| error.to_string())?;
            }
            std::future::pending().await
        };
        tokio::select! {
            ended = self.stopped => ended.map_err(|_| "the event loop has failed")?,
            failure = failure => failure,
            never = stop => never,
        }
    }
}

/// A node whose data is open, and whose thread runs. It does not listen for HTTP yet.
pub(crate) struct Opened {
    pub(crate) peers: Peers,
    /// The other nodes that the options name.
    pub(crate) others: Vec<Address>,
    pub(crate) data: PathBuf,
    pub(crate) stopped: Stopped,
}

pub(crate) fn open(options: &Serve, port: u16, password: Option<String>) -> Result<Opened, String> {
    let Serve { bind, durability, redis, memory, .. } = *options;
    let tls = Arc::new(Tls::new(options).map_err(|error| error.to_string())?);
    let local = Address { is_https: tls.is_on(), ..Address::local(port) };
    let name = options.advertise.clone().unwrap_or(local);
    let secret = options.secret.as_deref().map(peers::read_secret).transpose()?;
    // A link reads and writes all data, so it must not be easier to get than a client's connection.
    let secret = secret.or_else(|| password.as_ref().map(|password| password.as_bytes().into()));
    let data = options.data.clone().unwrap_or_else(|| PathBuf::from("rejoin-data").join(port.to_string()));
    // The same list of all nodes can then be given to each of them.
    let others: Vec<Address> = options.peers.iter().filter(|peer| **peer != name).cloned().collect();
    // Nodes that are linked send each other all shards.
    let is_lazy = options.nats.is_some() && options.peers.is_empty();
    let sharding = options.shards.or(Sharding::read(&data)?);
    let thread = options
        .nats
        .as_ref()
        .map(|servers| jetstream::Thread::connect(servers, options, sharding))
        .transpose()?;
    let sharding = thread.as_ref().map(|thread| thread.sharding).or(sharding);
    if let Some(sharding) = sharding.filter(|sharding| !is_lazy && sharding.count() > Sharding::MAX_LINKED) {
        let most = Sharding::MAX_LINKED;
        return Err(format!(
            "{sharding} shards: more than {most} need --nats, and no addresses of other nodes"
        ));
    }
    private::new_files();
    if durability != Durability::None {
        private::directory(&data);
        Identity::prepare(&data)?;
    }
    let begun = Instant::now();
    let (disk, mut keys) = Disk::open(&data, sharding, durability, options.keep_history, is_lazy)?;
    let (shards, millis) = (keys.sharding.count(), begun.elapsed().as_millis() as u64);
    info!(data = %data.display(), shards, keys = keys.len(), millis, "recovered");
    let (engine, start) =
        thread.map(|thread| (ShardCache::new(thread.orders, &mut keys, disk.shards()), thread.start)).unzip();
    if !others.is_empty() || engine.is_some() || keys.has_list() {
        // Other nodes may have events that this disk has lost. A node without others would only
        // take new ids at each start.
        keys.expect_nodes();
    }
    let peers = others.iter().map(Address::to_string).collect();
    let address = name.to_string();
    let identity = match durability {
        Durability::None => Identity::new(&address),
        _ => Identity::open(&data, &address, |id| keys.is_retired(id))?,
    };
    let id = identity.id;
    // Without links, nothing would refuse this node, and it would publish its unchecked data.
    if is_lazy && keys.is_retired(id) {
        return Err(format!("this node was retired: {}", crate::error::WAY_BACK));
    }
    let [grace, retention] =
        [options.expiry_grace.get(), options.expiry_retention].map(|seconds| u64::from(seconds) * 1_000);
    let (periods, begun) = (Periods { grace, retention: retention.max(grace), delay: 0 }, entry::clock());
    let node = Node { name: address, identity, port, redis, password, peers, memory, periods, begun };
    let redis = redis.map(|port| (bind, port).into());
    let (store, stopped) = event_loop::start(disk, keys, node, engine, redis, tls.clone())?;
    if let Some(start) = start {
        _ = start.send(store.of(Class::Engine));
    }
    info!(address = %name, %id, redis = options.redis, "listening");
    let peers = Peers { store, id, name, secret, tls, complaints: Arc::default(), sent: Arc::default() };
    Ok(Opened { peers, others, data, stopped })
}

/// Reads the password from the file that `--password` names.
pub(crate) fn read_password(path: &Path) -> Result<String, String> {
    let text =
        std::fs::read_to_string(path).map_err(|error| format!("--password {}: {error}", path.display()))?;
    // Most programs end the file with a line break.
    Ok(text.trim().to_owned())
}

/// Reads the password that clients of this node must know.
fn own_password(path: &Path) -> Result<String, String> {
    let password = read_password(path)?;
    // Otherwise clients could log in with an empty password.
    if password.is_empty() {
        return Err(format!("--password {}: the file is empty", path.display()));
    }
    Ok(password)
}

pub(crate) async fn listen(address: SocketAddr) -> Result<TcpListener, String> {
    TcpListener::bind(address).await.map_err(|error| in_use(address.port(), &error))
}

fn in_use(port: u16, error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            format!("port {port} is in use: stop the program that uses it, or choose another port")
        }
        _ => format!("port {port} cannot be used: {error}"),
    }
}

/// Waits until the process receives a signal to stop.
pub(crate) async fn stop() {
    #[cfg(unix)]
    // systemd and containers end a process with this signal.
    if let Ok(mut terminate) = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate()) {
        tokio::select! {
            _ = tokio::signal::ctrl_c() => {}
            _ = terminate.recv() => {}
        }
        return;
    }
    _ = tokio::signal::ctrl_c().await;
}
