// The page shows all nodes, as the node that serves it sees them. /v1/nodes/watch sends the whole
// state after each change: { nodes: [{ name, is_up, lacks, ... }], rows: [{ key, nodes: [what each
// reads] }], demo: { cut, stopped } }

const $ = (id) => document.getElementById(id);
const board = $("board"), state = $("state"), problem = $("problem"), lines = $("lines");
const isCalm = matchMedia("(prefers-reduced-motion: reduce)");
const icons = {
  cut: '<path d="M8 8l12 12M8 16 20 4"/><circle cx="5.5" cy="6" r="2.5"/><circle cx="5.5" cy="18" r="2.5"/>',
  reconnect: '<path d="M9 15l6-6M10 6l2-2a4.2 4.2 0 0 1 6 6l-2 2M8 12l-2 2a4.2 4.2 0 0 0 6 6l2-2"/>',
  equal: '<path d="M5 12.5l4.5 4.5L19 7.5"/>',
};

/** The latest state from the server, and the parts of the page that show it. */
let seen = { nodes: [], rows: [] };
const heads = new Map(), boxes = new Map(), keys = new Map(), cuts = new Map(), arcs = new Map();
/** The node on which this page has last written each key. The server does not send the writer of an addition. */
const written = new Map();

function make(tag, properties = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(properties)) {
    if (name in element) element[name] = value;
    else element.setAttribute(name, value);
  }
  element.append(...children);
  return element;
}

function icon(name) {
  const svg = document.createElementNS("http://www.w3.org/2000/svg", "svg");
  svg.setAttribute("viewBox", "0 0 24 24");
  svg.setAttribute("aria-hidden", "true");
  svg.innerHTML = icons[name];
  return svg;
}

/** Sets a text only if it changes, so that a screen reader does not repeat it. */
function say(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/** Returns the part of a name in which the nodes differ: the port, if they are all on one machine. */
function short(name) {
  const [host, port] = [name.slice(0, name.lastIndexOf(":")), name.slice(name.lastIndexOf(":"))];
  return seen.nodes.every((node) => node.name.startsWith(host + ":")) ? port.slice(1) : name;
}

async function ask(method, path, body) {
  problem.hidden = true;
  try {
    const headers = body === undefined ? {} : { "Content-Type": "application/json" };
    const answer = await fetch(path, { method, headers, body: body === undefined ? undefined : JSON.stringify(body) });
    if (answer.ok) return true;
    const error = await answer.json();
    problem.textContent = `${error.message}: ${error.help}`;
  } catch {
    problem.textContent = "This node does not answer.";
  }
  problem.hidden = false;
  return false;
}

const control = (what) => ask("POST", "/v1/demo", what);

function write(node, key, method, path, body) {
  written.set(key, node);
  return ask(method, `/v1/nodes/${node}/${path}/${encodeURIComponent(key)}`, body);
}

/* The nodes */

function headOf(name) {
  const circle = make("span", { className: "circle", role: "img" });
  const label = make("b"), count = make("small"), power = make("button", { type: "button", className: "power" });
  power.onclick = () => control({ [power.dataset.act]: name });
  const leader = make("small", { className: "leader", title: "The leader of the strong keyspace" }, "leader");
  const element = make("div", { className: "node" }, circle, leader, label, make("span", { className: "about" }, count, power));
  return { element, circle, leader, label, count, power };
}

function showHeads() {
  const stopped = seen.demo?.stopped ?? [];
  for (const node of seen.nodes) {
    if (!heads.has(node.name)) {
      heads.set(node.name, headOf(node.name));
      $("heads").append(heads.get(node.name).element);
      const box = make("input", { className: "value", placeholder: "value", maxLength: 10000, enterKeyHint: "send" });
      const send = make("button", { type: "button", className: "plus", ariaLabel: `Write on node ${short(node.name)}` }, "↵");
      send.onclick = () => writeFrom(node.name);
      boxes.set(node.name, box);
      $("write").append(make("span", { className: "cell" }, box, send));
    }
    const head = heads.get(node.name), isBehind = node.lacks > 0;
    head.element.className = `node${node.is_up ? "" : " down"}${isBehind ? " behind" : ""}`;
    count(head.circle, node.is_up || isBehind ? node.lacks : "");
    circleLabel(head.circle, node);
    say(head.label, short(node.name));
    head.leader.hidden = !node.strong?.is_leader;
    const receiving = node.received == null ? "" : `, receiving ${node.received} %`;
    const { count: objects, missing } = node.objects ?? {};
    const files = (objects ? `, ${objects} ${objects === 1 ? "object" : "objects"}` : "") + (missing ? `, lacks ${missing} ${missing === 1 ? "chunk" : "chunks"}` : "");
    say(head.count, node.is_up ? `${node.count} ${node.count === 1 ? "key" : "keys"}${files}${receiving}` : stopped.includes(node.name) ? "stopped" : "no answer");
    head.power.hidden = !seen.demo;
    head.power.dataset.act = stopped.includes(node.name) ? "start" : "stop";
    say(head.power, stopped.includes(node.name) ? "Start" : "Stop");
    head.power.setAttribute("aria-label", `${head.power.textContent} node ${short(node.name)}`);
    const box = boxes.get(node.name);
    box.disabled = !node.is_up;
    box.setAttribute("aria-label", `Value to write on node ${short(node.name)}`);
  }
  for (const [name, head] of heads) {
    if (!seen.nodes.some((node) => node.name === name)) {
      head.element.remove();
      boxes.get(name).parentElement.remove();
      heads.delete(name), boxes.delete(name);
    }
  }
  $("legend").style.opacity = seen.nodes.some((node) => node.lacks > 0) ? 1 : 0;
  board.style.setProperty("--columns", seen.nodes.length);
  board.style.setProperty("--rise", Math.min(1.2 * (seen.nodes.length - 1), 4.2));
}

function circleLabel(circle, node) {
  const lacks = node.lacks > 0 ? `lacks ${node.lacks} ${node.lacks === 1 ? "write" : "writes"}` : "has everything";
  circle.ariaLabel = node.is_up ? lacks : "down";
}

/** Animates the number in a circle. A node that lacks nothing gets a tick. */
function count(circle, to) {
  if (circle.dataset.to === String(to)) return;
  const from = Number(circle.textContent), begun = performance.now();
  circle.dataset.to = to;
  const step = (now) => {
    if (circle.dataset.to !== String(to)) return;
    const part = isCalm.matches || Math.abs(to - from) < 2 ? 1 : Math.min((now - begun) / 500, 1);
    if (part < 1) requestAnimationFrame(step);
    if (part === 1 && to === 0) circle.replaceChildren(icon("equal"));
    else circle.textContent = to === "" ? "" : Math.round(from + (to - from) * part);
  };
  step(begun);
}

/** Shows the stock of the demo: a row for each keyspace, and a button for each node. */
function showStock() {
  $("stock").hidden = !seen.demo;
  if (!seen.demo) return;
  $("stock").querySelectorAll(".row").forEach((row, isStrong) => {
    seen.nodes.forEach((node, at) => {
      const sell = row.children[at + 1] ?? row.appendChild(make("button", { type: "button", className: "sell" }, make("span"), make("small")));
      const [left, sold] = node.strong?.stocks[isStrong] ?? [], refuses = isStrong && !node.strong?.has_leader;
      sell.onclick = () => control({ sell: [node.name, Boolean(isStrong)] });
      sell.disabled = !node.is_up;
      sell.classList.toggle("differs", sold > 1);
      say(sell.firstChild, !node.is_up ? "" : refuses ? "no majority" : `${left} left, ${sold} sold`);
      say(sell.lastChild, !node.is_up ? "" : sold > 1 ? "sold twice" : "Sell");
      sell.ariaLabel = `Sell a book from the ${isStrong ? "strong" : "eventual"} stock on node ${short(node.name)}: ${sell.firstChild.textContent}`;
    });
  });
}

/* The connections */

const pairs = () => seen.nodes.flatMap((one, at) => seen.nodes.slice(at + 1).map((other) => [one, other]));
const nameOf = (one, other) => [one, other].sort().join(" ");

function showLines() {
  const cut = new Set((seen.demo?.cut ?? []).map(([one, other]) => nameOf(one, other)));
  const around = board.getBoundingClientRect();
  const place = (node) => {
    const circle = heads.get(node.name).circle.getBoundingClientRect();
    return { x: circle.left + circle.width / 2 - around.left, y: circle.top + circle.height / 2 - around.top, r: circle.height / 2 };
  };
  // With many nodes, the arcs lie closer together.
  const rise = Math.min(1.2, 4.2 / (seen.nodes.length - 1)), current = new Set();
  for (const [one, other] of pairs()) {
    const name = nameOf(one.name, other.name), [from, to] = [place(one), place(other)];
    const far = seen.nodes.indexOf(other) - seen.nodes.indexOf(one);
    // An arc rises above the nodes between its ends.
    const height = from.r * (0.3 + far * rise), top = from.y - height;
    const path = `M${from.x} ${from.y} A${(to.x - from.x) / 2} ${height} 0 0 1 ${to.x} ${to.y}`;
    current.add(name);
    if (!arcs.has(name)) {
      arcs.set(name, lines.appendChild(document.createElementNS("http://www.w3.org/2000/svg", "path")));
    }
    const arc = arcs.get(name), isLinked = one.peers?.includes(other.name) || other.peers?.includes(one.name);
    arc.setAttribute("d", path);
    arc.setAttribute("class", cut.has(name) ? "cut" : one.is_up && other.is_up && isLinked ? "" : "down");
    if (!seen.demo) continue;
    if (!cuts.has(name)) {
      const button = make("button", { type: "button", className: "snip" });
      button.onclick = () => control({ [button.ariaPressed === "true" ? "reconnect" : "cut"]: [one.name, other.name] });
      cuts.set(name, $("cuts").appendChild(button));
    }
    const button = cuts.get(name), isCut = cut.has(name);
    if (button.ariaPressed !== String(isCut)) button.replaceChildren(icon(isCut ? "reconnect" : "cut"));
    button.ariaPressed = String(isCut);
    button.ariaLabel = `Cut the connection between ${short(one.name)} and ${short(other.name)}`;
    button.style.left = `${(from.x + to.x) / 2}px`;
    button.style.top = `${top}px`;
  }
  for (const [name, arc] of arcs) {
    if (!current.has(name)) arc.remove(), arcs.delete(name), cuts.get(name)?.remove(), cuts.delete(name);
  }
}

/** Animates a dot that moves from one node to another. */
function send(from, to) {
  const arc = arcs.get(nameOf(from, to));
  if (!arc || arc.getAttribute("class") || isCalm.matches || document.hidden) return;
  const dot = lines.appendChild(document.createElementNS("http://www.w3.org/2000/svg", "circle"));
  const length = arc.getTotalLength(), isBack = from > to, begun = performance.now();
  dot.setAttribute("r", 4.5);
  const step = (now) => {
    const part = Math.min((now - begun) / 650, 1), eased = part * part * (3 - 2 * part);
    const at = arc.getPointAtLength(length * (isBack ? 1 - eased : eased));
    dot.setAttribute("cx", at.x), dot.setAttribute("cy", at.y);
    if (part < 1) requestAnimationFrame(step);
    else dot.remove();
  };
  requestAnimationFrame(step);
}

/* The keys */

const isText = (entry) => typeof entry.value === "string";
const plain = (value) => (typeof value === "string" ? value : JSON.stringify(value));

const sizeOf = (bytes) => (bytes < 1000 ? `${bytes} B` : bytes < 1e6 ? `${(bytes / 1e3).toFixed(1)} kB` : `${(bytes / 1e6).toFixed(1)} MB`);

/** Returns a value as text. */
function textOf(entry) {
  if (!entry) return "–";
  if (entry.value === undefined) return entry.size === undefined ? "…" : sizeOf(entry.size);
  if (entry.type === "set" || entry.type === "list") return entry.value.map(plain).join(", ");
  if (entry.type === "string") return plain(entry.value);
  return Object.entries(entry.value).map(([name, value]) => `${name}: ${plain(value)}`).join(", ");
}

// A file or a long value has no text here, so its size and the time of its write stand for it.
const formOf = (entry) => (entry ? JSON.stringify([entry.type, entry.value ?? entry.siblings[0]?.at]) : "");
const isNumber = (entry) => entry?.type === "string" && /^-?\d{1,15}$/.test(textOf(entry));

/** Returns true for each node that reads another value than most nodes do. */
function differing(row) {
  const forms = row.nodes.map(formOf), votes = new Map();
  seen.nodes.forEach((node, at) => node.is_up && votes.set(forms[at], (votes.get(forms[at]) ?? 0) + 1));
  const most = Math.max(...votes.values());
  const usual = [...votes].filter(([, count]) => count === most);
  return forms.map((form, at) => seen.nodes[at].is_up && votes.size > 1 && (usual.length > 1 || usual[0][0] !== form));
}

function rowOf(key) {
  const note = make("small"), open = make("button", { type: "button", className: "open", ariaExpanded: "false" }, key || "(empty)", note);
  const row = make("div", { className: "row" }, make("span", { className: "label" }, open));
  const more = make("div", { className: "more", hidden: true });
  const element = make("div", { className: "key", role: "listitem" }, row, more);
  open.onclick = () => {
    more.hidden = !more.hidden;
    open.ariaExpanded = String(!more.hidden);
  };
  return { element, row, more, note, cells: new Map() };
}

function cellOf(key, name) {
  const text = make("button", { type: "button", className: "text" });
  const plus = make("button", { type: "button", className: "plus", ariaLabel: `Add 1 to ${key} on node ${short(name)}` }, "+");
  const element = make("span", { className: "cell" }, text, plus);
  text.onclick = () => {
    const box = boxes.get(name);
    if (box.disabled) return;
    $("key").value = key;
    box.value = text.dataset.isText ? text.textContent : "";
    box.focus(), box.select();
  };
  plus.onclick = () => write(name, key, "POST", "count", 1);
  return { element, text, plus };
}

function showRows(before) {
  const old = new Map(before.rows.map((row) => [row.key, row]));
  let last = null;
  for (const row of seen.rows) {
    if (!keys.has(row.key)) keys.set(row.key, rowOf(row.key));
    const parts = keys.get(row.key), marks = differing(row);
    seen.nodes.forEach((node, at) => {
      if (!parts.cells.has(node.name)) {
        parts.cells.set(node.name, cellOf(row.key, node.name));
        parts.row.append(parts.cells.get(node.name).element);
      }
      const { element, text, plus } = parts.cells.get(node.name), entry = row.nodes[at];
      element.className = `cell${marks[at] ? " differs" : ""}${entry ? "" : " none"}${isNumber(entry) ? " counts" : ""}`;
      say(text, node.is_up ? textOf(entry) : "");
      text.dataset.isText = entry?.type === "string" && entry.value !== undefined ? "yes" : "";
      text.disabled = !node.is_up;
      text.title = textOf(entry).length > 14 ? textOf(entry) : "";
      text.ariaLabel = `Node ${short(node.name)} reads ${entry ? textOf(entry) : "nothing"}${marks[at] ? ", which differs" : ""}. Write another value`;
      plus.hidden = !isNumber(entry) || !node.is_up;
    });
    for (const [name, cell] of parts.cells) {
      if (!heads.has(name)) cell.element.remove(), parts.cells.delete(name);
    }
    showMore(row, parts);
    if (before.nodes.length) showTravel(row, old.get(row.key));
    const place = last ? last.nextSibling : $("rows").firstChild;
    if (place !== parts.element) $("rows").insertBefore(parts.element, place);
    last = parts.element;
  }
  const here = new Set(seen.rows.map((row) => row.key));
  for (const [key, parts] of keys) {
    if (!here.has(key)) parts.element.remove(), keys.delete(key);
  }
  $("empty").hidden = seen.rows.length > 0 || !seen.nodes.length;
}

/** Shows the type of a value, and the node and the time of each write. */
function showMore(row, parts) {
  const entry = row.nodes.find((entry, at) => entry && seen.nodes[at].is_here) ?? row.nodes.find((entry) => entry);
  const siblings = entry.siblings ?? [];
  const names = { string: isNumber(entry) ? "number" : "text", zset: "sorted set" };
  const type = entry.size !== undefined ? "file" : isText(entry) || entry.type !== "string" ? (names[entry.type] ?? entry.type) : "JSON";
  const notes = [siblings.length > 1 ? `${siblings.length} written at once` : type];
  if (entry.expires !== undefined) notes.push(`${entry.expires} s left`);
  say(parts.note, notes.join(", "));
  const form = JSON.stringify(siblings);
  if (parts.more.dataset.form === form) return;
  parts.more.dataset.form = form;
  const list = make("ol");
  siblings.forEach((sibling, at) => {
    const time = new Date(sibling.at).toLocaleTimeString();
    const text = `, written on ${sibling.by ? short(sibling.by) : "another node"} at ${time}`;
    const file = () => make("a", { href: `/v1/keys/${encodeURIComponent(row.key)}`, download: row.key.split("/").pop() }, "the file");
    const value = make("b", {}, sibling.value !== null ? plain(sibling.value) : at ? "another file" : file());
    list.append(make("li", {}, value, text + (at ? ", is kept beside it" : "")));
  });
  const remove = make("button", { type: "button" }, "Remove this key");
  remove.onclick = () => {
    const node = seen.nodes.find((node) => node.is_here && node.is_up) ?? seen.nodes.find((node) => node.is_up);
    if (node) write(node.name, row.key, "DELETE", "keys");
  };
  parts.more.replaceChildren(list, remove);
}

/** Shows the way of a write, from its node to those that read it now. */
function showTravel(row, old) {
  const changed = seen.nodes.filter((_, at) => formOf(row.nodes[at]) !== formOf(old?.nodes[at]) && row.nodes[at]);
  const latest = row.nodes.flatMap((entry) => entry?.siblings ?? []).sort((one, other) => other.at - one.at)[0];
  const from = written.get(row.key) ?? latest?.by;
  if (from) changed.filter((node) => node.name !== from).forEach((node) => send(from, node.name));
}

/* The whole page */

/** Returns the state of the nodes as a sentence. */
function sentence() {
  const up = seen.nodes.filter((node) => node.is_up), cut = (seen.demo?.cut ?? []).map(([one, other]) => nameOf(one, other));
  const isCutOff = (node) => up.length > 1 && up.every((other) => other === node || cut.includes(nameOf(node.name, other.name)));
  const list = (nodes) => `${nodes.map((node) => short(node.name)).join(" and ")} ${nodes.length > 1 ? "are" : "is"}`;
  const down = seen.nodes.filter((node) => !node.is_up), alone = up.filter(isCutOff);
  if (alone.length > 1) return "All nodes are cut off. Each goes on.";
  if (alone.length) return `${list(alone)} cut off. Both sides go on.`;
  if (down.length) return `${list(down)} down. ${up.length > 1 ? "The others go" : "One goes"} on.`;
  const behind = up.filter((node) => node.lacks > 0);
  if (behind.length) return `${list(behind)} catching up.`;
  if (seen.rows.some((row) => differing(row).includes(true))) return "The nodes differ.";
  if (cut.length) return "Equal, despite the cut.";
  return up.length > 1 ? "All nodes are equal." : "One node runs.";
}

function show(next) {
  const before = seen;
  seen = next;
  showHeads();
  showStock();
  showRows(before);
  showLines();
  say(state, sentence());
  const hints = ["Cut a connection, write on both sides, and heal it.", "Write on both sides, then heal the partition."];
  say($("hint"), seen.demo ? hints[Number(seen.demo.cut.length > 0)] : "");
  $("heal").hidden = !seen.demo || !(seen.demo.cut.length + seen.demo.stopped.length);
  $("next").hidden = !seen.has_more;
  $("first").hidden = !after;
}

let source, after = "";

/** Subscribes to the keys that match the search. */
function watch() {
  source?.close();
  const query = new URLSearchParams({ prefix: $("find").value, limit: 12 });
  if (after) query.set("after", after);
  source = new EventSource(`/v1/nodes/watch?${query}`);
  source.onmessage = (event) => show(JSON.parse(event.data));
  source.onerror = () => say(state, "This node does not answer. Trying again…");
}

/** Writes the value in the box of a node. */
async function writeFrom(name) {
  const box = boxes.get(name);
  if (!$("key").value) return $("key").focus();
  if (await write(name, $("key").value, "PUT", "keys", box.value)) box.value = "";
}

$("write").addEventListener("keydown", (event) => {
  if (event.key !== "Enter" || event.isComposing || event.target.type === "button") return;
  event.preventDefault();
  const name = [...boxes].find(([, box]) => box === event.target)?.[0];
  if (name) writeFrom(name);
  else [...boxes.values()].find((box) => !box.disabled)?.focus();
});
$("write").onsubmit = (event) => event.preventDefault();
$("heal").onclick = () => control("heal");
$("restock").onclick = () => control("restock");
$("find").oninput = () => ((after = ""), watch());
$("next").onclick = () => ((after = seen.rows.at(-1)?.key ?? ""), watch());
$("first").onclick = () => ((after = ""), watch());
new ResizeObserver(() => seen.nodes.length && showLines()).observe(board);
watch();
