//! The options of `rejoin serve`, from the command line and a file.

mod file;

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::str::FromStr;

use lexopt::{Arg, Parser, ValueExt};
use serde::Deserialize;
use tracing::Level;

use crate::keyspace::sharding::Sharding;
use crate::server::log::Format;
use crate::storage::disk::Durability;

pub(crate) const HELP: &str = "\
Runs a node of a key-value store. Each node takes writes, even while it is cut off from the others.
Connected nodes have the same data.

Usage: rejoin serve [PORT] [NODE]... [OPTIONS]    [default port: 5000]

NODE is the address of another node. One is enough: this node learns the others from it, and
remembers them.

Try it, in three terminals:
  rejoin serve 5000 http://localhost:5001 http://localhost:5002
  rejoin serve 5001 http://localhost:5000 http://localhost:5002
  rejoin serve 5002 http://localhost:5000 http://localhost:5001
and in a fourth one:
  curl -X POST -H 'Content-Type: application/json' -d '{\"key\": \"name\", \"value\": \"Alice\"}' http://localhost:5000/write
  curl http://localhost:5001/replicate
Stop a node, write on the others, start it again, and read from it.

Options:
      --redis PORT        Also speak the Redis protocol on this port:
                          `redis-cli -p PORT SET key value EX 60`
      --data DIR          The directory of the data [default: rejoin-data/PORT]
      --durability WHEN   When a write is confirmed [default: always]
                            always    once it is on the disk
                            relaxed   at once; it is on the disk 50 ms later
                            none      at once; everything is in memory only, and lost when the
                                      node stops
      --keep-history DAYS Keep a history of the last days, for `rejoin log` and `rejoin blame`;
                          0 deletes it [default: as in the last run; none at first]
      --memory BYTES      Refuse writes when the process takes more memory, such as 4G
                          [default: no limit]
      --expiry-grace SECONDS
                          While a member is away, how long a majority keeps expired values, in case
                          that member has prolonged them [default: 60]
      --expiry-retention SECONDS
                          How long it keeps their deadlines, so that the writes of that member
                          expire too. At least the grace applies [default: 3600]
      --shards NUMBER     The number of shards of a new store. All nodes need the same
                          [default: 16; with --nats, that of the store there, or 64]
      --nats URL[,URL]    Keep the data in NATS JetStream as well. Without a NODE, only the shards
                          in use are in memory, and --memory closes the others
      --nats-domain NAME  The domain of JetStream, if the servers are leaf nodes
      --nats-audit SECONDS
                          How often to check that NATS still has everything [default: 60]
      --nats-sync SECONDS The time within which NATS writes to its disks [default: 120]
      --bind ADDRESS      The address to listen on [default: 127.0.0.1]. Any other one needs
                          --secret and --password
      --advertise URL     The address at which other nodes reach this one
                          [default: http://localhost:PORT]
      --no-discovery      Connect only to the nodes in the options. The other members still count,
                          and may connect to this node
      --secret FILE       A file with a secret that all nodes share. It encrypts the connections
                          between them [default: the password]
      --password FILE     A file with the password for clients: `AUTH password`, or
                          `Authorization: Bearer password`
      --tls-cert FILE     The certificate of this node and its chain (PEM). Both ports then speak
                          TLS. A renewed certificate needs no restart
      --tls-key FILE      The private key of the certificate (PEM)
      --tls-ca FILE       The certificate of an authority (PEM). Nodes with https:// addresses and
                          Redis clients must have a certificate from it. HTTP clients need none
                          [default: the authorities that the system trusts, and no certificates
                          for Redis clients]
      --log-format FORMAT The form of the log on stderr: text or json [default: text]
      --log-level LEVEL   error, warn, info or debug [default: info]
      --config FILE       A file (TOML) with options: `redis = 6000`, and `port` and
                          `peers = [\"http://…\"]`. Options on the command line take precedence
  -h, --help              Print this
";

/// The options of `rejoin serve`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
// A misspelt option in the file is an error. Otherwise its default would apply unnoticed.
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct Serve {
    pub(crate) port: u16,
    pub(crate) bind: IpAddr,
    /// The other nodes.
    pub(crate) peers: Vec<Address>,
    pub(crate) advertise: Option<Address>,
    /// True if this node connects only to `peers`.
    pub(crate) no_discovery: bool,
    /// The port for the Redis protocol.
    pub(crate) redis: Option<u16>,
    pub(crate) data: Option<PathBuf>,
    #[serde(deserialize_with = "file::parsed")]
    pub(crate) durability: Durability,
    /// The number of days that the history covers; 0 deletes it.
    pub(crate) keep_history: Option<u32>,
    /// The limit for memory, in bytes.
    #[serde(deserialize_with = "file::memory")]
    pub(crate) memory: Option<u64>,
    /// The times for which a majority keeps expired values and their deadlines, in seconds.
    pub(crate) expiry_grace: NonZeroU32,
    pub(crate) expiry_retention: u32,
    pub(crate) shards: Option<Sharding>,
    /// The servers of NATS, separated by commas.
    pub(crate) nats: Option<String>,
    pub(crate) nats_domain: Option<String>,
    /// The times between audits and until the servers have synced, in seconds.
    pub(crate) nats_audit: NonZeroU32,
    pub(crate) nats_sync: u32,
    pub(crate) secret: Option<PathBuf>,
    pub(crate) password: Option<PathBuf>,
    pub(crate) tls_cert: Option<PathBuf>,
    pub(crate) tls_key: Option<PathBuf>,
    pub(crate) tls_ca: Option<PathBuf>,
    #[serde(deserialize_with = "file::parsed")]
    pub(crate) log_format: Format,
    #[serde(deserialize_with = "file::parsed")]
    pub(crate) log_level: Level,
}

impl Default for Serve {
    fn default() -> Self {
        Serve {
            port: 5000,
            bind: Ipv4Addr::LOCALHOST.into(),
            peers: Vec::new(),
            advertise: None,
            no_discovery: false,
            redis: None,
            data: None,
            durability: Durability::Always,
            keep_history: None,
            memory: None,
            expiry_grace: const { NonZeroU32::new(60).unwrap() },
            expiry_retention: 3_600,
            shards: None,
            nats: None,
            nats_domain: None,
            nats_audit: const { NonZeroU32::new(60).unwrap() },
            nats_sync: 120,
            secret: None,
            password: None,
            tls_cert: None,
            tls_key: None,
            tls_ca: None,
            log_format: Format::Text,
            log_level: Level::INFO,
        }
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
    type Err = String;

    fn from_str(url: &str) -> Result<Self, String> {
        let (scheme, address) = url.split_once("://").unwrap_or(("http", url));
        if !["http", "https"].contains(&scheme) {
            return Err(format!("{url}: an address begins with http:// or https://"));
        }
        let (host, port) = address
            .trim_end_matches('/')
            // An IPv6 address contains colons as well: `[::1]:5000`.
            .rsplit_once(':')
            .ok_or_else(|| format!("{url}: expected a host and a port, as in http://localhost:5001"))?;
        // The host becomes a part of requests to other nodes, so it must not contain a line break,
        // for instance.
        let is_sound = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:[]".contains(&byte);
        if host.is_empty() || host.len() > 255 || !host.bytes().all(is_sound) {
            return Err(format!("{url}: {host:?} is not a host, as in http://localhost:5001"));
        }
        let port = port
            .parse()
            .ok()
            // Port 0 stands for any free port, so nobody could connect to it.
            .filter(|port| *port > 0)
            .ok_or_else(|| format!("{url}: {port} is not a port"))?;
        // Nodes recognise each other by name, and both names are in use for this machine.
        let host = if host == "127.0.0.1" { "localhost" } else { host }.into();
        Ok(Address { is_https: scheme == "https", host, port })
    }
}

impl TryFrom<String> for Address {
    type Error = String;

    fn try_from(url: String) -> Result<Self, String> {
        url.parse()
    }
}

impl FromStr for Durability {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        match text {
            "always" => Ok(Durability::Always),
            "relaxed" => Ok(Durability::Relaxed),
            "none" => Ok(Durability::None),
            _ => Err("expected always, relaxed or none"),
        }
    }
}

/// Reads the options. Returns `None` if `--help` is among them.
pub(crate) fn parse(parser: Parser) -> Result<Option<Serve>, lexopt::Error> {
    let mut file = None;
    let serve = replace(Serve::default(), parser.clone(), &mut file)?;
    // The name of the file is known only after all options are read. They are then read once more,
    // so that they replace those of the file.
    let serve = match &file {
        Some(path) if serve.is_some() => replace(file::read(path)?, parser, &mut None)?,
        _ => serve,
    };
    serve.map(checked).transpose()
}

/// Replaces options by those of the command line. Returns `None` if `--help` is among them.
fn replace(
    mut serve: Serve,
    mut parser: Parser,
    config: &mut Option<PathBuf>,
) -> Result<Option<Serve>, lexopt::Error> {
    let (mut has_port, mut peers) = (false, Vec::new());
    while let Some(arg) = parser.next()? {
        match arg {
            Arg::Short('h') | Arg::Long("help") => return Ok(None),
            Arg::Long("config") => *config = Some(parser.value()?.into()),
            Arg::Long("redis") => serve.redis = Some(value(&mut parser, "redis")?),
            Arg::Long("data") => serve.data = Some(parser.value()?.into()),
            Arg::Long("bind") => serve.bind = value(&mut parser, "bind")?,
            Arg::Long("advertise") => serve.advertise = Some(value(&mut parser, "advertise")?),
            Arg::Long("no-discovery") => serve.no_discovery = true,
            Arg::Long("secret") => serve.secret = Some(parser.value()?.into()),
            Arg::Long("password") => serve.password = Some(parser.value()?.into()),
            Arg::Long("tls-cert") => serve.tls_cert = Some(parser.value()?.into()),
            Arg::Long("tls-key") => serve.tls_key = Some(parser.value()?.into()),
            Arg::Long("tls-ca") => serve.tls_ca = Some(parser.value()?.into()),
            Arg::Long("log-format") => serve.log_format = value(&mut parser, "log-format")?,
            Arg::Long("log-level") => serve.log_level = value(&mut parser, "log-level")?,
            Arg::Long("expiry-grace") => serve.expiry_grace = value(&mut parser, "expiry-grace")?,
            Arg::Long("expiry-retention") => serve.expiry_retention = value(&mut parser, "expiry-retention")?,
            Arg::Long("shards") => serve.shards = Some(value(&mut parser, "shards")?),
            Arg::Long("nats") => serve.nats = Some(parser.value()?.string()?),
            Arg::Long("nats-domain") => serve.nats_domain = Some(parser.value()?.string()?),
            Arg::Long("nats-audit") => serve.nats_audit = value(&mut parser, "nats-audit")?,
            Arg::Long("nats-sync") => serve.nats_sync = value(&mut parser, "nats-sync")?,
            Arg::Long("memory") => {
                let text = parser.value()?.string()?;
                serve.memory = Some(bytes(&text).map_err(|error| format!("--memory {text}: {error}"))?);
            }
            Arg::Long("keep-history") => serve.keep_history = Some(value(&mut parser, "keep-history")?),
            Arg::Long("durability") => serve.durability = value(&mut parser, "durability")?,
            Arg::Value(port) if !has_port => {
                let port = port.string()?;
                serve.port = port.parse().map_err(|_| {
                    format!("{port}: the port of this node comes first, as in `rejoin serve 5000`")
                })?;
                has_port = true;
            }
            Arg::Value(peer) => peers.push(peer.string()?.parse()?),
            other => return Err(other.unexpected()),
        }
    }
    // Nodes on the command line replace the whole list of the file.
    if !peers.is_empty() {
        serve.peers = peers;
    }
    Ok(Some(serve))
}

/// Refuses options that contradict each other.
fn checked(serve: Serve) -> Result<Serve, lexopt::Error> {
    // The defaults are safe only as long as other machines cannot connect.
    if !serve.bind.is_loopback() && (serve.secret.is_none() || serve.password.is_none()) {
        let bind = serve.bind;
        return Err(format!(
            "--bind {bind}: other machines could connect, so --secret and --password are needed"
        )
        .into());
    }
    if serve.keep_history.is_some() && serve.durability == Durability::None {
        return Err("--keep-history: with --durability none, nothing is stored".into());
    }
    // The disks of the nodes repair the engine, and have the shards that leave the memory.
    if serve.nats.is_some() && serve.durability == Durability::None {
        return Err("--nats needs a disk: leave `--durability none` out".into());
    }
    if serve.tls_cert.is_some() != serve.tls_key.is_some() {
        return Err("--tls-cert and --tls-key: these options are needed together".into());
    }
    // Other nodes would speak plain HTTP to a port with TLS.
    if let Some(address) = serve.advertise.as_ref().filter(|address| !address.is_https)
        && serve.tls_cert.is_some()
    {
        return Err(format!("--advertise {address}: with --tls-cert, it begins with https://").into());
    }
    Ok(serve)
}

fn value<T: FromStr<Err: fmt::Display>>(parser: &mut Parser, option: &str) -> Result<T, lexopt::Error> {
    let value = parser.value()?.string()?;
    value.parse().map_err(|error| format!("--{option} {value}: {error}").into())
}

/// Reads a number of bytes, such as `512M` or `4G`.
pub(crate) fn bytes(text: &str) -> Result<u64, &'static str> {
    let unit = text.chars().last().unwrap_or(' ').to_ascii_uppercase();
    // A unit is a power of 1,024: `4G` is 4 GiB.
    let power = "KMGT".find(unit).map_or(0, |at| at as u32 + 1);
    let digits = if power > 0 { &text[..text.len() - 1] } else { text };
    let bytes = digits.parse::<u64>().ok().and_then(|number| number.checked_mul(1 << (10 * power)));
    bytes.ok_or("expected a number of bytes, such as 512M or 4G")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(args: &str) -> Result<Option<Serve>, String> {
        parse(Parser::from_args(args.split_whitespace())).map_err(|error| error.to_string())
    }

    #[test]
    fn options_are_read() {
        let secure = Address { is_https: true, host: "[::1]".into(), port: 5003 };
        let expected = Serve {
            peers: vec![Address::local(5001), Address::local(5002), secure],
            redis: Some(6000),
            data: Some("here".into()),
            durability: Durability::Relaxed,
            keep_history: Some(30),
            memory: Some(4 << 30),
            ..Serve::default()
        };
        let args = "5000 http://localhost:5001 127.0.0.1:5002/ https://[::1]:5003 --redis 6000 --data here --durability relaxed --keep-history 30 --memory 4G";
        assert_eq!(parsed(args), Ok(Some(expected)));
        assert!(parsed("--bind 0.0.0.0 --secret s --password p").is_ok());
        assert_eq!(parsed("5000 --help"), Ok(None));
    }

    #[test]
    fn wrong_options_are_named() {
        for (args, says) in [
            ("tea", "comes first"),
            ("70000", "comes first"),
            ("5000 localhost", "a host and a port"),
            ("5000 http://localhost:tea", "not a port"),
            ("5000 ftp://localhost:5001", "http:// or https://"),
            ("--tls-cert a", "together"),
            ("--tls-cert a --tls-key b --advertise one:5000", "https://"),
            ("5000 http://a\u{0}b:5001", "not a host"),
            ("--bind 0.0.0.0", "--secret and --password"),
            ("--bind here", "--bind here"),
            ("--memory tea", "such as 512M"),
            ("--keep-history tea", "--keep-history tea"),
            ("--keep-history 3 --durability none", "nothing is stored"),
            ("--durability never", "always, relaxed or none"),
            ("--nats here --durability none", "needs a disk"),
            ("--nats-audit 0", "--nats-audit 0"),
            ("--expiry-grace 0", "--expiry-grace 0"),
            ("--shards 0", "from 1 to"),
            ("--log-format xml", "text or json"),
            ("--loud", "--loud"),
        ] {
            let message = parsed(args).unwrap_err();
            assert!(message.contains(says), "{args}: {message}");
        }
    }
}
