//! Checks that the imports of the node point one way, as ARCHITECTURE.md lists its modules.

use std::fs;
use std::path::{Path, PathBuf};

/// Each module uses only those after it. The protocols are siblings, and do not use each other.
const LAYERS: &[&str] = &[
    "cli",
    "server",
    "api",
    "peers",
    "db",
    "jetstream",
    "cluster",
    "storage",
    "keyspace",
    "tls",
    "config",
    "metrics",
    "error",
    "system",
    "ticket",
];

/// The files that are compiled only for tests, which may use any layer.
const TESTS: &[&str] = &["tests.rs", "tests", "overload.rs", "simulation.rs", "layers.rs"];

fn sources(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let paths = paths.filter(|path| !TESTS.iter().any(|name| path.ends_with(name)));
    let files = paths.flat_map(|path| if path.is_dir() { sources(&path) } else { vec![path] });
    files.filter(|path| path.extension().is_some_and(|extension| extension == "rs")).collect()
}

/// Returns the lines of a module, such as `api/http/keys`, that break a rule.
fn violations<'a>(module: &str, source: &'a str) -> Vec<&'a str> {
    let own: Vec<&str> = module.split('/').collect();
    let rank = |name: &str| LAYERS.iter().position(|layer| *layer == name);
    let is_allowed = |path: &str| {
        let names =
            path.split(|c: char| !c.is_alphanumeric() && !"_:".contains(c)).next().unwrap_or_default();
        match names.split("::").collect::<Vec<_>>()[..] {
            ["api", protocol, ..] if own[0] == "api" => own.get(1) == Some(&protocol),
            // `crate::{..}` has no rank, since it would hide its modules.
            [layer, ..] => rank(own[0]).is_some_and(|own| rank(layer) >= Some(own)),
            [] => false,
        }
    };
    // A path with `super` must stay within its layer or protocol.
    let escape = "super::".repeat(own.len() - usize::from(own[0] == "api" && own.len() > 1));
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default().lines();
    let code = code.filter(|line| !line.trim_start().starts_with("//"));
    let is_wrong = |line: &&str| {
        !line.split("crate::").skip(1).all(is_allowed)
            || line.contains(&escape)
            || *line == "impl Db {" && own[0] != "db"
    };
    code.filter(is_wrong).collect()
}

#[test]
fn imports_point_one_way() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    for file in sources(&root) {
        let module =
            file.strip_prefix(&root).unwrap().with_extension("").to_string_lossy().replace('\\', "/");
        let source = fs::read_to_string(&file).unwrap();
        assert_eq!(violations(&module, &source), [""; 0], "in {module}");
    }
}

#[test]
fn wrong_imports_are_found() {
    for (module, line, is_wrong) in [
        ("db/request", "use crate::cluster::Cluster;", false),
        ("cluster/quorum", "use crate::db::Db;", true),
        ("cluster/quorum", "impl Db {", true),
        ("api/http/keys", "use crate::api::redis::Connections;", true),
        ("api/http", "use super::redis::Connections;", true),
        ("keyspace", "use crate::{db, error};", true),
        ("unlisted", "use crate::error::Error;", true),
    ] {
        assert_eq!(violations(module, line).len(), usize::from(is_wrong), "{module}: {line}");
    }
}
