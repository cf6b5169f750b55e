// The rows of src/main.rs for Hocuspocus, in its default set-up, which stores nothing. It prints a line
// for each: the name, a tab, and the figure.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { HocuspocusProvider, HocuspocusProviderWebsocket } from "@hocuspocus/provider";
import { Server } from "@hocuspocus/server";
import WebSocket from "ws";
import * as Y from "yjs";

const PORT = 5790;
// By default it closes a connection that opens more than 100 documents at once.
const LIMITS = { maxPendingDocuments: 2000, maxUnauthenticatedQueueMessages: 100000 };
let bytes = 0;

class CountingSocket extends WebSocket {
  constructor(...args) {
    super(...args);
    this.on("message", (data) => (bytes += data.byteLength));
  }
  send(data) {
    bytes += data.byteLength;
    super.send(data);
  }
}

/** Opens documents on one connection, and returns it once the server has confirmed all of them. */
async function open(documents) {
  const socket = new HocuspocusProviderWebsocket({ url: `ws://127.0.0.1:${PORT}`, WebSocketPolyfill: CountingSocket, messageReconnectTimeout: 1e6 });
  const providers = documents.map(([name, document]) => new HocuspocusProvider({ websocketProvider: socket, name, document, token: "t", awareness: null }));
  providers.forEach((provider) => provider.attach());
  while (!providers.every((provider) => provider.synced && !provider.hasUnsyncedChanges)) await sleep(10);
  return socket;
}

async function traffic(documents) {
  const before = bytes;
  const socket = await open(documents);
  return [socket, Math.round((bytes - before) / documents.length)];
}

function board(cards) {
  const document = new Y.Doc();
  for (let n = 0; n < cards; n++) document.getMap("cards").set(`${n}`, new Y.Map()).set("title", "a title");
  return document;
}

function row(name, figure) {
  console.log(`${name}\t${figure}`);
}

async function opening(server) {
  const memory = () => 1024 * readFileSync(`/proc/${server.pid}/status`, "utf8").match(/RssAnon:\s*(\d+)/)[1];

  await open([["warm", board(1)]]);
  const from = (first) => Array.from({ length: 2000 }, (_, n) => [`small/${first + n}`, board(1)]);
  const [small, before] = [from(0), memory()];
  const [socket, first] = await traffic(small);
  row("open", Math.round((memory() - before) / 2000));
  const [between, others] = [memory(), []];
  for (let first = 2000; first < 10000; first += 2000) others.push(await open(from(first)));
  row("more", Math.round((memory() - between) / 8000));
  row("first", first);
  // The documents stay loaded, as they would with storage.
  const [again, second] = await traffic(small);
  row("again", second);

  const [writer, reader] = [board(5000), new Y.Doc()];
  writer.getText("note").insert(0, "a note ".repeat(1000));
  await open([["large", writer]]);
  Y.applyUpdate(reader, Y.encodeStateAsUpdate(writer));
  writer.getText("note").insert(7, "x");
  await sleep(500);
  row("missed", (await traffic([["large", reader]]))[1]);
  [socket, again, ...others].forEach((it) => it.destroy());
}

async function latency() {
  const [clients, latencies] = [[], []];
  for (let n = 0; n < 1000; n++) {
    const [own, other] = [new Y.Doc(), new Y.Doc()];
    other.getMap("clock").observe(() => latencies.push(performance.now() - other.getMap("clock").get("sent")));
    clients.push(open([[`many/${n}`, own], [`many/${(n + 1) % 1000}`, other]]).then(() => own));
    if (n % 50 == 49) await Promise.all(clients);
  }
  const edit = async (own, n) => {
    await sleep(n);
    for (let round = 0; round < 10; round++, await sleep(1000)) own.getMap("clock").set("sent", performance.now());
  };
  await Promise.all((await Promise.all(clients)).map(edit));
  for (const end = Date.now() + 60000; latencies.length < 10000 && Date.now() < end; ) await sleep(100);
  latencies.sort((a, b) => a - b);
  row("median", latencies[latencies.length >> 1].toFixed(1));
  row("p99", latencies[Math.floor(latencies.length * 0.99)].toFixed(1));
}

/** Runs a part against a server of its own. */
async function measure(part) {
  const server = spawn(process.execPath, [process.argv[1], "serve"]);
  process.on("exit", () => server.kill("SIGKILL"));
  await once(server.stdout, "data");
  await part(server);
  process.exit();
}

if (process.argv[2] == "serve") await new Server({ port: PORT, address: "127.0.0.1", quiet: true, ...LIMITS, onListen: async () => console.log("up") }).listen();
else await measure(process.argv[2] == "latency" ? latency : opening);
