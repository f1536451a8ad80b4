// The list of events in a failure report. The URL's fragment holds the selected event and the filters.

/**
 * The recorded events. The first eight arrays have one item for each event.
 * @typedef {object} EventData
 * @property {number[]} at Microseconds since the previous event. `load` makes them absolute.
 * @property {number[]} step Steps since the previous event. `load` makes them absolute.
 * @property {number[]} process An index into `processes`.
 * @property {number[]} kind An index into `kinds`.
 * @property {number[]} cause The distance back to the cause: 0 if there is none, and -1 if it is left out.
 * @property {number[]} flags
 * @property {string[]} text
 * @property {string[][]} states For each replica: its name and its cells, separated by commas. A change is `old>new`.
 * @property {string[]} processes
 * @property {string[]} kinds
 * @property {string[]} columns The headings of the cells.
 */

const UNRELATED = 1;
const ROUTINE = 2;
const KEY = 4;
const ROW_HEIGHT = 24;
const EFFECTS_SHOWN = 50;

/** @param {string} id */
const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
/** @param {string} id */
const field = (id) => /** @type {HTMLInputElement} */ (byId(id));
const filters = ["search", "process", "kind", "unrelated", "routine"].map(field);
const list = byId("list");

/**
 * @param {string} tag
 * @param {(Node | string)[]} children
 * @param {Record<string, string>} attributes
 */
function element(tag, children, attributes = {}) {
  const node = document.createElement(tag);
  node.append(...children);
  for (const [name, value] of Object.entries(attributes)) node.setAttribute(name, value);
  return node;
}

/** @returns {Promise<EventData>} */
async function load() {
  const binary = atob(byId("events").dataset.events ?? "");
  const bytes = new Uint8Array(binary.length).map((_, index) => binary.charCodeAt(index));
  const loaded = await new Response(new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"))).json();
  for (const column of [loaded.at, loaded.step]) {
    for (let id = 1; id < column.length; id++) column[id] += column[id - 1];
  }
  return loaded;
}

const data = await load();
const all = [...data.at.keys()];
/** @param {number} id */
const kindOf = (id) => data.kinds[data.kind[id]];
/** @param {number} id */
const causeOf = (id) => (data.cause[id] > 0 ? id - data.cause[id] : undefined);
/** @param {number} id */
const effectsOf = (id) => all.filter((other) => causeOf(other) === id);
/** @param {number} id */
const seconds = (id) => (data.at[id] / 1e6).toFixed(6);
const violation = all.find((id) => kindOf(id) === "violation");

let selected = 0;
/** The events that match the filters, and the selected one. @type {number[]} */
let shown = [];
/** For each cause that `c` has reached, the effect that it came from. @type {Map<number, number>} */
const cameFrom = new Map();

function applyFilters() {
  const [search, process, kind] = [field("search").value.toLowerCase(), field("process").value, field("kind").value];
  const hidden = (field("unrelated").checked ? 0 : UNRELATED) | (field("routine").checked ? 0 : ROUTINE);
  /** @param {number} id */
  const matches = (id) =>
    !(data.flags[id] & hidden) &&
    (!process || data.processes[data.process[id]] === process) &&
    (!kind || kindOf(id) === kind) &&
    (!search || data.text[id].toLowerCase().includes(search));
  shown = all.filter((id) => id === selected || matches(id));
  byId("count").textContent = `${shown.length - (matches(selected) ? 0 : 1)} of ${all.length} events`;
  byId("rows").style.height = `${shown.length * ROW_HEIGHT}px`;
}

/** Draws the rows that are in view. */
function drawRows() {
  const first = Math.floor(list.scrollTop / ROW_HEIGHT);
  const rows = shown.slice(first, first + Math.ceil(list.clientHeight / ROW_HEIGHT) + 1).map((id, nth) => {
    const process = data.processes[data.process[id]].split(" (")[0];
    const cells = [seconds(id), String(data.step[id]), process, kindOf(id), data.text[id]];
    const row = element("div", cells.map((cell) => element("span", [cell])), {
      class: data.flags[id] & KEY ? "event key" : "event",
      role: "option",
      "aria-selected": String(id === selected),
      "data-kind": kindOf(id),
    });
    row.style.top = `${(first + nth) * ROW_HEIGHT}px`;
    row.addEventListener("click", () => select(id));
    return row;
  });
  byId("rows").replaceChildren(...rows);
}

/** @param {string} state */
function stateTable(state) {
  const [name, ...cells] = state.split(",");
  const rows = cells.map((cell, column) => {
    const [before, after = before] = cell.split(">");
    const values = [element("td", [before]), element("td", [after], before === after ? {} : { class: "changed" })];
    return element("tr", [element("th", [data.columns[column]], { scope: "row" }), ...values]);
  });
  const heading = element("tr", [name, "before", "after"].map((text) => element("th", [text])));
  return element("table", [element("thead", [heading]), element("tbody", rows)], { class: "state" });
}

/**
 * Returns the replica states of an event's step. The step's input holds them.
 * @param {number} id
 * @returns {string[]}
 */
function statesOf(id) {
  const cause = causeOf(id);
  const sameStep = cause !== undefined && data.at[cause] === data.at[id] && data.process[cause] === data.process[id];
  return data.states[id].length === 0 && sameStep ? statesOf(cause) : data.states[id];
}

function drawSelected() {
  /** @param {number} id */
  const link = (id) => element("a", [data.text[id]], { href: fragment(id) });
  /** @param {string} text */
  const note = (text) => element("p", [text], { class: "muted" });
  const [cause, effects, states] = [causeOf(selected), effectsOf(selected), statesOf(selected)];
  const noCause = data.cause[selected] < 0 ? "The cause is left out of this page." : "None: a timer or the fault plan.";
  const process = data.processes[data.process[selected]];
  byId("selected").replaceChildren(
    element("h3", [`Step ${data.step[selected]}, ${seconds(selected)} s, ${process}`]),
    element("p", [data.text[selected]], { id: "selected-text" }),
    element("h3", ["Cause"]),
    cause === undefined ? note(noCause) : link(cause),
    element("h3", [`Effects (${effects.length})`]),
    ...effects.slice(0, EFFECTS_SHOWN).map(link),
    element("h3", ["State before and after the step"]),
    ...(states.length > 0 ? states.map(stateTable) : [note("No replica is affected.")]),
  );
}

/** @param {number} id */
function fragment(id) {
  const view = new URLSearchParams({ event: String(id) });
  for (const filter of filters) {
    if (filter.type === "checkbox" ? filter.checked : filter.value) view.set(filter.id, filter.value);
  }
  return `#${view}`;
}

function draw() {
  applyFilters();
  const top = shown.indexOf(selected) * ROW_HEIGHT;
  if (top < list.scrollTop || top + ROW_HEIGHT > list.scrollTop + list.clientHeight) {
    list.scrollTop = top - list.clientHeight / 2;
  }
  drawRows();
  drawSelected();
}

/** @param {number | undefined} id */
function select(id) {
  selected = id ?? selected;
  draw();
  history.replaceState(null, "", fragment(selected));
}

function showFragment() {
  const view = new URLSearchParams(location.hash.slice(1));
  for (const filter of filters) {
    if (filter.type === "checkbox") filter.checked = view.has(filter.id);
    else filter.value = view.get(filter.id) ?? "";
  }
  selected = all[Number.parseInt(view.get("event") ?? "", 10)] ?? violation ?? 0;
  draw();
  if (view.has("event")) byId("events").scrollIntoView();
}

/** The event that each key selects. @type {Record<string, () => number | undefined>} */
const moves = {
  j: () => shown.find((id) => id > selected),
  k: () => shown.filter((id) => id < selected).pop(),
  c: () => {
    const cause = causeOf(selected);
    if (cause !== undefined) cameFrom.set(cause, selected);
    return cause;
  },
  e: () => cameFrom.get(selected) ?? effectsOf(selected)[0],
  f: () => {
    const faults = all.filter((id) => kindOf(id) === "fault" && !(data.flags[id] & (UNRELATED | ROUTINE)));
    return faults.filter((id) => id < selected).pop() ?? faults.pop();
  },
  v: () => violation,
};

/** @param {KeyboardEvent} event */
function onKey(event) {
  if (event.ctrlKey || event.metaKey || event.altKey || event.target instanceof HTMLSelectElement) return;
  if (event.target === field("search")) {
    if (event.key === "Enter") select(moves.j() ?? shown[0]);
    if (event.key === "Enter" || event.key === "Escape") list.focus();
    return;
  }
  const arrow = event.target === list && { ArrowDown: "j", ArrowUp: "k" }[event.key];
  const move = moves[arrow || event.key];
  if (move) select(move());
  else if (event.key === "/") field("search").focus();
  else return;
  event.preventDefault();
  byId("events").scrollIntoView();
}

for (const [id, names] of Object.entries({ process: data.processes, kind: data.kinds })) {
  const sorted = [...names].sort((a, b) => a.localeCompare(b, "en", { numeric: true }));
  byId(id).append(...sorted.map((name) => new Option(name)));
}
for (const filter of filters) filter.addEventListener("input", () => select(selected));
for (const button of byId("keys").querySelectorAll("button")) {
  button.addEventListener("click", () => select(moves[button.dataset.key ?? ""]()));
}
list.addEventListener("scroll", drawRows);
addEventListener("resize", drawRows);
addEventListener("hashchange", showFragment);
addEventListener("keydown", onKey);
showFragment();
