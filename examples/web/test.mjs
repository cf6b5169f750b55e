// Two tabs in headless Chromium: node --test examples/web/test.mjs
//
// It needs cargo, and chromedriver with its browser (Debian: chromium-driver).

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import test from "node:test";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";

import { call, openBrowser, start, until } from "../../tests/browser.mjs";

const here = (path) => fileURLToPath(new URL(path, import.meta.url));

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

  isSaved() {
    return until("all is saved", () => this.run(() => document.getElementById("status").textContent.endsWith("saved")));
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
      const form = document.querySelectorAll("form")[column];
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

  /** Disconnects from the relay, or connects again. */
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

test("tabs agree after writes offline, and reuse the ids of closed ones", { timeout: 600_000 }, async (t) => {
  const manifest = here("Cargo.toml");
  const url = await start(t, "cargo", ["run", "--manifest-path", manifest, "--", "127.0.0.1:0"], /(http:\S+)/);
  const browser = await openBrowser(t);
  const one = await Tab.open(browser, url);
  const two = await Tab.open(browser, url);
  const ids = [await one.id(), await two.id()];
  assert.notEqual(ids[0], ids[1]);

  await one.add(0, "Buy tea");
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

  // The offline writes of a tab survive a reload, and are sent after it.
  await one.toggleConnection();
  await one.click("Call Ada", "remove");
  await one.add(2, "Write");
  await one.isSaved();
  await one.reload();
  await allRead([one, two], [[], ["Buy green tea #shop #today"], ["Write"]]);
  assert.equal(await one.id(), ids[0]);

  // A new tab takes over the slot of a closed one.
  await two.close();
  const three = await Tab.open(browser, url);
  assert.equal(await three.id(), ids[1]);
  await three.click("Write", "left");
  await allRead([one, three], [[], ["Buy green tea #shop #today", "Write"], []]);

  // The first reload has replaced all records by one, and new ones have followed.
  await one.isSaved();
  await one.reload();
  assert.equal(await one.id(), ids[0]);
  await allRead([one, three], [[], ["Buy green tea #shop #today", "Write"], []]);

  const module = readFileSync(here("page/module/rejoin_web_bg.wasm"));
  const size = gzipSync(module, { level: 9 }).length;
  console.log(`the module has ${module.length} bytes, and ${size} gzipped`);
  assert.ok(size < 345_000);
});
