//! Prints the public items of the library: `rejoin-public LIST.json`. The argument is the output of
//! rustdoc.
//!
//! A line is an item with its signature, an implementation of a trait, or the derived traits of a
//! type. The functions of an implementation are left out, since the trait determines them, and so
//! are implementations of hidden traits.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use public_api::{Builder, PublicApi, PublicItem};

fn main() {
    let json = std::env::args().nth(1).expect("LIST.json");
    let read = |without_derived| {
        let builder = Builder::from_rustdoc_json(&json).omit_blanket_impls(true).omit_auto_trait_impls(true);
        builder.omit_auto_derived_impls(without_derived).build().unwrap_or_else(|error| {
            eprintln!(
                "{error}\nA new compiler may need another version of public-api: see xtask/public/Cargo.toml"
            );
            std::process::exit(2)
        })
    };
    lines(&read(false), &read(true)).iter().for_each(|line| println!("{line}"));
}

fn lines(all: &PublicApi, without_derived: &PublicApi) -> Vec<String> {
    let written: HashSet<String> = without_derived.items().map(text).collect();
    let items: Vec<(&PublicItem, String)> = all.items().map(|item| (item, text(item))).collect();
    let traits: HashSet<&str> =
        items.iter().filter_map(|(_, text)| Some(name(text.split_once("trait ")?.1))).collect();
    let (mut implementations, mut derived) = (HashSet::new(), BTreeMap::<&str, BTreeSet<&str>>::new());
    for (item, text) in &items {
        let Some((of, owner)) = implementation(text) else { continue };
        implementations.insert(item.id());
        // The compiler derives this trait together with `PartialEq`.
        if !written.contains(text) && last(of) != "StructuralPartialEq" {
            derived.entry(owner).or_default().insert(last(of));
        }
    }
    let mut lines = Vec::new();
    // An item may be exported twice.
    let mut seen = HashSet::new();
    for (item, text) in &items {
        if item.parent_id().is_some_and(|parent| implementations.contains(&parent)) || !seen.insert(text) {
            continue;
        }
        match implementation(text) {
            Some((of, _)) if of.starts_with("rejoin::") && !traits.contains(name(of)) => {}
            Some((_, owner)) if !written.contains(text) => {
                let derives: Vec<&str> = derived.remove(owner).into_iter().flatten().collect();
                if !derives.is_empty() {
                    lines.push(format!("#[derive({})] {}", derives.join(", "), shortened(owner)));
                }
            }
            // An inherent implementation is not listed. Its functions name the type.
            None if text.starts_with("impl rejoin::") => {}
            _ => lines.push(shortened(text)),
        }
    }
    lines
}

fn text(item: &PublicItem) -> String {
    let mut text = String::new();
    for token in item.tokens() {
        // public-api forgets the colon in `DotStore<Change: Serialize>`.
        if text.ends_with(char::is_alphanumeric) && token.text().starts_with(char::is_alphanumeric) {
            text.push_str(": ");
        }
        text.push_str(token.text());
    }
    text
}

/// Returns the trait and the type of an implementation, without bounds.
fn implementation(text: &str) -> Option<(&str, &str)> {
    let (before, owner) = text.strip_prefix("impl")?.split_once(" for ")?;
    let mut depth = 0;
    let start = before.find(|c| {
        depth += i32::from(c == '<') - i32::from(c == '>');
        depth == 0 && c == ' '
    })?;
    Some((&before[start + 1..], owner.split(" where ").next()?))
}

/// Returns the path at the beginning.
fn name(text: &str) -> &str {
    let end = text.find(|c: char| !(c.is_alphanumeric() || c == '_' || c == ':')).unwrap_or(text.len());
    text[..end].trim_end_matches(':')
}

/// Shortens paths: `core::option::Option` to `Option`, `serde_core::ser::Serialize` to
/// `serde_core::Serialize`, and `rejoin::kernel::EditContext` to `kernel::EditContext`. Other crates may then move
/// their items about.
fn shortened(text: &str) -> String {
    let mut short = String::new();
    let mut rest = text;
    while let Some(start) = rest.find(|c: char| c.is_alphanumeric() || c == '_') {
        short.push_str(&rest[..start]);
        let path = name(&rest[start..]);
        rest = &rest[start + path.len()..];
        match path.split_once("::") {
            Some(("rejoin", path)) => short.push_str(path),
            Some(("core" | "alloc" | "std", path)) => short.push_str(last(path)),
            Some((root, path)) if root.starts_with(|c: char| c.is_lowercase()) => {
                short.extend([root, "::", last(path)]);
            }
            _ => short.push_str(path),
        }
    }
    short + rest
}

fn last(path: &str) -> &str {
    path.rsplit("::").next().unwrap_or(path)
}
