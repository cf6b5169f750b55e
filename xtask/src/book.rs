//! The site that mdBook builds of docs/, and its links.
//!
//! The pages are also read in the repository and on docs.rs, so their links are relative to the
//! repository, or lead to docs.rs. In the site, both kinds lead to pages of the site. Links to other
//! files lead to the repository that Cargo.toml names. While it names none, they lead to copies.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde_json::Value;

use crate::Result;
use crate::shell::{
    Run, command, entries, files, first_word, has_extension, is_word, read, report, require, root, target,
};

const REFERENCE: &str = "https://docs.rs/rejoin/latest/";
const SOURCE: &str = "https://docs.rs/crate/rejoin/latest/source/";

/// The directory of the copies. Their names end in `.txt`, since browsers download many other files.
const COPIES: &str = "repository/";

/// Builds the reference and the site. Fails on a broken link, on a hidden line of code that is in
/// view, and on the name of an item that does not exist.
pub(crate) fn run(_: &[&str]) -> Result {
    require(&["mdbook"])?;
    for selection in ["--package rejoin", "--all-features"] {
        command(&format!("cargo doc --quiet --no-deps {selection}"))
            .env("RUSTDOCFLAGS", "-D warnings")
            .run()?;
    }
    let site = target("book");
    command("mdbook build docs --dest-dir").arg(&site).env("MDBOOK_LOG", "warn").run()?;
    report(&[check_site(&site)?, unknown_names()?].concat())
}

/// Rewrites the links of all pages. mdBook calls this as a preprocessor: see docs/book.toml.
pub(crate) fn preprocess(args: &[&str]) -> Result {
    if args.first() == Some(&"supports") {
        return Ok(());
    }
    let (_, mut book): (Value, Value) = serde_json::from_reader(io::stdin().lock())?;
    let manifest = read("Cargo.toml")?;
    let repository = manifest.lines().find_map(|line| line.strip_circumfix("repository = \"", '"'));
    let mut site = Site { pages: HashSet::new(), repository };
    each_chapter(&mut book["items"], &mut |path, _| _ = site.pages.insert(path.to_owned()));
    each_chapter(&mut book["items"], &mut |path, chapter| {
        let folder = path.rsplit_once('/').map_or("", |(folder, _)| folder);
        chapter["content"] = site.rewrite(chapter["content"].as_str().unwrap_or_default(), folder).into();
        chapter["path"] = page_name(path).into();
    });
    Ok(serde_json::to_writer(io::stdout().lock(), &book)?)
}

/// Visits each chapter, with its path in the repository.
fn each_chapter(items: &mut Value, visit: &mut impl FnMut(&str, &mut Value)) {
    for chapter in items.as_array_mut().into_iter().flatten().filter_map(|item| item.get_mut("Chapter")) {
        visit(&resolve("docs", chapter["source_path"].as_str().unwrap_or_default()), chapter);
        each_chapter(&mut chapter["sub_items"], visit);
    }
}

/// Returns the path in the repository of a link in a folder.
fn resolve(folder: &str, link: &str) -> String {
    let mut path = Vec::new();
    for part in folder.split('/').chain(link.split('/')) {
        match part {
            "" | "." => {}
            ".." if path.last().is_some_and(|last| *last != "..") => _ = path.pop(),
            _ => path.push(part),
        }
    }
    path.join("/")
}

/// Returns the name in the site of a page in the repository.
fn page_name(path: &str) -> String {
    let mut parts = path.rsplit('/');
    match parts.next().unwrap_or_default() {
        "README.md" => format!("{}.md", parts.next().unwrap_or("index")),
        name => name.to_lowercase(),
    }
}

struct Site<'a> {
    /// The paths of all pages in the repository.
    pages: HashSet<String>,
    repository: Option<&'a str>,
}

impl Site<'_> {
    /// Returns a page of a folder of the repository, with the links of the site.
    fn rewrite(&self, page: &str, folder: &str) -> String {
        // Inline links, definitions of links, and pictures in HTML.
        let forms = [("](", ')'), ("]: ", '\n'), (" src=\"", '"'), (" srcset=\"", '"')];
        forms.iter().fold(page.to_owned(), |page, &(before, after)| {
            let mut parts = page.split(before);
            let mut rewritten = parts.next().unwrap_or_default().to_owned();
            for part in parts {
                let link = part.split(after).next().unwrap_or_default();
                let (address, fragment) = link.split_at(link.find('#').unwrap_or(link.len()));
                let address = self.address(address, folder).unwrap_or_else(|| address.to_owned());
                rewritten.extend([before, &address, fragment, &part[link.len()..]]);
            }
            rewritten
        })
    }

    /// Returns the address in the site, if it is another one.
    fn address(&self, address: &str, folder: &str) -> Option<String> {
        let guide =
            || address.strip_prefix(REFERENCE)?.strip_prefix("rejoin/guide/")?.strip_suffix("/index.html");
        let source = || address.strip_prefix(SOURCE)?.trim_start_matches("docs/").strip_suffix(".md");
        if let Some(name) = guide().or_else(source).filter(|name| name.chars().all(is_word)) {
            return Some(format!("{}.md", name.to_lowercase()));
        }
        let path = resolve(folder, address);
        if address.is_empty() || address.contains(':') || !root().join(&path).exists() {
            return None;
        }
        Some(match (path.strip_prefix("docs/"), self.repository) {
            _ if self.pages.contains(&path) => page_name(&path),
            (Some(inside), _) => inside.to_owned(),
            (None, Some(repository)) => format!("{repository}/blob/HEAD/{path}"),
            (None, None) => format!("{COPIES}{path}.txt"),
        })
    }
}

/// Returns the problems of the site, and adds the copies that it links to.
fn check_site(site: &Path) -> Result<Vec<String>> {
    let mut anchors = HashMap::<PathBuf, HashSet<String>>::new();
    let mut problems = Vec::new();
    for file in entries(site)?.iter().filter(|it| has_extension(it, "html") && !it.ends_with("404.html")) {
        let (page, name) = (Html::parse(&read(file)?), file.strip_prefix(site)?.display());
        for link in &page.links {
            let (address, fragment) = link.split_once('#').unwrap_or((link, ""));
            let to = match address.strip_prefix(REFERENCE) {
                Some(path) => target("doc").join(path),
                None if address.contains(':') => continue,
                None if address.is_empty() => file.clone(),
                None => site.join(address),
            };
            let original = address.strip_circumfix(COPIES, ".txt");
            if let Some(original) = original.map(|path| root().join(path)).filter(|path| path.is_file()) {
                fs::create_dir_all(to.with_file_name(""))?;
                fs::copy(original, &to)?;
            }
            let needs_anchor = !fragment.is_empty() && has_extension(&to, "html");
            if needs_anchor && to.exists() && !anchors.contains_key(&to) {
                anchors.insert(to.clone(), Html::parse(&read(&to)?).anchors);
            }
            if !to.exists() || needs_anchor && !anchors[&to].contains(fragment) {
                problems.push(format!("{name}: {link} leads nowhere"));
            }
        }
        let hidden = page.code.lines().filter(|line| line.starts_with("# "));
        problems.extend(hidden.map(|line| format!("{name}: a hidden line is in view: {line}")));
    }
    Ok(problems)
}

/// The parts of a page of mdBook or rustdoc that are checked.
#[derive(Default)]
struct Html {
    links: Vec<String>,
    anchors: HashSet<String>,
    /// The Rust code that is in view.
    code: String,
}

impl Html {
    /// Reads generated HTML, in which each `<` begins a tag and attributes have double quotes.
    fn parse(html: &str) -> Self {
        let mut page = Self::default();
        // The classes of the open `code` and `span` elements.
        let mut open = Vec::new();
        for (tag, text) in html.split('<').filter_map(|part| part.split_once('>')) {
            let attribute = |name: &str| Some(tag.split_once(name)?.1.split_once('"')?.0);
            page.anchors.extend(attribute(" id=\"").map(percent_decoded));
            let links = [" href=\"", " src=\"", " srcset=\""].into_iter().filter_map(attribute);
            page.links.extend(links.map(percent_decoded));
            match tag.split(' ').next() {
                Some("code" | "span") => open.push(attribute(" class=\"").unwrap_or_default()),
                Some("/code" | "/span") => _ = open.pop(),
                Some("/pre") => page.code.push('\n'),
                _ => {}
            }
            if open.iter().any(|class| class.contains("language-rust")) && !open.contains(&"boring") {
                page.code.push_str(text);
            }
        }
        page
    }
}

fn percent_decoded(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        match part.get(..2).and_then(|digits| u8::from_str_radix(digits, 16).ok()) {
            Some(byte) => bytes.extend([byte].into_iter().chain(part[2..].bytes())),
            None => bytes.extend("%".bytes().chain(part.bytes())),
        }
    }
    String::from_utf8_lossy_owned(bytes)
}

/// Returns the paths in the pages, such as `Replica::edit`, whose last name is in no source file.
fn unknown_names() -> Result<Vec<String>> {
    let mut known = HashSet::new();
    for file in [files("src")?, files("tests")?, files("net")?, files("node")?].concat() {
        if has_extension(&file, "rs") {
            let source = read(file)?;
            let code = source.lines().filter_map(|line| line.split("//").next());
            known.extend(code.flat_map(|line| line.split(|it| !is_word(it))).map(str::to_owned));
        }
    }
    let mut problems = Vec::new();
    let pages = [files("docs")?, vec![root().join("README.md"), root().join("ARCHITECTURE.md")]].concat();
    // The comparison names items of other libraries.
    for file in pages.iter().filter(|it| has_extension(it, "md") && !it.ends_with("compared.md")) {
        for span in read(file)?.split('`').skip(1) {
            let mut rest = span;
            while let Some(next) = rest[first_word(rest).len()..].strip_prefix("::")
                && !first_word(rest).is_empty()
                && !first_word(next).is_empty()
            {
                rest = next;
            }
            let name = first_word(rest);
            let is_prefix =
                || rest[name.len()..].starts_with('…') && known.iter().any(|it| it.starts_with(name));
            if rest.len() < span.len() && !known.contains(name) && !is_prefix() {
                let path = &span[..span.len() - rest.len() + name.len()];
                problems.push(format!("{}: {path} does not exist", file.strip_prefix(root())?.display()));
            }
        }
    }
    Ok(problems)
}
