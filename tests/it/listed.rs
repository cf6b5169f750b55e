//! Each data type that `src/types.rs` exports is in every list that must be complete.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use Kind::{All, Causal, Plain};
use Lines::{Code, Table, With};

/// Exported names that are not data types: errors, a value, the place of an item, and another name
/// for a `ListOf` registers.
const OTHERS: [&str; 5] = ["MovableList", "NotEnough", "Overflow", "Place", "Total"];

/// The lists: a file or folder, the part of it, the types that must be there, and the exceptions.
const LISTS: &[(&str, Lines, Kind, &[&str])] = &[
    ("src/lib.rs", Code, All, &[]),
    ("src/types.rs", Table("**Causal types**"), Causal, &[]),
    ("src/types.rs", Table("**Plain types**"), Plain, &[]),
    ("src/types.rs", Table("# Reading and writing"), All, &[]),
    ("src/types.rs", Table("# Costs"), All, &[]),
    ("src/types/outside.rs", Code, Causal, &[]),
    ("src/observe.rs", Table(""), Causal, &[]),
    ("README.md", Table("## The types"), All, &[]),
    ("docs/format.md", Table("## The head"), Causal, &[]),
    ("docs/format.md", Table("### Plain types"), Plain, &[]),
    // The table shows how the facts of a leaf are read. Sequences have no leaf, and the others
    // consist of types in the table.
    (
        "docs/how_it_works.md",
        Table("## Facts and kills"),
        Causal,
        &["List", "ListOf", "LwwMap", "Map", "MovableTree", "RichText", "Text"],
    ),
    ("tests/it/codec/golden.rs", Code, All, &[]),
    ("tests/it/reading.rs", Code, All, &[]),
    ("tests/it/semantics/alone.rs", Code, All, &[]),
    ("tests/laws/histories.rs", Code, All, &[]),
    // The records in these two contain each type. One derives `Observe`.
    ("tests/laws/undo.rs", Code, Causal, &[]),
    ("tests/laws/observe.rs", Code, Causal, &[]),
    // The specifications. Those of sequences are beside the code, in `src/kernel/seq/tests.rs` and
    // `src/types/rich_text/tests.rs`.
    ("tests/laws", With(", reads "), All, &["List", "RichText", "Text"]),
    // A `Lowest` has the same bytes as a `Highest`.
    ("fuzz/src/codec.rs", Code, All, &["Lowest"]),
    ("fuzz/src/decode.rs", Code, All, &[]),
    // `Shape` in `fuzz/src/wire.rs` has neither sequences nor places.
    ("fuzz/src/roots.rs", Code, Causal, &["List", "ListOf", "MovableTree", "RichText", "Text"]),
];

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    All,
    Causal,
    Plain,
}

/// The lines of a file that count as a list.
#[derive(Clone, Copy, Debug)]
enum Lines {
    /// All except comments.
    Code,
    /// The rows of the tables below a heading; in the whole file if the heading is empty.
    Table(&'static str),
    /// Those that contain this text.
    With(&'static str),
}

impl Lines {
    /// Returns the names in these lines of a file.
    fn names(self, text: &str) -> BTreeSet<&str> {
        let words = |text| str::split(text, |c: char| !c.is_alphanumeric() && c != '_');
        let code = || text.lines().filter(|line| !line.trim_start().starts_with("//"));
        match self {
            Code => code().flat_map(words).collect(),
            With(part) => code().filter(|line| line.contains(part)).flat_map(words).collect(),
            Table(heading) => {
                let lines = text.lines().map(|line| line.strip_prefix("//! ").unwrap_or(line));
                let below = lines.skip_while(|line| !line.starts_with(heading)).skip(1);
                below
                    .take_while(|line| heading.is_empty() || !line.starts_with(['#', '*']))
                    .filter(|line| line.starts_with('|'))
                    // Names are in code spans, since `List` and `Map` are also words.
                    .flat_map(|line| line.split('`').skip(1).step_by(2))
                    .filter_map(|span| words(span).next())
                    .collect()
            }
        }
    }
}

/// Returns the text of a file, or of all files in a folder.
fn read(path: &Path) -> String {
    if path.is_dir() {
        let files = fs::read_dir(path).unwrap().map(|file| file.unwrap().path());
        return files.filter(|file| file.is_file()).map(|file| read(&file)).collect();
    }
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

#[test]
fn each_data_type_is_in_every_list() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let types = read(&root.join("src/types.rs"));
    let exported: BTreeSet<&str> = types
        .split("\npub use ")
        .skip(1)
        .filter_map(|import| import.split(';').next()?.split_once("::"))
        .flat_map(|(_, names)| names.split(['{', '}', ',']).map(str::trim))
        .filter(|name| !name.is_empty() && !OTHERS.contains(name))
        .collect();
    assert!(exported.len() > 20);
    let plain = Table("**Plain types**").names(&types);

    let mut wrong = Vec::new();
    for (path, lines, kind, exceptions) in LISTS {
        if path.starts_with("fuzz") && !root.join("fuzz").exists() {
            continue; // The published package comes without.
        }
        let text = read(&root.join(path));
        let names = lines.names(&text);
        let is_listed = |name: &&&str| *kind == All || (*kind == Plain) == plain.contains(**name);
        for name in exported.iter().filter(is_listed) {
            match (names.contains(name), exceptions.contains(name)) {
                (false, false) => wrong.push(format!("{path}: `{name}` is missing in {lines:?}")),
                (true, true) => wrong.push(format!("{path}: `{name}` is there, so it is not an exception")),
                _ => {}
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
