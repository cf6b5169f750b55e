//! Checks that the imports of the node point one way: between the layers, as ARCHITECTURE.md lists
//! them, and between sibling modules. A module and its own children may refer to each other.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Each module uses only those after it. The protocols are siblings, and do not use each other.
const LAYERS: &[&str] = &[
    "cli",
    "server",
    "api",
    "objects",
    "raft",
    "peers",
    "documents",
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
    "hex",
];

/// The files that are compiled only for tests, which may use any layer.
const TESTS: &[&str] = &["tests.rs", "tests", "overload.rs", "simulation.rs", "layers.rs"];

/// The only circle, that of the command table: a command is a function of the client's session, and a
/// session remembers rows of the table.
const COMMAND_TABLE: [&str; 2] =
    ["api/redis/client -> api/redis/commands", "api/redis/commands -> api/redis/client"];

/// The source of each module, by its path, such as `api/http/keys`.
type Modules = BTreeMap<String, String>;

fn modules() -> Modules {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let module = |file: PathBuf| {
        let name = file.strip_prefix(&root).unwrap().with_extension("");
        (name.to_string_lossy().replace('\\', "/"), fs::read_to_string(&file).unwrap())
    };
    sources(&root).into_iter().map(module).collect()
}

fn sources(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let paths = paths.filter(|path| !TESTS.iter().any(|name| path.ends_with(name)));
    let files = paths.flat_map(|path| if path.is_dir() { sources(&path) } else { vec![path] });
    files.filter(|path| path.extension().is_some_and(|extension| extension == "rs")).collect()
}

/// Returns the lines of a source, without its comments and tests.
fn code(source: &str) -> impl Iterator<Item = &str> {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    code.lines().filter(|line| !line.trim_start().starts_with("//"))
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
    let is_wrong = |line: &&str| {
        !line.split("crate::").skip(1).all(is_allowed)
            || line.contains(&escape)
            || *line == "impl Db {" && own[0] != "db"
    };
    code(source).filter(is_wrong).collect()
}

/// Returns the paths in a source that begin with `crate`, `super` or `self`, from the root of the crate.
/// `crate::a::{b, c::D}` yields `a/b` and `a/c/D`.
fn paths(module: &str, source: &str) -> Vec<String> {
    let text = code(source).collect::<String>().replace("::", "/");
    let is_name = |c: char| c.is_alphanumeric() || "_/".contains(c);
    let (mut found, mut groups) = (Vec::new(), Vec::<String>::new());
    for token in text.split_inclusive(|c| !is_name(c)) {
        let prefix = groups.last().map_or("", String::as_str);
        let path = format!("{prefix}{}", token.trim_end_matches(|c| !is_name(c)));
        if token.ends_with("/{") {
            groups.push(path);
            continue;
        }
        if token.ends_with('}') {
            groups.pop();
        }
        if ["crate/", "super/", "self/"].iter().any(|start| path.starts_with(start)) {
            let mut names: Vec<&str> = module.split('/').collect();
            for name in path.split('/') {
                match name {
                    "crate" => names.clear(),
                    "super" => _ = names.pop(),
                    "self" | "" => {}
                    name => names.push(name),
                }
            }
            found.push(names.join("/"));
        }
    }
    found
}

/// Returns the imports between siblings that are part of a circle. An import of a module counts for
/// its ancestors, and a name that a parent imports counts for the module that it comes from.
fn circles(modules: &Modules) -> Vec<String> {
    let all: BTreeMap<&str, Vec<String>> =
        modules.iter().map(|(module, source)| (&**module, paths(module, source))).collect();
    let origin = |path: &str| {
        let (parent, name) = path.rsplit_once('/').filter(|_| !modules.contains_key(path))?;
        all.get(parent)?.iter().find(|other| *other != path && other.ends_with(&format!("/{name}")))
    };
    let mut imports = BTreeSet::new();
    for (module, path) in all.iter().flat_map(|(module, paths)| paths.iter().map(move |path| (module, path)))
    {
        let [from, to] =
            [module, &**origin(path).unwrap_or(path)].map(|path| path.split('/').collect::<Vec<_>>());
        if let Some(fork) = from.iter().zip(&to).position(|(one, other)| one != other) {
            imports.insert([from, to].map(|names| names[..=fork].join("/")));
        }
    }
    let is_in_circle = |[start, next]: &&[String; 2]| {
        let (mut reached, mut open) = (BTreeSet::new(), vec![next]);
        while let Some(module) = open.pop() {
            let targets = imports.iter().filter(|[from, _]| from == module).map(|[_, to]| to);
            open.extend(targets.filter(|to| reached.insert(*to)));
        }
        reached.contains(start)
    };
    imports.iter().filter(is_in_circle).map(|import| import.join(" -> ")).collect()
}

#[test]
fn imports_point_one_way() {
    for (module, source) in modules() {
        assert_eq!(violations(&module, &source), [""; 0], "in {module}");
    }
}

#[test]
fn only_the_command_table_has_a_circle() {
    assert_eq!(circles(&modules()), COMMAND_TABLE);
}

#[test]
fn circles_are_found() {
    let others = [
        ("db", "use self::a::A; pub(crate) use self::b::B; struct Db;"),
        ("db/a", "use super::{Db, b::B};"),
        ("db/b", "use crate::db::c::C;"),
        ("db/c", "use self::child::C;"),
    ];
    for (source, imports) in [
        ("use crate::db::Db; use super::C;", 0),
        ("// use crate::db::a::A;", 0),
        ("use crate::db::b::B;", 2),
        ("use crate::db::{\n    Db,\n    b::{self, B},\n};", 2),
        ("use super::super::B;", 2),
        ("fn f() { crate::db::a::run() }", 3),
    ] {
        let all = others.into_iter().chain([("db/c/child", source)]);
        let modules = all.map(|(module, source)| (module.into(), source.into())).collect();
        assert_eq!(circles(&modules).len(), imports, "{source}");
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
