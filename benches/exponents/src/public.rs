//! The public operations, from `docs/public.txt`, so that none is forgotten.

use std::collections::{BTreeMap, BTreeSet};

/// Operations that need no row, with the reason: all functions of a type, or one.
const EXEMPT: &[(&str, &str)] = &[
    (
        "Dot HybridClock Mint PeerName Random ReplicaId Stamp Ticks Total Uuid Delay Network Stats Membership",
        "their values have one size, and nothing that they do has a loop",
    ),
    (
        "ClockError DecodeError EditError Failure Full Law NotEnough Overflow LinkError Unchanged Violation DecodeErrorKind",
        "errors, which only return their parts",
    ),
    ("Config Faults InboxLimits Limits LogBounds Options Shape", "settings, of one size"),
    (
        "Draft Editable Element Mirror Newtype Pack Plain Root DotStore Subject Workload",
        "implemented by types, and called by the operations that have rows",
    ),
    ("Hand::now", "returns a number"),
    ("SimulatedDisk Folder::open_simulated", "files in memory, for tests"),
    ("Link::random Swarm::random", "draw a number for `new`"),
    ("laws::exhaust", "tries all histories: exponential, as documented"),
    ("Crdt Lattice OpBased", "see the types that have them"),
    ("Event Input Output EditContext Kept", "arguments of such implementations, which use them part by part"),
];

/// Traits whose functions are operations of the types that implement them, if this was not derived.
const OPERATIONS: &[(&str, &str)] = &[
    ("Clone", "clone"),
    ("Codec", "encode decode"),
    ("Crdt", "apply"),
    ("Debug", "fmt"),
    ("Deserialize", "deserialize"),
    ("Extend", "extend"),
    ("FromIterator", "from_iter"),
    ("Lattice", "join"),
    ("OpBased", "effect"),
    ("PartialEq", "eq"),
    ("PartialOrd", "partial_cmp"),
    ("Serialize", "serialize"),
];

/// Returns the functions that a row names: `Type::one other, Another::third`.
pub fn named(operations: &str) -> impl Iterator<Item = String> + '_ {
    operations.split(", ").flat_map(|of_one| {
        let (owner, functions) = of_one.split_once("::").unwrap_or((of_one, ""));
        functions.split(' ').map(move |function| format!("{owner}::{function}"))
    })
}

/// Returns the public operations without a row, and the names in rows that are not public
/// operations.
pub fn compare(list: &str, rows: impl Iterator<Item = &'static str>) -> Vec<String> {
    let found = operations(list);
    let rows: BTreeSet<String> = rows.flat_map(named).collect();
    let exempt: BTreeMap<&str, &str> =
        EXEMPT.iter().flat_map(|(names, reason)| names.split(' ').map(|name| (name, *reason))).collect();
    let is_exempt = |operation: &String| {
        let owner = operation.split_once("::").map_or("", |(owner, _)| owner);
        exempt.contains_key(owner) || exempt.contains_key(&**operation)
    };
    let missing = found.difference(&rows).filter(|operation| !is_exempt(operation));
    // Derived functions, and those of other crates' types, may have rows but need none.
    let is_of_a_trait = |operation: &&String| {
        let function = operation.split_once("::").map_or("", |(_, function)| function);
        OPERATIONS.iter().any(|(_, functions)| functions.split(' ').any(|known| known == function))
    };
    let unknown = rows.difference(&found).filter(|operation| !is_of_a_trait(operation));
    let missing = missing.map(|operation| format!("{operation} has no row"));
    missing.chain(unknown.map(|operation| format!("{operation} is not a public operation"))).collect()
}

fn operations(list: &str) -> BTreeSet<String> {
    let types: BTreeSet<&str> = list.lines().filter_map(declared).collect();
    list.lines().flat_map(|line| operations_of(line, &types)).collect()
}

/// Returns the name of the type that a line declares.
fn declared(line: &str) -> Option<&str> {
    let (_, path) = line.split_once(" struct ").or_else(|| line.split_once(" enum "))?;
    Some(last(path.split([' ', '(', '<']).next()?))
}

/// Returns the operations in a line: a function, or those of a trait that a type of this crate
/// implements.
fn operations_of(line: &str, types: &BTreeSet<&str>) -> Vec<String> {
    if let Some(implementation) = line.strip_prefix("impl") {
        let Some((of, owner)) = implementation.split_once(" for ") else { return Vec::new() };
        let (of, owner) = (name(last(of)), name(last(owner.split(" where ").next().unwrap_or(owner))));
        if !types.contains(owner.split('<').next().unwrap_or_default()) {
            return Vec::new();
        }
        let functions = OPERATIONS.iter().find(|(name, _)| *name == of);
        let functions = functions.into_iter().flat_map(|(_, functions)| functions.split(' '));
        return functions.map(|function| format!("{owner}::{function}")).collect();
    }
    let Some((_, function)) = line.split_once("fn ").filter(|(before, _)| before.starts_with("pub ")) else {
        return Vec::new();
    };
    let path = function.split('(').next().unwrap_or(function);
    let function = name(last(path));
    let owner = path.strip_suffix(last(path)).and_then(|path| path.strip_suffix("::"));
    vec![format!("{}::{function}", name(last(owner.unwrap_or("rejoin"))))]
}

/// Returns the last part of a path, with its parameters.
fn last(path: &str) -> &str {
    let mut depth = 0;
    let mut start = 0;
    for (at, letter) in path.char_indices() {
        match letter {
            '<' => depth += 1,
            '>' => depth -= 1,
            // A parameter may have a path of its own.
            ':' | ' ' if depth == 0 => start = at + 1,
            _ => {}
        }
    }
    &path[start..]
}

/// Removes the parameters; for a handle, all but the type that it points to.
fn name(part: &str) -> String {
    let (name, parameters) = part.split_once('<').unwrap_or((part, ""));
    if name != "Edit" {
        return name.to_owned();
    }
    let target = parameters.split([',', '<', '>', ' ']).filter(|part| !part.is_empty()).nth(1);
    format!("Edit<{}>", target.map(last).filter(|target| target.len() > 1).unwrap_or("_"))
}
