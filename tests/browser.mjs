// Headless Chromium, driven by ChromeDriver (Debian: chromium, chromium-driver) without further packages.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";

/** Starts a program, and waits for a line of output that matches. */
export function start(t, program, args, pattern) {
  const child = spawn(program, args, { stdio: ["ignore", "pipe", "inherit"] });
  t.after(() => child.kill());
  return new Promise((resolve, reject) => {
    createInterface(child.stdout).on("line", (line) => pattern.test(line) && resolve(line.match(pattern)[1]));
    child.on("error", reject).on("exit", () => reject(new Error(`${program} has ended`)));
  });
}

/** Calls ChromeDriver. */
export async function call(url, body, method = body ? "POST" : "GET") {
  const answer = await fetch(url, { method, body: body && JSON.stringify(body) });
  const { value } = await answer.json();
  if (!answer.ok) throw new Error(`${url}: ${value.message}`);
  return value;
}

/** Opens a browser. Returns the address of its session. */
export async function openBrowser(t) {
  let session;
  t.after(() => session && call(session, undefined, "DELETE")); // before ChromeDriver ends
  const port = await start(t, "chromedriver", ["--port=0"], /successfully on port (\d+)/);
  const args = ["--headless", "--disable-gpu", "--disable-background-networking", "--disable-component-update"];
  args.push("--disable-sync", "--no-first-run");
  if (process.getuid?.() === 0) args.push("--no-sandbox"); // Chromium does not start as root otherwise
  const options = { alwaysMatch: { browserName: "chrome", "goog:chromeOptions": { args } } };
  options.alwaysMatch["goog:loggingPrefs"] = { browser: "ALL" };
  const { sessionId } = await call(`http://127.0.0.1:${port}/session`, { capabilities: options });
  return (session = `http://127.0.0.1:${port}/session/${sessionId}`);
}

export async function until(what, holds) {
  for (const start = Date.now(); !(await holds()); ) {
    if (Date.now() - start > 15_000) assert.fail(`not after 15 seconds: ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}
