//! Checks the library against the table of modules in ARCHITECTURE.md: no module imports from a
//! later row, no module is missing, and the sizes are right to within a tenth.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::Result;
use crate::shell::{first_word, is_update, is_word, read, report, root};

/// The one import that points upward: a replica holds the state that its links share.
const EXCEPTION: (&str, &str) = ("src/replica.rs", "sync::shared::Shared");

pub(crate) fn run(args: &[&str]) -> Result {
    let is_update = is_update(args)?;
    let (mut page, library) = (read("ARCHITECTURE.md")?, read("src/lib.rs")?);
    let table = page.clone();
    let rows: Vec<(&str, &str)> = table.lines().filter_map(row).collect();
    let rank = |module: &str| rows.iter().position(|(name, _)| *name == module);
    let exports = exports(&library);

    let mut problems = Vec::new();
    for module in library.lines().filter_map(declared_module).filter(|module| rank(module).is_none()) {
        problems.push(format!("`{module}` has no row in ARCHITECTURE.md"));
    }
    for &(module, listed) in &rows {
        let mut size = 0;
        let mut pending = vec![PathBuf::from(format!("src/{module}.rs"))];
        while let Some(file) = pending.pop() {
            let code = code(&read(&file)?);
            size += code.lines().filter(|line| !line.is_empty()).count();
            let children = code.lines().filter_map(declared_module);
            pending.extend(children.map(|child| file.with_extension("").join(format!("{child}.rs"))));
            for at in imports(&code) {
                let name = first_word(&code[at..]);
                let used = exports.get(name).copied().unwrap_or(name);
                let is_allowed = file == Path::new(EXCEPTION.0)
                    && code[at..].strip_prefix(EXCEPTION.1).is_some_and(|rest| first_word(rest).is_empty());
                if rank(used) > rank(module) && !is_allowed {
                    let (file, line) = (file.display(), code[..at].matches('\n').count() + 1);
                    problems.push(format!("{file}:{line}: `{module}` uses `{name}` of the later `{used}`"));
                }
            }
        }
        let expected: usize = listed.replace(',', "").parse()?;
        if is_update {
            let row = |size: &str| format!("| `{module}` | {size} |");
            page = page.replace(&row(listed), &row(&with_comma(size)));
        } else if size.abs_diff(expected) > (expected / 10).max(20) {
            problems.push(format!("`{module}` has {size} lines, not {expected}: cargo xtask layers update"));
        }
    }
    if is_update {
        fs::write(root().join("ARCHITECTURE.md"), page)?;
    }
    report(&problems)
}

/// Returns the module and the size in a row of the table.
fn row(line: &str) -> Option<(&str, &str)> {
    let (module, rest) = line.strip_prefix("| `")?.split_once("` | ")?;
    let (size, _) = rest.split_once(" |")?;
    size.chars().all(|it| it.is_ascii_digit() || it == ',').then_some((module, size))
}

fn with_comma(size: usize) -> String {
    if size < 1_000 { size.to_string() } else { format!("{},{:03}", size / 1_000, size % 1_000) }
}

/// Returns `name` for a line such as `pub mod name;`.
fn declared_module(line: &str) -> Option<&str> {
    let line = if line.starts_with("pub") { line.split_once(' ')?.1 } else { line };
    line.strip_circumfix("mod ", ';')
}

/// Returns a source with empty lines in place of tests and comments, so that line numbers stay.
fn code(source: &str) -> String {
    let mut code = String::new();
    // The indentation of the test item that is being skipped.
    let mut skipping: Option<&str> = None;
    for line in source.lines() {
        let text = line.trim_start();
        let indentation = &line[..line.len() - text.len()];
        if let Some(start) = skipping {
            // The item ends with a semicolon or a brace, as far left as it began.
            if indentation == start && (text.starts_with('}') || text.ends_with([';', '}'])) {
                skipping = None;
            }
        } else if text == "#[cfg(test)]" || text.starts_with("#[cfg(all(test,") {
            skipping = Some(indentation);
        } else if !text.is_empty() && !text.starts_with("//") {
            code.push_str(line);
        }
        code.push('\n');
    }
    code
}

/// Returns the module of each name in the root, since `crate::Dot` is `crate::causality::Dot`.
fn exports(library: &str) -> HashMap<&str, &str> {
    let mut exports = HashMap::from([("record", "kernel")]);
    for export in library.split("\npub use ").skip(1).filter_map(|rest| rest.split(';').next()) {
        let names = export.split(|it| !is_word(it)).skip(1).filter(|name| !name.is_empty());
        exports.extend(names.map(|name| (name, first_word(export))));
    }
    exports
}

/// Returns the positions of the paths that follow `crate::`, also within braces.
fn imports(code: &str) -> Vec<usize> {
    let mut positions = Vec::new();
    for (at, prefix) in code.match_indices("crate::") {
        // `$crate` is in a macro, which expands in the user's crate.
        if code[..at].ends_with(|it| it == '$' || is_word(it)) {
            continue;
        }
        let start = at + prefix.len();
        let (mut depth, mut is_first) = (0, true);
        for (offset, character) in code[start..].char_indices() {
            match character {
                '{' => depth += 1,
                '}' => depth -= 1,
                ',' if depth == 1 => is_first = true,
                _ if is_first && is_word(character) => {
                    positions.push(start + offset);
                    is_first = false;
                }
                _ => {}
            }
            if depth == 0 {
                break;
            }
        }
    }
    positions
}
