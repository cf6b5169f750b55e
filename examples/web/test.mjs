// Tabs of headless Chromium on two linked nodes: cargo xtask web
//
// It needs cargo, chromedriver with its browser (Debian: chromium-driver), and the path of the node in REJOIN.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import test from "node:test";
import { gzipSync } from "node:zlib";

import { call, openBrowser, start, until } from "../../tests/browser.mjs";

const here = (path) => join(import.meta.dirname, path);

const program = process.env.REJOIN ?? "rejoin";

/** Listens on a free port, and returns it. */
async function listen(server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return server.address().port;
}

/** A node that allows pages of one origin. */
class Node {
  static async start(directory, origin, ...peers) {
    const probe = createServer();
    const port = await listen(probe);
    await once(probe.close(), "close");
    const args = ["serve", port, ...peers, "--no-discovery", "--data", `${directory}/${port}`];
    args.push("--access-key", `${directory}/key`, "--hub-origins", origin);
    const node = Object.assign(new Node(), { port, args, url: `ws://localhost:${port}/sync` });
    await node.run();
    return node;
  }

  async run() {
    this.process = spawn(program, this.args, { stdio: ["ignore", "ignore", "inherit"] });
    this.exit = once(this.process, "exit");
    const isLive = () => fetch(`http://localhost:${this.port}/health/live`).then(({ ok }) => ok, () => false);
    await until("the node answers", isLive);
  }

  kill() {
    this.process.kill("SIGKILL");
    return this.exit;
  }
}

/** A TCP proxy for the link between two nodes. */
async function openProxy(t, port) {
  const sockets = [];
  let isCut = false;
  const server = createServer((inbound) => {
    if (isCut) return inbound.destroy();
    const outbound = connect(port, "localhost");
    for (const [from, to] of [[inbound, outbound], [outbound, inbound]]) {
      sockets.push(from);
      from.on("error", () => to.destroy()).pipe(to);
    }
  });
  const cut = () => {
    isCut = true;
    for (const socket of sockets.splice(0)) socket.destroy();
  };
  t.after(() => (cut(), server.close()));
  return { url: `http://127.0.0.1:${await listen(server)}`, cut, heal: () => (isCut = false) };
}

/** A tab, controlled through the elements of its page. */
class Tab {
  static async open(browser, url) {
    const { handle } = await call(`${browser}/window/new`, { type: "tab" });
    const tab = new Tab();
    Object.assign(tab, { browser, handle });
    await tab.do("url", { url });
    await tab.isSaved();
    return tab;
  }

  async do(command, body = {}) {
    await call(`${this.browser}/window`, { handle: this.handle });
    return call(`${this.browser}/${command}`, body);
  }

  async close() {
    await call(`${this.browser}/window`, { handle: this.handle });
    const [handle] = await call(`${this.browser}/window`, undefined, "DELETE");
    await call(`${this.browser}/window`, { handle });
  }

  run(script, ...args) {
    return this.do("execute/sync", { script: `return (${script})(...arguments)`, args });
  }

  async reload() {
    await this.do("refresh");
    await this.isSaved();
  }

  /** Waits until the element with an id has a text. */
  async shows(id, pattern) {
    let text;
    const matches = async () => pattern.test((text = await this.run((id) => document.getElementById(id).textContent, id)));
    await until(pattern, matches).catch(() => assert.match(text, pattern));
  }

  isSaved() {
    return this.shows("status", /saved/);
  }

  isSynced() {
    return this.shows("status", /^Online, saved on the node$/);
  }

  connect(url, token) {
    return this.run((url, token) => {
      const form = document.getElementById("node");
      [form.url.value, form.token.value] = [url, token];
      form.requestSubmit();
    }, url, token);
  }

  /** Returns the replica's id. */
  id() {
    return this.run(() => document.getElementById("status").title);
  }

  /** Returns the cards of each column, with their tags. */
  board() {
    return this.run(() =>
      [...document.querySelectorAll("ol")].map((list) =>
        [...list.children].map((card) => {
          const tags = [...card.querySelectorAll(".tags button")].map((tag) => ` #${tag.textContent}`);
          return card.querySelector(".title").value + tags.join("");
        }),
      ),
    );
  }

  add(column, title) {
    return this.run((column, title) => {
      const form = document.querySelectorAll("main form")[column];
      form.title.value = title;
      form.requestSubmit();
    }, column, title);
  }

  /** Types into a field of the card with a title. */
  type(title, field, text) {
    return this.run((title, field, text) => {
      const card = [...document.querySelectorAll("li")].find((card) => card.querySelector(".title").value === title);
      const input = card.querySelector(`.${field}`);
      input.value = text;
      input.dispatchEvent(new Event("change"));
    }, title, field, text);
  }

  /** Clicks a button of the card with a title. */
  click(title, button) {
    return this.run((title, button) => {
      const card = [...document.querySelectorAll("li")].find((card) => card.querySelector(".title").value === title);
      card.querySelector(`.${button}`).click();
    }, title, button);
  }

  /** Types into the notes, where the cursor is or at a position. */
  write(text, at) {
    return this.run((text, at) => {
      const notes = document.getElementById("notes");
      notes.focus();
      if (at !== undefined && at !== null) notes.setSelectionRange(at, at);
      document.execCommand("insertText", false, text);
    }, text, at);
  }

  /** Returns the notes, with | at the cursor. */
  notes() {
    return this.run(() => {
      const { value, selectionStart } = document.getElementById("notes");
      return `${value.slice(0, selectionStart)}|${value.slice(selectionStart)}`;
    });
  }

  /** Returns the line about the other people. */
  people() {
    return this.run(() => document.getElementById("people").textContent);
  }

  /** Disconnects from the node, or connects again. */
  toggleConnection() {
    return this.run(() => document.getElementById("connection").click());
  }
}

async function allRead(tabs, expected) {
  for (const tab of tabs) {
    let board;
    const agrees = async () => JSON.stringify((board = await tab.board())) === JSON.stringify(expected);
    await until(JSON.stringify(expected), agrees).catch(() => assert.deepEqual(board, expected));
  }
}

test("tabs on two nodes agree after writes offline and in a partition", { timeout: 900_000 }, async (t) => {
  const manifest = here("Cargo.toml");
  const url = await start(t, "cargo", ["run", "--manifest-path", manifest, "--", "127.0.0.1:0"], /(http:\S+)/);
  const browser = await openBrowser(t);

  const directory = mkdtempSync(`${tmpdir()}/rejoin-web-`);
  writeFileSync(`${directory}/key`, randomBytes(32).toString("hex"), { mode: 0o600 });
  const sign = (...args) => String(execFileSync(program, ["token", "--access-key", `${directory}/key`, ...args])).trim();
  const token = sign("--write", "--prefix", "boards/");
  let east, west;
  t.after(async () => {
    await Promise.all([east?.kill(), west?.kill()]);
    rmSync(directory, { recursive: true });
  });
  east = await Node.start(directory, url);
  const link = await openProxy(t, east.port);
  west = await Node.start(directory, url, link.url);

  const one = await Tab.open(browser, url);
  const two = await Tab.open(browser, url);
  const ids = [await one.id(), await two.id()];
  assert.notEqual(ids[0], ids[1]);

  // The first edit precedes the first connection.
  await one.add(0, "Buy tea");
  await one.shows("status", /^Offline, saved in this browser$/);
  await one.connect(east.url, token);
  await two.connect(west.url, token);
  await allRead([one, two], [["Buy tea"], [], []]);

  await one.toggleConnection();
  await one.click("Buy tea", "right");
  await one.type("Buy tea", "tag", "shop");
  await two.type("Buy tea", "title", "Buy green tea");
  await two.type("Buy green tea", "tag", "today");
  await two.add(0, "Call Ada");
  await allRead([one], [[], ["Buy tea #shop"], []]);
  await allRead([two], [["Buy green tea #today", "Call Ada"], [], []]);
  await one.toggleConnection();
  await allRead([one, two], [["Call Ada"], ["Buy green tea #shop #today"], []]);

  // Both type at the beginning of a word, and keep their cursors.
  await one.write("🦀 pie for all");
  await until("the notes are there", async () => (await two.notes()).includes("for all"));
  await one.toggleConnection();
  await one.write("apple ", 3);
  await two.write("nut ", 3);
  assert.deepEqual([await one.notes(), await two.notes()], ["🦀 apple |pie for all", "🦀 nut |pie for all"]);
  await one.toggleConnection();
  await until("both are there", async () => (await one.notes()).includes("nut") && (await two.notes()).includes("apple"));
  const all = (await one.notes()).replace("|", "");
  assert.ok(["🦀 apple nut pie for all", "🦀 nut apple pie for all"].includes(all), all);
  assert.deepEqual([await one.notes(), await two.notes()], [all.replace("apple ", "apple |"), all.replace("nut ", "nut |")]);

  // Each tab shows the cursor of the other one.
  await one.write("\n\nfor Ada", all.length);
  const name = `Tab ${ids[0].slice(-4)}`;
  await until("the cursor is in the third line", async () => (await two.people()) === `Also here: ${name} (notes, line 3)`);

  // The nodes are cut apart. The offline writes of a tab survive a reload, and are sent after it.
  link.cut();
  await one.toggleConnection();
  await one.click("Call Ada", "remove");
  await one.add(2, "Write");
  await one.isSaved();
  await one.reload();
  assert.equal(await one.id(), ids[0]);
  await two.add(0, "Bake");
  await two.write("Hot ", 0);
  await one.isSynced();
  await two.isSynced();
  await allRead([one], [[], ["Buy green tea #shop #today"], ["Write"]]);
  await allRead([two], [["Call Ada", "Bake"], ["Buy green tea #shop #today"], []]);

  // A node keeps the edits that it has confirmed: it is killed, and their tab is offline until they have spread.
  await one.toggleConnection();
  await east.kill();
  await east.run();
  link.heal();
  await allRead([two], [["Bake"], ["Buy green tea #shop #today"], ["Write"]]);
  await one.toggleConnection();
  await allRead([one], [["Bake"], ["Buy green tea #shop #today"], ["Write"]]);
  for (const tab of [one, two]) assert.equal((await tab.notes()).replace("|", ""), `Hot ${all}\n\nfor Ada`);

  // A tab reconnects by itself.
  await west.kill();
  await two.click("Bake", "remove");
  await two.shows("status", /^Reconnecting, saved in this browser$/);
  await west.run();
  await allRead([one, two], [[], ["Buy green tea #shop #today"], ["Write"]]);

  // A new tab takes over the slot of a closed one.
  await two.close();
  const three = await Tab.open(browser, url);
  assert.equal(await three.id(), ids[1]);
  await three.click("Write", "left");

  // It shows each refusal, and keeps its edit until a token permits it. It also moves to the other node.
  await three.connect("ftp://localhost", token);
  await three.shows("error", /the URL of a hub/);
  await three.connect(east.url, sign("--write", "--prefix", "carts/"));
  await three.shows("error", /no access/);
  await three.connect(east.url, sign("--prefix", "boards/"));
  await three.shows("error", /only permits reading/);
  await three.add(0, "Refused");
  await allRead([one], [[], ["Buy green tea #shop #today"], ["Write"]]);
  await three.connect(east.url, token);
  await three.isSynced();
  await three.shows("error", /^$/);
  await allRead([one, three], [[], ["Buy green tea #shop #today", "Write"], []]);

  // The first reload has replaced all records by one, and new ones have followed.
  await one.isSaved();
  await east.kill();
  await one.reload();
  assert.equal(await one.id(), ids[0]);
  await allRead([one, three], [[], ["Buy green tea #shop #today", "Write"], []]);

  // No script has thrown an error, and the module has not panicked.
  const log = await call(`${browser}/se/log`, { type: "browser" });
  assert.deepEqual(log.filter(({ source }) => source === "javascript"), []);

  const module = readFileSync(here("page/module/rejoin_web_bg.wasm"));
  const size = gzipSync(module, { level: 9 }).length;
  console.log(`the module has ${module.length} bytes, and ${size} gzipped`);
  // `Shared` takes 156 kB of it, for the fields that this code does not know.
  assert.ok(size < 560_000, `the module has ${size} bytes gzipped`);
});
