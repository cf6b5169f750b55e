//! `rejoin serve`: a key-value store on several nodes. Each node takes writes, even while it is cut
//! off from the others, and all of them agree once they are connected again.
//!
//! This module starts a node. ARCHITECTURE.md has the map of its parts.

pub(crate) mod event_loop;
pub(crate) mod log;

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{FutureExt, OptionFuture, join, join3, maybe_done};
use rejoin::persist::folder::FolderError;
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio::task::{JoinError, JoinSet};
use tokio::time::timeout;
use tracing::{info, warn};

use self::event_loop::{LoopThread, Stopped};
use crate::api::http;
use crate::cluster::Settings;
use crate::cluster::expiry::rounds::Periods;
use crate::config::{Address, Durability, Serve};
use crate::db::handle::{Class, Handle};
use crate::db::{Db, Node};
use crate::documents::token::{AccessKey, KeyError};
use crate::documents::{Documents, OpenError};
use crate::error::{Error, RETIRED_ADVICE};
use crate::jetstream::ShardCache;
use crate::keyspace::Keyspace;
use crate::keyspace::sharding::Sharding;
use crate::objects::Objects;
use crate::peers::Peers;
use crate::peers::jetstream::{StartError, Thread};
use crate::raft::{Group, Stored};
use crate::storage::disk::{self, Disk};
use crate::storage::files::DOCUMENTS;
use crate::storage::identity::Identity;
use crate::storage::{StorageError, private};
use crate::system::{clock, file_limit};
use crate::tls::{Tls, TlsError};

/// The least size of a secret. Other machines can try one with each connection.
const MIN_SECRET_BYTES: usize = 16;
/// The longest time for which a node that stops waits for its requests. Docker kills it after 10 s.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason why a node does not start, or has stopped.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ServeError {
    #[error("port {0} is in use: stop the program that uses it, or choose another port")]
    PortInUse(u16),
    #[error("port {0} cannot be used: {1}")]
    Port(u16, io::Error),
    #[error("--{0} {1}: {2}")]
    File(&'static str, PathBuf, io::Error),
    #[error("--password {}: the file is empty", .0.display())]
    EmptyPassword(PathBuf),
    #[error(
        "--secret {path}: a secret needs at least {MIN_SECRET_BYTES} bytes. Create one with `openssl rand -hex 32 > \
         {path}`",
        path = .0.display()
    )]
    ShortSecret(PathBuf),
    #[error("{} shards: more than {} need --nats, and no addresses of other nodes", .0, Sharding::MAX_LINKED)]
    TooManyShards(Sharding),
    #[cfg(feature = "s3")]
    #[error("--s3-key {}: expected one line, ACCESS_KEY:SECRET", .0.display())]
    S3Key(PathBuf),
    #[error("this node was retired: {RETIRED_ADVICE}")]
    Retired,
    #[error(
        "this directory has only a part of a store in NATS: add --nats. To leave the engine, take a backup of a \
         running node, and restore it"
    )]
    NeedsNats,
    #[error("the event loop has failed")]
    Panicked,
    #[error(transparent)]
    Task(#[from] JoinError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    AccessKey(#[from] KeyError),
    #[error(transparent)]
    Documents(#[from] OpenError),
    #[error(transparent)]
    JetStream(#[from] StartError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Close(#[from] FolderError),
    #[error("the system refuses a thread or a poll: {0}")]
    System(#[from] io::Error),
}

impl ServeError {
    fn listen(port: u16, error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::AddrInUse {
            ServeError::PortInUse(port)
        } else {
            ServeError::Port(port, error)
        }
    }
}

/// Runs a node until the process receives a signal to stop.
pub(crate) fn serve(options: Serve) -> Result<(), ServeError> {
    crate::system::configure_allocator(options.memory);
    // In a cache, the memory for keys counts more than the speed of huge pages.
    if options.maxmemory_policy != crate::config::Policy::Noeviction {
        crate::system::disable_huge_pages();
    }
    log::start(options.log_format, options.log_level);
    file_limit();
    crate::system::release_free_memory();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime?.block_on(run(options))
}

/// Serves until a signal or `SHUTDOWN`, finishes the requests that have begun, and closes the data.
/// Fails if the event loop or one of the tasks has failed.
async fn run(options: Serve) -> Result<(), ServeError> {
    info!(version = %env!("CARGO_PKG_VERSION"), pid = std::process::id(), "starting");
    // `logrotate` sends this signal to many servers. In a terminal it means that the window was closed.
    #[cfg(unix)]
    if !io::IsTerminal::is_terminal(&io::stderr()) {
        _ = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::hangup());
    }
    let listener = TcpListener::bind((options.bind, options.port)).await;
    let listener = listener.map_err(|error| ServeError::listen(options.port, error))?;
    // Port 0 asks the system for a free port, so the real one is known only now.
    let port = listener.local_addr().map_or(options.port, |address| address.port());
    let password = options.password.as_deref().map(own_password).transpose()?;
    // The first poll installs the handlers. A signal ends a long recovery at once, but no request of a client.
    let mut stop = std::pin::pin!(maybe_done(stop()));
    let catch_signals = || _ = stop.as_mut().now_or_never();
    let Opened { peers, group, others, data, shutdown, stopped } =
        open(&options, port, password.clone(), catch_signals)?;
    let (handle, name, tls) = (peers.handle.clone(), peers.name.clone(), peers.tls.clone());
    let documents = peers.documents.clone();

    let mut tasks = JoinSet::new();
    tasks.spawn(tls.clone().follow());
    tasks.spawn(peers.clone().keep_connected(!options.no_discovery));
    tasks.spawn(peers.clone().catch_up());
    tasks.spawn(peers.clone().dismiss_clients());
    let objects = start_objects(&options, &data, &peers, &mut tasks)?;
    let has_password = password.is_some();
    let routes = http::routes(http::Node::new(peers, group.clone(), objects.clone(), others, password, None));
    tasks.spawn(http::serve(listener, routes, tls, http::MAX_CONNECTIONS, has_password));
    // A closed stdout must not stop the node.
    _ = writeln!(io::stdout(), "rejoin: {name}, data in {}", data.display());

    let signal = async {
        tokio::select! {
            () = stop => info!("stopping after a signal"),
            () = shutdown.notified() => {}
        }
        let drain = async {
            // Otherwise a job could be popped, and never be delivered.
            join3(handle.drain(), group.handle.drain(), http::drain()).await;
            // An upload may have ended after the first delivery.
            join(handle.drain(), OptionFuture::from(objects.as_ref().map(Objects::hand_over))).await;
        };
        _ = timeout(DRAIN_TIMEOUT, drain).await;
        group.hand_over().await;
        handle.stop().await;
        std::future::pending().await
    };
    let failure = async {
        while let Some(ended) = tasks.join_next().await {
            ended?;
        }
        std::future::pending().await
    };
    let ended = tokio::select! {
        ended = stopped => ended.map_err(|_| ServeError::Panicked)?,
        failure = failure => failure,
        never = signal => never,
    };
    group.stop().await;
    if let Some(documents) = documents {
        documents.hub.close().await;
    }
    ended.inspect(|()| info!("stopped"))
}

/// Starts the work on chunks, and the port for S3. A node without a disk or without links has no chunks.
fn start_objects(
    options: &Serve,
    data: &Path,
    peers: &Peers,
    tasks: &mut JoinSet<()>,
) -> Result<Option<Objects>, ServeError> {
    if options.durability == Durability::None || !peers.handle.takes_links() {
        return Ok(None);
    }
    let objects = Objects::start(data, peers.clone(), tasks)
        .map_err(|error| StorageError::Unusable(data.into(), error))?;
    #[cfg(feature = "s3")]
    if let Some((port, path)) = options.s3.zip(options.s3_key.as_deref()) {
        let line =
            std::fs::read_to_string(path).map_err(|error| ServeError::File("s3-key", path.into(), error))?;
        let keys = line.trim().split_once(':').map(<[&str; 2]>::from);
        let keys =
            keys.filter(|keys| keys.iter().all(|key| !key.is_empty() && !key.contains(char::is_whitespace)));
        let keys = keys.ok_or_else(|| ServeError::S3Key(path.into()))?.map(String::from);
        // Chunks, peers and the other ports need file descriptors too.
        let max = (http::MAX_CONNECTIONS as u64).min(file_limit() / 4) as usize;
        let routes = crate::api::s3::routes(
            peers.handle.clone(),
            objects.clone(),
            options,
            keys,
            max,
            http::is_stopping,
        );
        // The sockets then wake the threads of the objects, and not that of the links.
        let _entered = objects.runtime.enter();
        let listener = std::net::TcpListener::bind((options.bind, port)).and_then(|listener| {
            listener.set_nonblocking(true).and_then(|()| TcpListener::from_std(listener))
        });
        let listener = listener.map_err(|error| ServeError::listen(port, error))?;
        tasks.spawn(http::serve(listener, http::with_permits(routes), peers.tls.clone(), max, true));
        info!(port, "listening for S3 clients");
    }
    Ok(Some(objects))
}

/// A node whose data is open, and whose event loop runs. It does not listen for HTTP yet.
pub(crate) struct Opened {
    pub(crate) peers: Peers,
    pub(crate) group: Group,
    /// The other nodes that the options name.
    pub(crate) others: Vec<Address>,
    pub(crate) data: PathBuf,
    pub(crate) shutdown: Arc<Notify>,
    pub(crate) stopped: Stopped,
}

pub(crate) fn open(
    options: &Serve,
    port: u16,
    password: Option<String>,
    before_serving: impl FnOnce(),
) -> Result<Opened, ServeError> {
    let Serve { bind, durability, redis, strong, memory, .. } = *options;
    let tls = Arc::new(Tls::new(options)?);
    let local = Address { is_https: tls.is_on(), ..Address::local(port) };
    let name = options.advertise.clone().unwrap_or(local);
    let secret = options.secret.as_deref().map(read_secret).transpose()?;
    // A link reads and writes all data, so it must not be easier to get than a client's connection.
    let secret = secret.or_else(|| password.as_ref().map(|password| password.as_bytes().into()));
    let access_key = options.access_key.as_deref().map(AccessKey::read).transpose()?;
    let data = options.data.clone().unwrap_or_else(|| PathBuf::from("rejoin-data").join(port.to_string()));
    // The same list of all nodes can then be given to each of them.
    let others: Vec<Address> = options.peers.iter().filter(|peer| **peer != name).cloned().collect();
    // Nodes that are linked send each other all shards.
    let is_lazy = options.nats.is_some() && options.peers.is_empty();
    let sharding = options.shards.or(Sharding::read(&data)?);
    let thread =
        options.nats.as_ref().map(|servers| Thread::connect(servers, options, sharding)).transpose()?;
    let sharding = thread.as_ref().map(|thread| thread.sharding).or(sharding);
    if let Some(sharding) = sharding.filter(|sharding| !is_lazy && sharding.count() > Sharding::MAX_LINKED) {
        return Err(ServeError::TooManyShards(sharding));
    }
    private::new_files();
    if durability != Durability::None {
        private::directory(&data);
        Identity::prepare(&data)?;
    }
    let begun = Instant::now();
    let of_disk =
        disk::Options { history: options.keep_history, memory: memory.filter(|_| options.nats.is_none()) };
    let (own_thread, path) = (LoopThread::spawn("store")?, data.clone());
    let (disk, mut keys) = own_thread.run(move || {
        let (mut disk, mut keys) = Disk::open(&path, sharding, durability, of_disk, is_lazy)?;
        disk.store_recovered(&mut keys);
        Ok::<_, ServeError>((disk, keys))
    })??;
    let (shards, millis) = (keys.sharding().count(), begun.elapsed().as_millis() as u64);
    info!(data = %data.display(), shards, keys = keys.len(), millis, "recovered");
    let documents = access_key.map(|key| Documents::open(options, key, &data).map(Arc::new)).transpose()?;
    if (documents.is_none() || durability == Durability::None) && data.join(DOCUMENTS).exists() {
        warn!(
            "without --access-key and a disk, the documents in the data directory are neither served nor backed up"
        );
    }
    let (cache, start) =
        thread.map(|thread| (ShardCache::new(thread.orders, &keys, disk.shards()), thread.start)).unzip();
    if !others.is_empty() || cache.is_some() || keys.has_list() {
        // Other nodes may have events that this disk has lost. A node without others would only
        // take new ids at each start.
        keys.expect_nodes();
    }
    let seeds = others.iter().map(Address::to_string).collect();
    let address = name.to_string();
    let identity = match durability {
        Durability::None => Identity::new(&address),
        _ => Identity::open(&data, &address, |id| keys.is_retired(id))?,
    };
    let id = identity.id;
    check_mode(options, &identity, &keys, !others.is_empty())?;
    let [grace, retention] =
        [options.expiry_grace.get(), options.expiry_retention].map(|seconds| u64::from(seconds) * 1_000);
    let periods = Periods { grace, retention: retention.max(grace), delay: 0 };
    let script_timeout = Duration::from_millis(options.script_timeout.get().into());
    let script_timeout = (!options.no_scripts).then_some(script_timeout);
    let node = Node {
        port,
        redis,
        strong,
        password,
        script_timeout,
        discovers: !options.no_discovery,
        consistency: options.consistency,
        begun: clock(),
        memory_limit: Arc::new(memory.unwrap_or(0).into()),
        shutdown: Arc::default(),
        attempt_due: Arc::default(),
    };
    let shutdown = node.shutdown.clone();
    let (begun, stored) = (Instant::now(), Stored::read(&data)?);
    let refusal = if is_lazy { Some(Error::NeedsLinks) } else { stored.refusal() };
    let mut committed = Db::committed(node.clone(), refusal);
    for keys in [&mut keys, &mut committed.keys] {
        keys.set_notified_classes(options.notify_keyspace_events.0.clone());
    }
    let [strong, redis] = [strong, redis].map(|port| port.map(|port| (bind, port).into()));
    before_serving();
    let strong = event_loop::start(LoopThread::spawn("strong-loop")?, committed, begun, strong, tls.clone())?;
    keys.set_now(node.begun);
    let mut db = Db::new(disk, keys, cache, Settings { name: address, identity, seeds, periods }, node);
    db.keys.set_policy(options.maxmemory_policy);
    db.limit_memory(memory);
    let (handle, stopped) = event_loop::start(own_thread, db, begun, redis, tls.clone())?;
    if let Some(start) = start {
        _ = start.send(handle.of(Class::JetStream));
    }
    info!(address = %name, %id, redis = options.redis, strong = options.strong, "listening");
    let (callers, logged, sent) = Default::default();
    let peers = Peers { handle, id, name, secret, tls, documents, callers, logged, sent };
    let group = start_group(stored, &peers, strong);
    Ok(Opened { peers, group, others, data, shutdown, stopped })
}

/// Fails if the data must not be used with links or without them, as the options ask.
fn check_mode(
    options: &Serve,
    identity: &Identity,
    keys: &Keyspace,
    has_seeds: bool,
) -> Result<(), ServeError> {
    let is_lazy = options.nats.is_some() && options.peers.is_empty();
    let has_members = keys.listed().any(|member| member != identity.id);
    // Without links, nothing would refuse this node, and it would publish its unchecked data.
    if is_lazy && keys.is_retired(identity.id) {
        return Err(ServeError::Retired);
    }
    if is_lazy && has_members && keys.listed().any(|member| member == identity.id) {
        warn!("this node is a member, but takes no links and no votes now: add the address of another node");
    }
    // It would take itself for the whole store: sell the units of other nodes, and purge keys that they have prolonged.
    if identity.was_unlinked && options.nats.is_none() && !has_members && !has_seeds {
        return Err(ServeError::NeedsNats);
    }
    Ok(())
}

fn start_group(stored: Stored, peers: &Peers, (handle, stopped): (Handle, Stopped)) -> Group {
    let eventual = peers.handle.clone();
    // The end of one event loop stops the whole node.
    tokio::spawn(async move {
        _ = stopped.await;
        eventual.stop().await;
    });
    Group::start(stored, peers.clone(), handle)
}

/// Reads the password from the file that `--password` names.
pub(crate) fn read_password(path: &Path) -> Result<String, ServeError> {
    let text =
        std::fs::read_to_string(path).map_err(|error| ServeError::File("password", path.into(), error))?;
    // Most programs end the file with a line break.
    Ok(text.trim().to_owned())
}

/// Reads the password that clients of this node must know.
fn own_password(path: &Path) -> Result<String, ServeError> {
    let password = read_password(path)?;
    // Otherwise clients could log in with an empty password.
    if password.is_empty() {
        return Err(ServeError::EmptyPassword(path.into()));
    }
    Ok(password)
}

/// Reads the secret that all nodes share.
fn read_secret(path: &Path) -> Result<Arc<[u8]>, ServeError> {
    let text = std::fs::read(path).map_err(|error| ServeError::File("secret", path.into(), error))?;
    let secret = text.trim_ascii();
    if secret.len() < MIN_SECRET_BYTES {
        Err(ServeError::ShortSecret(path.into()))
    } else {
        Ok(secret.into())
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
