#!/usr/bin/env python3
"""Makes the links of docs/*.md work in the site that mdBook builds of them. `book.toml` names this script as a preprocessor.

    .ci/book/links.py check DIR   # fails if a link in the site in DIR leads nowhere, a hidden line of code is in view,
                                  # or a page names an item that does not exist

The pages are also read in the repository and on docs.rs, so their links are relative to the repository, or lead to
docs.rs. In the site, both lead to pages of the site. Links to other files lead to the repository, at the address that
Cargo.toml names. While it names none, they lead to copies, which `check` puts into the site.
"""

import functools
import html.parser
import json
import pathlib
import posixpath
import re
import shutil
import sys
import tomllib
import urllib.parse

ROOT = pathlib.Path(__file__).resolve().parent.parent.parent
REPOSITORY = tomllib.loads((ROOT / "Cargo.toml").read_text())["package"].get("repository")
REFERENCE = "https://docs.rs/rejoin/latest/"
RUSTDOC = ROOT / "target/doc"  # the same pages, if `cargo doc --all-features` has written them
COPIES = "repository/"  # browsers show files that end in .txt, and download many others
GUIDE = re.compile(r"https://docs\.rs/(?:rejoin/latest/rejoin/guide/(\w+)/index\.html|crate/rejoin/latest/source/(?:docs/)?(\w+)\.md)")
LINK = re.compile(r"(?P<text>!?\[[^\]]*\])\((?P<inline>[^()\s]+)\)|^(?P<label>\[[^\]]+\]: )(?P<definition>\S+)$|(?P<name>\bsrc(?:set)?=\")(?P<value>[^\"]+)", re.M)


def page(path):
    """Returns the path in the site of a page at a path in the repository."""
    folder, name = posixpath.split(path)
    return (posixpath.basename(folder) or "index") + ".md" if name == "README.md" else name.lower()


def chapters(items):
    for item in items:
        if chapter := isinstance(item, dict) and item.get("Chapter"):
            yield chapter
            yield from chapters(chapter["sub_items"])


def rewrite(content, folder, pages):
    """Returns a page, which is in a folder of the repository, with the links of the site."""

    def target(link):
        if guide := GUIDE.match(link):
            return (guide[1] or guide[2]).lower() + ".md" + link[guide.end() :]
        address, _, fragment = link.partition("#")
        if not address or ":" in address:
            return link
        path = posixpath.normpath(posixpath.join(folder, address))
        if path in pages:
            return page(path) + ("#" + fragment if fragment else "")
        if not (ROOT / path).exists():
            return link
        if path.startswith("docs/"):
            return path.removeprefix("docs/")
        return f"{REPOSITORY}/blob/HEAD/{path}" if REPOSITORY else f"{COPIES}{path}.txt"

    def replace(link):
        to = target(link["inline"] or link["definition"] or link["value"])
        return f"{link['text']}({to})" if link["inline"] else (link["label"] or link["name"]) + to

    return LINK.sub(replace, content)


def preprocess():
    _, book = json.load(sys.stdin)
    found = list(chapters(book.get("items") or book["sections"]))
    pages = {posixpath.normpath(posixpath.join("docs", chapter["source_path"])) for chapter in found}
    for chapter in found:
        path = posixpath.normpath(posixpath.join("docs", chapter["source_path"]))
        chapter["content"] = rewrite(chapter["content"], posixpath.dirname(path), pages)
        chapter["path"] = page(path)
    json.dump(book, sys.stdout)


class Page(html.parser.HTMLParser):
    """The links and the anchors of a page, and the text of its code without hidden lines."""

    def __init__(self, file):
        super().__init__()
        self.links, self.anchors, self.code, self.open = [], set(), "", []
        self.feed(file.read_text())

    def handle_starttag(self, tag, attributes):
        attributes = dict(attributes)
        self.anchors.add(attributes.get("id"))
        self.links += [attributes[name] for name in ("href", "src", "srcset") if attributes.get(name)]
        if tag in ("code", "span"):
            self.open.append(attributes.get("class") or tag)

    def handle_endtag(self, tag):
        if tag in ("code", "span"):
            self.open.pop()

    def handle_data(self, text):
        if any("language-rust" in name for name in self.open) and "boring" not in self.open:
            self.code += text


def unknown_names():
    """Returns the names of Rust items in the pages, such as `Replica::edit`, that occur in no source file."""
    sources = (file.read_text() for folder in ("src", "tests", "node") for file in (ROOT / folder).rglob("*.rs"))
    known = {word for source in sources for word in re.findall(r"\w+", re.sub(r"//.*", "", source))}
    errors = []
    for file in [ROOT / "README.md", ROOT / "ARCHITECTURE.md", *(ROOT / "docs").rglob("*.md")]:
        if file.name == "compared.md":  # it names items of other libraries
            continue
        for path, name, cut in re.findall(r"`((?:\w+::)+)(\w+)(…?)", file.read_text()):
            if name not in known and not (cut and any(word.startswith(name) for word in known)):
                errors.append(f"{file.name}: {path}{name} does not exist")
    return errors


@functools.cache
def read(file):
    return Page(file)


def check(site):
    errors = []
    for file in site.glob("*.html"):
        if file.name == "404.html":
            continue
        for link in read(file).links:
            address, _, fragment = urllib.parse.unquote(link).partition("#")
            if address.startswith(REFERENCE) and RUSTDOC.exists():
                to = RUSTDOC / address.removeprefix(REFERENCE)
            elif ":" in address:
                continue
            else:
                to = site / address if address else file
            original = ROOT / address.removeprefix(COPIES).removesuffix(".txt")
            if address.startswith(COPIES) and original.is_file():
                to.parent.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(original, to)
            if not to.exists() or fragment and to.suffix == ".html" and fragment not in read(to).anchors:
                errors.append(f"{file.name}: {link} leads nowhere")
        errors += [f"{file.name}: a hidden line is in view: {line}" for line in re.findall(r"^# .*", read(file).code, re.M)]
    sys.exit("\n".join(errors + unknown_names()) or None)


if sys.argv[1:2] == ["check"]:
    check(pathlib.Path(sys.argv[2]))
elif sys.argv[1:2] != ["supports"]:
    preprocess()
