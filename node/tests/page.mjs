// The page of `rejoin demo` in headless Chromium. A connection is cut, both sides write, and the nodes become equal
// again.
//
// The first argument is the program, and the second one a directory for pictures.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import test from "node:test";

import { call, openBrowser, start, until } from "../../tests/browser.mjs";

const [program, pictures] = process.argv.slice(2);

/** The page, tested as people use it: with keys, clicks and visible text. */
class Page {
  constructor(browser) {
    this.browser = browser;
  }

  run(script, ...args) {
    return call(`${this.browser}/execute/sync`, { script: `return (${script})(...arguments)`, args });
  }

  devtools(cmd, params) {
    return call(`${this.browser}/goog/cdp/execute`, { cmd, params });
  }

  async resize(width, height, scheme = "light") {
    await this.devtools("Emulation.setDeviceMetricsOverride", { width, height, deviceScaleFactor: 1, mobile: width < 500 });
    await this.devtools("Emulation.setEmulatedMedia", { features: [{ name: "prefers-color-scheme", value: scheme }] });
  }

  async picture(name) {
    await new Promise((resolve) => setTimeout(resolve, 900)); // animations must end
    writeFileSync(`${pictures}/${name}.png`, Buffer.from(await call(`${this.browser}/screenshot`), "base64"));
  }

  /** Clicks the button with a label. */
  async click(label) {
    const find = (label) =>
      [...document.querySelectorAll("button")].find((button) => !button.hidden && [button.ariaLabel, button.textContent].includes(label));
    let element;
    await until(label, async () => (element = await this.run(find, label)));
    await call(`${this.browser}/element/${Object.values(element)[0]}/click`, {});
  }

  /** Types into the element that has the focus. */
  async type(...keys) {
    const actions = keys.join("").split("").flatMap((value) => ["keyDown", "keyUp"].map((type) => ({ type, value })));
    await call(`${this.browser}/actions`, { actions: [{ type: "key", id: "keys", actions }] });
  }

  /** Writes a value with the keyboard alone: the key, then the box of a node. */
  async write(key, value, node) {
    await this.run((key) => ((document.getElementById("key").value = key), document.getElementById("key").focus()), key);
    await this.type("\ue004".repeat(node + 1), value, "\ue007"); // Tab, Enter
  }

  /** Returns what each node reads under a key. A value that differs has an asterisk. */
  row(key) {
    return this.run((key) => {
      const row = [...document.querySelectorAll(".key")].find((row) => row.querySelector(".open").firstChild.data === key);
      return [...(row?.querySelectorAll(".cell") ?? [])].map(
        (cell) => cell.querySelector(".text").textContent + (cell.matches(".differs") ? "*" : ""),
      );
    }, key);
  }

  async reads(key, ...expected) {
    let row;
    const agrees = async () => JSON.stringify((row = await this.row(key))) === JSON.stringify(expected);
    await until(key, agrees).catch(() => assert.deepEqual(row, expected));
  }

  circles() {
    return this.run(() => [...document.querySelectorAll(".circle")].map((circle) => circle.ariaLabel));
  }

  says(text) {
    return until(text, () => this.run((text) => document.getElementById("state").textContent === text, text));
  }

  /** Checks that the page fits the window, and that each button, input and link has a name and is large enough. */
  async fits() {
    const { width, wide, small, nameless } = await this.run(() => {
      const all = [...document.querySelectorAll("button, input, a")].filter((element) => element.checkVisibility());
      const size = (element) => Math.min(...["width", "height"].map((side) => element.getBoundingClientRect()[side]));
      return {
        width: innerWidth,
        wide: document.documentElement.scrollWidth,
        small: all.filter((element) => size(element) < 20).map((element) => element.outerHTML),
        nameless: all.filter((element) => !(element.ariaLabel ?? element.textContent)).map((element) => element.outerHTML),
      };
    });
    assert.ok(wide <= width, `${wide} of ${width} pixels`);
    assert.deepEqual([small, nameless], [[], []]);
  }
}

test("three nodes drift apart and agree, on one page", { timeout: 120_000 }, async (t) => {
  const url = await start(t, program, ["demo"], /(http:\S+)/);
  const [one, two, three] = [0, 1, 2].map((more) => String(Number(new URL(url).port) + more));
  const page = new Page(await openBrowser(t));
  await page.resize(1120, 800);
  await call(`${page.browser}/url`, { url });
  await page.says("All nodes are equal.");
  await page.write("city", "Oslo", 0);
  await page.reads("city", "Oslo", "Oslo", "Oslo");

  const cutOffThree = async () => {
    const top = () => page.run(() => document.getElementById("board").offsetTop);
    const before = await top();
    await page.click(`Cut the connection between ${one} and ${three}`);
    await page.says("Equal, despite the cut.");
    assert.equal(await top(), before, "the next button must not move away from the pointer");
    await page.click(`Cut the connection between ${two} and ${three}`);
    await page.says(`${three} is cut off. Both sides go on.`);
  };
  await cutOffThree();
  await page.write("city", "Lima", 1);
  await page.reads("city", "Lima", "Lima", "Oslo*");
  assert.deepEqual(await page.circles(), ["has everything", "has everything", "lacks 1 write"]);
  await page.write("city", "Rome", 2);
  await page.reads("city", "Lima", "Lima", "Rome*");
  await page.write("greeting", "Hei", 0);
  // The new row moves the rows below it, so this waits until the page is stable.
  await page.reads("greeting", "Hei", "Hei", "–*");
  for (const node of [one, one, two, three, three]) await page.click(`Add 1 to visits on node ${node}`);
  await page.reads("visits", "15", "15", "14*");
  const numbers = () => page.run(() => [...document.querySelectorAll(".circle")].map((circle) => circle.textContent).join(" "));
  await until("3 3 5", async () => (await numbers()) === "3 3 5");
  await page.picture("apart");
  await page.resize(1120, 800, "dark");
  await page.picture("apart-dark");
  await page.resize(360, 780);
  await page.fits();
  await page.picture("apart-small");

  await page.resize(1120, 800);
  await page.click("Heal all partitions");
  await page.says("All nodes are equal.");
  await page.reads("city", "Rome", "Rome", "Rome");
  await page.reads("greeting", "Hei", "Hei", "Hei");
  await page.reads("visits", "17", "17", "17");
  await until("a tick in each circle", () => page.run(() => document.querySelectorAll(".circle svg").length === 3));
  await page.run(() => document.querySelector(".open").click());
  await page.picture("healed");

  const stock = () => page.run(() => [...document.querySelectorAll(".sell span")].map((text) => text.textContent).join("; "));
  const hasStock = (...texts) => until(texts.join("; "), async () => (await stock()) === texts.join("; "));
  const [left, sold, twice] = ["1 left, 0 sold", "0 left, 1 sold", "0 left, 2 sold"];
  const sell = (kind, node) => page.click(`Sell a book from the ${kind} stock on node ${node}: ${left}`);
  await hasStock(left, left, left, left, left, left);
  await cutOffThree();
  await hasStock(left, left, left, left, left, "no majority");
  for (const [kind, node] of [["eventual", three], ["eventual", one], ["strong", one]]) await sell(kind, node);
  await hasStock(sold, sold, sold, sold, sold, "no majority");
  await page.click("Heal all partitions");
  await hasStock(twice, twice, twice, sold, sold, sold);
  await until("one leader", () => page.run(() => document.querySelectorAll(".leader:not([hidden])").length === 1));
  await page.picture("stock");

  await page.click(`Stop node ${one}`); // this node serves the page
  await page.says(`${one} is down. The others go on.`);
  await page.write("city", "Bern", 1);
  await page.reads("city", "", "Bern", "Bern");
  await page.click(`Start node ${one}`);
  await page.reads("city", "Bern", "Bern", "Bern");
  for (const [width, scheme] of [[360, "dark"], [768, "light"], [1600, "light"]]) {
    await page.resize(width, 800, scheme);
    await page.fits();
  }

  const log = await call(`${page.browser}/se/log`, { type: "browser" });
  assert.deepEqual(log.filter((entry) => entry.level === "SEVERE").map((entry) => entry.message), []);
});

test("the examples of docs/http.md answer as they say", async (t) => {
  const data = mkdtempSync(`${tmpdir()}/rejoin-http-`);
  writeFileSync(`${data}/key`, "an access key of 32 bytes and more");
  const args = ["serve", "0", "--data", `${data}/node`, "--access-key", `${data}/key`];
  const address = await start(t, program, args, /http:\/\/(localhost:\d+)/);
  t.after(() => rmSync(data, { recursive: true }));
  const text = readFileSync(new URL("../../docs/http.md", import.meta.url), "utf8");
  let count = 0;
  for (const [, block] of text.matchAll(/```console\n(.*?)```/gs)) {
    // A command begins with `$`, and its further lines with `>`.
    for (const [, command, answer] of block.matchAll(/\$ (.*\n(?:> .*\n)*)((?:[^$].*\n)*)/g)) {
      const line = command.replaceAll("\n> ", "\n").replaceAll("localhost:5000", address);
      const found = execFileSync("bash", ["-c", line.replaceAll("curl ", "curl -sS ")], { encoding: "utf8" });
      assert.equal(found.trimEnd(), answer.trimEnd(), command);
      count += 1;
    }
  }
  assert.ok(count > 8);
});
