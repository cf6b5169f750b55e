import init, { Tab } from "./module/rejoin_web.js";

const COLUMNS = ["To do", "Doing", "Done"];
const copy = (template) => document.getElementById(template).content.firstElementChild.cloneNode(true);

const error = document.getElementById("error");

await init();
const tab = await Tab.open("boards/demo").catch((reason) => {
  error.textContent = reason.message;
  throw reason;
});

/** The reason why the last edit was refused. */
let refusal;

function edit(write) {
  try {
    write();
    refusal = undefined;
  } catch ({ message }) {
    refusal = message;
  }
  draw();
}

// The connection. Each tab remembers its own node and token.

const node = document.getElementById("node");
const toggle = document.getElementById("connection");
let isPaused = false;

function connect() {
  const { url, token } = sessionStorage;
  refusal = undefined;
  if (url && !isPaused) tab.connect(url, token);
  else tab.disconnect();
  if (url) [node.url.value, node.token.value] = [url, token];
  toggle.disabled = !url;
  toggle.textContent = isPaused ? "Go online" : "Go offline";
  drawStatus();
}

node.onsubmit = (event) => {
  event.preventDefault();
  Object.assign(sessionStorage, { url: node.url.value.trim(), token: node.token.value.trim() });
  isPaused = false;
  connect();
};

toggle.onclick = () => {
  isPaused = !isPaused;
  connect();
};

function drawStatus() {
  const { connection, edits, error: reason } = tab.status();
  const status = document.getElementById("status");
  status.textContent = `${connection}, ${edits}`;
  status.title = `Replica ${tab.id}`;
  status.className = connection === "Online" ? "online" : "";
  const unreachable = `the node cannot be reached, or does not allow the origin ${location.origin}`;
  error.textContent = reason ?? refusal ?? (connection === "Reconnecting" ? unreachable : "");
}

// The cards.

const lists = COLUMNS.map((name, column) => {
  const section = copy("column");
  const [title, list, form] = section.children;
  title.textContent = name;
  form.onsubmit = (event) => {
    event.preventDefault();
    const text = form.title.value.trim();
    if (text) edit(() => tab.add(column, text));
    form.reset();
  };
  section.ondragover = (event) => event.preventDefault();
  section.ondrop = (event) => {
    event.preventDefault();
    const id = event.dataTransfer.getData("text/x-card");
    if (id) edit(() => tab.moveTo(BigInt(id), column));
  };
  document.getElementById("columns").append(section);
  return list;
});

const items = new Map();

/** Updates the cards in place, so that nobody is interrupted while typing. */
function draw() {
  const counts = COLUMNS.map(() => 0);
  const gone = new Set(items.keys());
  for (const card of tab.cards()) {
    const { id } = card;
    const column = Math.min(card.column, COLUMNS.length - 1);
    if (!items.has(id)) items.set(id, createItem(id));
    gone.delete(id);
    const item = items.get(id);
    item.update(card);
    const next = lists[column].children[counts[column]++];
    if (next !== item.element) lists[column].insertBefore(item.element, next ?? null);
  }
  for (const id of gone) {
    items.get(id).element.remove();
    items.delete(id);
  }
  drawNotes();
  drawPeople();
  drawStatus();
}

function createItem(id) {
  const element = copy("card");
  const part = (name) => element.querySelector(`.${name}`);
  let column, title, tags;
  part("title").onchange = ({ target }) => edit(() => tab.rename(id, target.value.trim()));
  part("title").onblur = ({ target }) => (target.value = title);
  part("title").onkeydown = (event) => {
    if (event.key === "Enter") event.target.blur();
  };
  part("tag").onchange = ({ target }) => {
    const tag = target.value.trim();
    if (tag) edit(() => tab.tag(id, tag));
    target.value = "";
  };
  part("left").onclick = () => edit(() => tab.moveTo(id, column - 1));
  part("right").onclick = () => edit(() => tab.moveTo(id, column + 1));
  part("remove").onclick = () => edit(() => tab.remove(id));
  element.ondragstart = (event) => event.dataTransfer.setData("text/x-card", id);
  const createTag = (tag) => {
    const button = document.createElement("button");
    Object.assign(button, { type: "button", textContent: tag, title: "Remove this tag" });
    button.onclick = () => edit(() => tab.untag(id, tag));
    return button;
  };
  const update = (card) => {
    column = card.column;
    part("left").disabled = column === 0;
    part("right").disabled = column === COLUMNS.length - 1;
    title = card.title;
    if (document.activeElement !== part("title")) part("title").value = title;
    if (tags !== String(card.tags)) {
      tags = String(card.tags);
      part("tags").replaceChildren(...card.tags.map(createTag));
    }
  };
  return { element, update };
}

// The notes.

const notes = document.getElementById("notes");

/** Anchors the cursor, so that it stays at its word while others write. */
const select = () => tab.select(notes.selectionStart, notes.selectionEnd);

notes.oninput = () =>
  edit(() => {
    tab.writeNotes(notes.value, notes.selectionEnd);
    select();
  });

function drawNotes() {
  const text = tab.notes();
  if (notes.value === text) return;
  notes.value = text;
  if (document.activeElement === notes) notes.setSelectionRange(...tab.selection());
}

// The other people on the board.

const people = document.getElementById("people");

function drawPeople() {
  const place = ({ name, line }) => (line ? `${name} (notes, line ${line})` : name);
  const names = tab.present().map(place);
  people.textContent = names.length ? `Also here: ${names.join(", ")}` : "";
}

/** Sends the position of the cursor to the others, which forget it after half a minute. */
function announce() {
  const cursor = document.activeElement === notes ? notes.selectionStart : undefined;
  tab.announce(`Tab ${tab.id.slice(-4)}`, cursor);
}

document.onselectionchange = notes.onfocus = notes.onblur = () => {
  select();
  announce();
};
setInterval(announce, 10_000);

tab.onChange(draw);
draw();
announce();
connect();
