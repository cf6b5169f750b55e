//! The options of `rejoin serve`, from the command line and a file.

pub(crate) mod file;

use std::net::IpAddr;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::str::FromStr;
use std::{fmt, io};

use clap::{Parser, ValueEnum};
use serde::Deserialize;
use tracing::Level;

const EXAMPLE: &str = r#"Try it, in three terminals:
  rejoin serve 5000 http://localhost:5001 http://localhost:5002
  rejoin serve 5001 http://localhost:5000 http://localhost:5002
  rejoin serve 5002 http://localhost:5000 http://localhost:5001
and in a fourth one:
  curl -H 'Content-Type: application/json' -d '{"key":"name","value":"Alice"}' localhost:5000/write
  curl localhost:5001/replicate
Stop a node, write on the others, start it again, and read from it."#;

/// Run a node. `rejoin serve --help` has an example to try
///
/// Each node of the key-value store accepts writes, even during a partition. Connected nodes have
/// the same data.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Parser)]
#[command(after_help = EXAMPLE)]
// A misspelt option in the file is an error. Otherwise its default would apply unnoticed.
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
#[allow(clippy::doc_markdown, reason = "these comments are the text of --help")]
pub(crate) struct Serve {
    /// The port for HTTP clients and other nodes
    #[arg(default_value = "5000", value_parser = own_port)]
    pub(crate) port: u16,
    /// The addresses of other nodes. One is enough: this node learns the others from it, and
    /// remembers them
    #[arg(value_name = "NODE")]
    pub(crate) peers: Vec<Address>,
    /// Also speak the Redis protocol on this port: `redis-cli -p PORT SET key value EX 60`
    #[arg(long, value_name = "PORT")]
    pub(crate) redis: Option<u16>,
    /// Speak it on this port for the strong keyspace, in which every request is linearizable: see
    /// `rejoin strong init --help`
    #[arg(long, value_name = "PORT")]
    pub(crate) strong: Option<u16>,
    /// Speak Amazon's S3 protocol on this port: `aws s3 cp FILE s3://BUCKET --endpoint-url URL`
    #[arg(long, value_name = "PORT")]
    pub(crate) s3: Option<u16>,
    /// A file with the keys of S3 clients, in one line: `ACCESS_KEY:SECRET`
    #[arg(long, value_name = "FILE")]
    pub(crate) s3_key: Option<PathBuf>,
    /// The nodes that take part in each S3 request. Clients behind a load balancer need `quorum`
    #[arg(long, value_name = "LEVEL", value_enum, default_value_t)]
    pub(crate) s3_consistency: Consistency,
    /// The directory of the data [default: rejoin-data/PORT]
    #[arg(long, value_name = "DIR")]
    pub(crate) data: Option<PathBuf>,
    /// When a write is acknowledged
    #[arg(long, value_name = "WHEN", default_value = "always")]
    pub(crate) durability: Durability,
    /// The nodes that take part in each request of the clients that choose no level. For strong
    /// consistency, see --strong
    #[arg(long, value_name = "LEVEL", value_enum, default_value_t)]
    pub(crate) consistency: Consistency,
    /// Keep a history of the last days, for `rejoin log` and `rejoin blame`; 0 deletes it
    /// [default: as in the last run; none at first]
    #[arg(long, value_name = "DAYS")]
    pub(crate) keep_history: Option<u32>,
    /// Refuse writes when the process takes more memory, such as 4G [default: no limit]
    #[arg(long, value_name = "BYTES", value_parser = bytes)]
    #[serde(deserialize_with = "file::memory")]
    pub(crate) memory: Option<u64>,
    /// The keys that are evicted to stay within --memory
    #[arg(long, value_name = "POLICY", value_enum, default_value_t)]
    pub(crate) maxmemory_policy: Policy,
    /// The keyspace notifications of both Redis ports, in the letters of Redis: Ex for expired keys [default: none]
    #[arg(long, value_name = "CLASSES", default_value = "", hide_default_value = true)]
    #[serde(deserialize_with = "file::parsed")]
    pub(crate) notify_keyspace_events: EventClasses,
    /// The CPU time after which a Lua script is stopped; one that keeps writing gets ten times as much.
    /// The node does nothing else while one runs
    #[arg(long, value_name = "MILLISECONDS", default_value = "2000")]
    pub(crate) script_timeout: NonZeroU32,
    /// Refuse Lua scripts: EVAL, EVALSHA and SCRIPT
    #[arg(long)]
    pub(crate) no_scripts: bool,
    /// While a member is away, how long a majority keeps expired values, in case that member has
    /// prolonged them
    #[arg(long, value_name = "SECONDS", default_value = "60")]
    pub(crate) expiry_grace: NonZeroU32,
    /// How long it keeps their deadlines, so that the writes of that member expire too. At least the
    /// grace applies
    #[arg(long, value_name = "SECONDS", default_value = "3600")]
    pub(crate) expiry_retention: u32,
    /// The number of shards of a new store. All nodes need the same [default: 1; with --nats, that
    /// of the store there, or 64]
    #[arg(long, value_name = "NUMBER")]
    pub(crate) shards: Option<Sharding>,
    /// Keep the data in NATS JetStream as well. Without a NODE, only the shards in use are in
    /// memory, and --memory closes the others
    #[arg(long, value_name = "URL[,URL]")]
    pub(crate) nats: Option<String>,
    /// The domain of JetStream, if the servers are leaf nodes
    #[arg(long, value_name = "NAME")]
    pub(crate) nats_domain: Option<String>,
    /// How often to check that NATS still has everything
    #[arg(long, value_name = "SECONDS", default_value = "60")]
    pub(crate) nats_audit: NonZeroU32,
    /// The fsync interval of the NATS servers
    #[arg(long, value_name = "SECONDS", default_value = "120")]
    pub(crate) nats_sync: u32,
    /// The address to listen on. Any but a loopback address needs --secret and --password
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1")]
    pub(crate) bind: IpAddr,
    /// The address at which other nodes reach this one [default: `http://localhost:PORT`]
    #[arg(long, value_name = "URL")]
    pub(crate) advertise: Option<Address>,
    /// Connect only to the nodes in the options. The other members still count, and may connect to
    /// this node
    #[arg(long)]
    pub(crate) no_discovery: bool,
    /// A file with a secret that all nodes share. It encrypts the connections between them
    /// [default: the password]
    #[arg(long, value_name = "FILE")]
    pub(crate) secret: Option<PathBuf>,
    /// A file with the password for clients: `AUTH password`, or `Authorization: Bearer password`
    #[arg(long, value_name = "FILE")]
    pub(crate) password: Option<PathBuf>,
    /// A file with the key that signs the tokens of `rejoin token`. It starts the hub for documents, at
    /// ws://HOST:PORT/sync
    #[arg(long, value_name = "FILE")]
    pub(crate) access_key: Option<PathBuf>,
    /// The web origins whose pages may use the hub, such as `https://app.example`, or `*` for all.
    /// Other programs always may [default: none]
    #[arg(long, value_name = "ORIGIN[,ORIGIN]", value_delimiter = ',')]
    pub(crate) hub_origins: Vec<Origin>,
    /// The size beyond which edits of a document are refused [default: 8M]
    #[arg(long, value_name = "BYTES", value_parser = bytes)]
    #[serde(deserialize_with = "file::memory")]
    pub(crate) hub_document_size: Option<u64>,
    /// How many documents a client may have open [default: 1000]
    #[arg(long, value_name = "NUMBER")]
    pub(crate) hub_open_documents: Option<usize>,
    /// The bytes per second that the hub reads from one device [default: 4M]
    #[arg(long, value_name = "BYTES", value_parser = bytes)]
    #[serde(deserialize_with = "file::memory")]
    pub(crate) hub_rate: Option<u64>,
    /// How long a document without clients stays in memory [default: 30]
    #[arg(long, value_name = "SECONDS")]
    pub(crate) hub_linger: Option<u32>,
    /// Let clients bring the edits of other devices, which also lets them forge those. Use it for a
    /// while after restoring a backup
    #[arg(long)]
    pub(crate) hub_accept_foreign_edits: bool,
    /// The certificate of this node and its chain (PEM). All ports then speak TLS. A renewed
    /// certificate needs no restart
    #[arg(long, value_name = "FILE")]
    pub(crate) tls_cert: Option<PathBuf>,
    /// The private key of the certificate (PEM)
    #[arg(long, value_name = "FILE")]
    pub(crate) tls_key: Option<PathBuf>,
    /// The certificate of an authority (PEM). Nodes with https:// addresses and Redis clients must
    /// have a certificate from it. HTTP clients need none [default: the authorities that the system
    /// trusts, and no certificates for Redis clients]
    #[arg(long, value_name = "FILE")]
    pub(crate) tls_ca: Option<PathBuf>,
    /// The format of the log on stderr
    #[arg(long, value_name = "FORMAT", default_value = "text")]
    pub(crate) log_format: LogFormat,
    /// The least severe events in the log: error, warn, info or debug
    #[arg(long, value_name = "LEVEL", default_value = "info")]
    #[serde(deserialize_with = "file::parsed")]
    pub(crate) log_level: Level,
    /// A TOML file with options: `redis = 6000`, and `port` and `peers = ["http://…"]`. Options on
    /// the command line take precedence
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    pub(crate) config: Option<PathBuf>,
}

impl Serve {
    /// Refuses options that contradict each other. They may come from the file as well, so `clap`
    /// cannot check this.
    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        let has_disk = self.durability != Durability::None;
        Err(match &self.advertise {
            // The defaults are safe only as long as other machines cannot connect.
            _ if !self.bind.is_loopback() && (self.secret.is_none() || self.password.is_none()) => {
                ConfigError::Unprotected(self.bind)
            }
            _ if self.keep_history.is_some() && !has_disk => ConfigError::HistoryWithoutDisk,
            // The disks of the nodes repair the engine, and have the shards that leave the memory.
            _ if self.nats.is_some() && !has_disk => ConfigError::NatsWithoutDisk,
            _ if self.nats.is_some() && self.maxmemory_policy != Policy::Noeviction => {
                ConfigError::EvictionWithNats
            }
            _ if self.nats.is_some()
                && [self.consistency, self.s3_consistency].contains(&Consistency::All) =>
            {
                ConfigError::AllWithNats
            }
            _ if self.s3.is_some() && !cfg!(feature = "s3") => ConfigError::BuiltWithoutS3,
            _ if self.s3.is_some() != self.s3_key.is_some() => ConfigError::IncompleteS3,
            _ if self.s3.is_some() && !has_disk => ConfigError::S3WithoutDisk,
            // Such a node lacks the manifests while their shard is closed, and cannot tell which chunks are garbage.
            _ if self.s3.is_some() && self.nats.is_some() && self.peers.is_empty() => {
                ConfigError::S3WithoutLinks
            }
            _ if self.tls_cert.is_some() != self.tls_key.is_some() => ConfigError::IncompleteTls,
            // Other nodes would speak plain HTTP to a port with TLS.
            Some(address) if !address.is_https && self.tls_cert.is_some() => {
                ConfigError::PlainAddress(address.clone())
            }
            _ => return Ok(()),
        })
    }
}

impl Default for Serve {
    fn default() -> Self {
        Serve::parse_from(["serve"])
    }
}

/// The letters of `notify-keyspace-events`, in the order of Redis and with `A` spelt out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EventClasses(pub(crate) Vec<u8>);

impl EventClasses {
    /// The classes for which `A` stands.
    const ALL: &str = "g$lshzxetd";

    /// Returns all classes of writes. `A` leaves out that of new keys.
    pub(crate) fn all() -> Self {
        EventClasses([Self::ALL, "n"].concat().into())
    }
}

impl FromStr for EventClasses {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let known = [Self::ALL, "nKEm"].concat();
        if let Some(wrong) = text.chars().find(|class| *class != 'A' && !known.contains(*class)) {
            return Err(format!("Invalid event class character '{wrong}'. Use 'Ag$lshzxeKEtmdn'."));
        }
        let alias = if text.contains('A') { Self::ALL } else { "" };
        let is_named = |class: &u8| [text, alias].iter().any(|it| it.as_bytes().contains(class));
        Ok(EventClasses(known.bytes().filter(is_named).collect()))
    }
}

impl fmt::Display for EventClasses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(&self.0).replace(Self::ALL, "A"))
    }
}

/// The reason why a node cannot start with its options.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConfigError {
    #[error("--config {0}: {1}")]
    Unreadable(PathBuf, io::Error),
    #[error("--config {file}: line {number}, `{line}`: {problem}")]
    Line { file: PathBuf, number: usize, line: String, problem: String },
    /// The line is not repeated, since it may contain a password.
    #[error("--config {file}: line {number}: expected a known option with a valid value")]
    SecretLine { file: PathBuf, number: usize },
    #[error("--bind {0}: other machines could connect, so --secret and --password are needed")]
    Unprotected(IpAddr),
    #[error("--keep-history: with --durability none, nothing is stored")]
    HistoryWithoutDisk,
    #[error("--nats needs a disk: leave `--durability none` out")]
    NatsWithoutDisk,
    #[error("--maxmemory-policy: with --nats, whole shards leave the memory, and no key is evicted")]
    EvictionWithNats,
    #[error("--consistency all: with --nats, the levels are one and quorum")]
    AllWithNats,
    #[error("--s3: this program was built without it: build it with `--features s3`")]
    BuiltWithoutS3,
    #[error("--s3 and --s3-key: these options are needed together")]
    IncompleteS3,
    #[error("--s3 needs a disk: leave `--durability none` out")]
    S3WithoutDisk,
    #[error("--s3 needs links: give this node the addresses of other nodes beside --nats")]
    S3WithoutLinks,
    #[error("--tls-cert and --tls-key: these options are needed together")]
    IncompleteTls,
    #[error("--advertise {0}: with --tls-cert, it begins with https://")]
    PlainAddress(Address),
}

/// The reason why a text is not the value of an option.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidValue {
    #[error("{0}: an address begins with http:// or https://")]
    Scheme(String),
    #[error("{0}: expected a host and a port, as in http://localhost:5001")]
    Address(String),
    #[error("{0:?} is not a host, as in http://localhost:5001")]
    Host(String),
    #[error("{0:?} is not a port")]
    Port(String),
    #[error("{0:?} is not an origin, which is a scheme and a host without a path, as in https://app.example")]
    Origin(String),
    #[error("the port of this node comes first, as in `rejoin serve 5000`")]
    OwnPort,
    #[error("expected a number of bytes, such as 512M or 4G")]
    Bytes,
    #[error("expected a number of shards from 1 to {}", Sharding::MAX)]
    Shards,
}

/// The keys that are evicted when the memory is full. The names are those of Redis.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Policy {
    /// None: writes are refused
    #[default]
    Noeviction,
    /// The least recently used
    AllkeysLru,
    /// The least frequently used
    AllkeysLfu,
    /// Any
    AllkeysRandom,
    /// The least recently used that have an expiry
    VolatileLru,
    /// The least frequently used that have an expiry
    VolatileLfu,
    /// Any that have an expiry
    VolatileRandom,
    /// Those that expire first
    VolatileTtl,
}

impl Policy {
    pub(crate) fn named(name: &str) -> Option<Self> {
        ValueEnum::from_str(name, true).ok()
    }

    pub(crate) fn name(self) -> String {
        self.to_possible_value().map_or_default(|value| value.get_name().into())
    }

    /// Returns true if only keys with an expiry are evicted.
    pub(crate) fn is_volatile(self) -> bool {
        matches!(self, Self::VolatileLru | Self::VolatileLfu | Self::VolatileRandom | Self::VolatileTtl)
    }
}

/// The number of nodes that take part in a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Consistency {
    /// This node alone
    #[default]
    One,
    /// More than half of all nodes
    Quorum,
    /// All nodes
    All,
}

impl Consistency {
    pub(crate) fn named(name: &str) -> Option<Self> {
        ValueEnum::from_str(name, true).ok()
    }
}

/// The moment at which a write is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Durability {
    /// After its fsync
    #[default]
    Always,
    /// At once; the fsync follows within 50 ms
    Relaxed,
    /// At once; everything is in memory only, and lost when the node stops
    None,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum LogFormat {
    Text,
    Json,
}

/// The number of shards. It is chosen when a store begins, and all nodes have the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "u32")]
pub(crate) struct Sharding(u32);

impl Sharding {
    pub(crate) const MAX: u32 = 16_384;
    /// The number for a new store in an engine. With a million keys, each shard has 16,000.
    #[cfg(feature = "nats")]
    pub(crate) const IN_ENGINE: Self = Sharding(64);
    #[cfg(test)]
    pub(crate) const SIXTEEN: Self = Sharding(16);

    pub(crate) fn count(self) -> usize {
        self.0 as usize
    }
}

impl Default for Sharding {
    fn default() -> Self {
        Sharding(1)
    }
}

impl TryFrom<u32> for Sharding {
    type Error = InvalidValue;

    fn try_from(count: u32) -> Result<Self, InvalidValue> {
        (1..=Sharding::MAX).contains(&count).then_some(Sharding(count)).ok_or(InvalidValue::Shards)
    }
}

impl FromStr for Sharding {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        text.parse().unwrap_or(0_u32).try_into()
    }
}

impl fmt::Display for Sharding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The address of a node, as `http://localhost:5001`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Address {
    pub(crate) is_https: bool,
    pub(crate) host: String,
    pub(crate) port: u16,
}

impl Address {
    /// Returns the address of a node on this machine.
    pub(crate) fn local(port: u16) -> Self {
        Address { is_https: false, host: "localhost".into(), port }
    }

    /// Returns the host without the brackets of an IPv6 address.
    pub(crate) fn bare_host(&self) -> &str {
        self.host.trim_matches(['[', ']'])
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}:{}", if self.is_https { "https" } else { "http" }, self.host, self.port)
    }
}

impl FromStr for Address {
    type Err = InvalidValue;

    fn from_str(url: &str) -> Result<Self, InvalidValue> {
        let (scheme, address) = url.split_once("://").unwrap_or(("http", url));
        if !["http", "https"].contains(&scheme) {
            return Err(InvalidValue::Scheme(url.into()));
        }
        let (host, port) = address
            .trim_end_matches('/')
            // An IPv6 address contains colons as well: `[::1]:5000`.
            .rsplit_once(':')
            .ok_or_else(|| InvalidValue::Address(url.into()))?;
        // The host becomes a part of requests to other nodes, so it must not contain a line break,
        // for instance.
        let is_sound = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:[]".contains(&byte);
        if host.is_empty() || host.len() > 255 || !host.bytes().all(is_sound) {
            return Err(InvalidValue::Host(host.into()));
        }
        let port = port
            .parse()
            .ok()
            // Port 0 stands for any free port, so nobody could connect to it.
            .filter(|port| *port > 0)
            .ok_or_else(|| InvalidValue::Port(port.into()))?;
        // Nodes recognise each other by name, and both names are in use for this machine.
        let host = if host == "127.0.0.1" { "localhost" } else { host }.into();
        Ok(Address { is_https: scheme == "https", host, port })
    }
}

impl TryFrom<String> for Address {
    type Error = InvalidValue;

    fn try_from(url: String) -> Result<Self, InvalidValue> {
        url.parse()
    }
}

/// The origin of web pages, as `https://app.example:8443`, or `*` for all.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Origin(String);

impl Origin {
    /// Returns true if this stands for the header `Origin` of a request.
    pub(crate) fn covers(&self, header: &str) -> bool {
        self.0 == "*" || self.0.eq_ignore_ascii_case(header)
    }
}

impl FromStr for Origin {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let origin = text.trim_end_matches('/');
        match origin.split_once("://") {
            // Browsers leave the default port out.
            Some((scheme, host)) if !host.contains(['/', '*', ' ']) => {
                let port = if scheme == "https" { ":443" } else { ":80" };
                Ok(Origin(origin.strip_suffix(port).unwrap_or(origin).into()))
            }
            None if origin == "*" => Ok(Origin(origin.into())),
            _ => Err(InvalidValue::Origin(text.into())),
        }
    }
}

impl TryFrom<String> for Origin {
    type Error = InvalidValue;

    fn try_from(text: String) -> Result<Self, InvalidValue> {
        text.parse()
    }
}

fn own_port(text: &str) -> Result<u16, InvalidValue> {
    text.parse().map_err(|_| InvalidValue::OwnPort)
}

/// Reads a number of bytes, such as `512M` or `4G`.
pub(crate) fn bytes(text: &str) -> Result<u64, InvalidValue> {
    let unit = text.chars().last().unwrap_or(' ').to_ascii_uppercase();
    // A unit is a power of 1,024: `4G` is 4 GiB.
    let power = "KMGT".find(unit).map_or(0, |at| at as u32 + 1);
    let digits = if power > 0 { &text[..text.len() - 1] } else { text };
    let bytes = digits.parse::<u64>().ok().and_then(|number| number.checked_mul(1 << (10 * power)));
    bytes.ok_or(InvalidValue::Bytes)
}
