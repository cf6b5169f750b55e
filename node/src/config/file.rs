//! The file that `--config` names. Its keys are the names of the options.

use std::fmt;
use std::fs;
use std::path::Path;
use std::str::FromStr;

use serde::de::Error;
use serde::{Deserialize, Deserializer};

use super::{ConfigError, Serve, bytes};

/// Reads the options in a file. Options that are missing there have their defaults.
pub(crate) fn read(file: &Path) -> Result<Serve, ConfigError> {
    let text = fs::read_to_string(file).map_err(|error| ConfigError::Unreadable(file.into(), error))?;
    toml::from_str(&text).map_err(|error| {
        // The parser reports a byte offset, and people look for a line.
        let begin = error.span().map_or(0, |span| span.start.min(text.len()));
        let number = text.get(..begin).unwrap_or_default().matches('\n').count();
        let line = text.lines().nth(number).unwrap_or_default().trim();
        // The message names Rust types.
        let problem = error.message().replace("u16", "a port").replace("path string", "the name of a file");
        // The address of NATS may contain a password.
        if line.contains('@') {
            return ConfigError::SecretLine { file: file.into(), number: number + 1 };
        }
        ConfigError::Line { file: file.into(), number: number + 1, line: line.into(), problem }
    })
}

/// Reads a value in its form on the command line.
pub(crate) fn parsed<'de, D: Deserializer<'de>, T: FromStr<Err: fmt::Display>>(
    value: D,
) -> Result<T, D::Error> {
    String::deserialize(value)?.parse().map_err(D::Error::custom)
}

/// Reads a number of bytes, with a unit or without.
pub(crate) fn memory<'de, D: Deserializer<'de>>(value: D) -> Result<Option<u64>, D::Error> {
    let value = toml::Value::deserialize(value)?;
    let number = value.as_integer().map(|number| number.to_string());
    let text = number.as_deref().or(value.as_str()).unwrap_or_default();
    bytes(text).map(Some).map_err(D::Error::custom)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::config::{Address, Durability};

    fn parse(text: &str) -> Result<Serve, String> {
        static NEXT: std::sync::atomic::AtomicU32 = std::sync::atomic::AtomicU32::new(0);
        let number = NEXT.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let file = std::env::temp_dir().join(format!("rejoin-config-{}-{number}", std::process::id()));
        fs::write(&file, text).unwrap();
        let options = read(&file).map_err(|error| error.to_string());
        fs::remove_file(&file).unwrap();
        options
    }

    #[test]
    fn a_file_says_the_same_as_the_options() {
        let text = r#"
            port = 5005
            peers = ["http://localhost:5001", "https://two:5000"]
            bind = "::1"
            redis = 6005
            durability = "relaxed"
            memory = "4G"
            tls-ca = "ca.pem"
        "#;
        let expected = Serve {
            port: 5005,
            peers: vec![Address::local(5001), "https://two:5000".parse().unwrap()],
            bind: "::1".parse().unwrap(),
            redis: Some(6005),
            durability: Durability::Relaxed,
            memory: Some(4 << 30),
            tls_ca: Some("ca.pem".into()),
            ..Serve::default()
        };
        assert_eq!(parse(text), Ok(expected));
        assert_eq!(parse("memory = 1000").unwrap().memory, Some(1_000));
        assert_eq!(parse(""), Ok(Serve::default()));
    }

    #[test]
    fn the_example_has_all_options() {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy/rejoin.toml");
        let options = read(&file).unwrap();
        assert_eq!((options.port, options.peers.len(), options.redis), (5000, 2, Some(6379)));
        let text = fs::read_to_string(file).unwrap();
        let command = Serve::command();
        let names = command.get_arguments().filter_map(clap::Arg::get_long);
        let missing: Vec<_> = names
            .filter(|name| {
                *name != "config"
                    && !text.contains(&format!("\n{name} = "))
                    && !text.contains(&format!("\n# {name} = "))
            })
            .collect();
        assert!(missing.is_empty(), "{missing:?}");
    }

    #[test]
    fn a_mistake_is_named_with_its_line() {
        for (text, says) in [
            ("port = 5000\nprot = 1", "line 2, `prot = 1`: unknown field `prot`, expected one of `port`"),
            ("port = \"tea\"", "line 1, `port = \"tea\"`: invalid type: string \"tea\", expected a port"),
            ("redis = 70000", "integer `70000`, expected a port"),
            ("data = 5", "expected the name of a file"),
            ("\n\npeers = [\"here\"]", "line 3, `peers = [\"here\"]`: here: expected a host and a port"),
            ("durability = \"never\"", "`always`, `relaxed`, `none`"),
            ("memory = \"tea\"", "such as 512M"),
            ("bind = \"here\"", "invalid IP address"),
            ("nats = user:secret@here", "line 1: expected a known option"),
            ("port 5000", "line 1, `port 5000`: "),
        ] {
            let message = parse(text).unwrap_err();
            assert!(message.starts_with("--config ") && message.contains(says), "{message}");
            assert!(!message.contains('\n'), "{message}");
        }
        let missing = read(Path::new("nowhere.toml")).unwrap_err().to_string();
        assert!(missing.starts_with("--config nowhere.toml: No such"));
    }
}
