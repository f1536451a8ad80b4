// Runs the statements of the SQL editor, and shows their results as they arrive. It writes only text into the page.

/** @typedef {{text?: string, notice?: string, error?: string, table?: string[], row?: string[]}} Part */

const form = /** @type {HTMLFormElement} */ (document.getElementById("editor"));
const results = /** @type {HTMLElement} */ (document.getElementById("results"));
const stopButton = /** @type {HTMLElement} */ (document.getElementById("stop"));
const badge = /** @type {HTMLElement} */ (document.getElementById("tailing"));
const ROWS_MAX = Number(results.dataset.rows);
const NOTICES_MAX = 20;
const DOUBLE_CLICK_MS = 500;
const DISCONNECTED =
  "The node has stopped or cannot be reached, so the results end here. Check what has run before you retry.";

/** @param {string} tag @param {string} className @param {string} textContent */
function create(tag, className, textContent = "") {
  return Object.assign(document.createElement(tag), { className, textContent });
}

/** A result that keeps its latest rows, and follows them unless the user has scrolled up. */
class Table {
  /** @param {string[]} headings A heading that starts with `#` is that of numbers. */
  constructor(headings) {
    const table = document.createElement("table");
    this.classes = headings.map((heading) => (heading.startsWith("#") ? "number" : ""));
    const cells = headings.map((heading, index) => create("th", this.classes[index], heading.replace(/^#/, "")));
    table.createTHead().insertRow().append(...cells);
    this.body = table.createTBody();
    this.count = 0;
    this.scroller = Object.assign(create("div", "scroll"), { tabIndex: 0 });
    this.scroller.append(table);
    this.footer = create("span", "muted", "No rows.");
    const [card, footer] = [create("div", "card"), create("div", "footer")];
    footer.append(this.footer);
    card.append(this.scroller, footer);
    results.append(card);
  }

  /** @param {string[]} cells */
  add(cells) {
    this.body.insertRow().append(...cells.map((cell, index) => create("td", this.classes[index], cell)));
    this.count += 1;
    if (this.count > ROWS_MAX) this.body.firstElementChild?.remove();
    const shown = this.count > ROWS_MAX ? `, of which the last ${ROWS_MAX} are shown` : "";
    this.footer.textContent = `${this.count} ${this.count === 1 ? "row" : "rows"}${shown}`;
  }

  isAtEnd() {
    return this.scroller.scrollHeight - this.scroller.scrollTop - this.scroller.clientHeight < 30;
  }
}

/** Shows a part, and returns the current table. @param {Part} part @param {Table | null} table */
function show(part, table) {
  if (part.table) return new Table(part.table);
  if (part.row) table?.add(part.row);
  if (part.text) results.append(create("pre", "notice ok", part.text));
  if (part.error) results.append(Object.assign(create("pre", "notice error", part.error), { role: "alert" }));
  if (part.notice) {
    results.append(create("p", "notice warn", part.notice));
    const notices = results.querySelectorAll(".warn");
    if (notices.length > NOTICES_MAX) notices[NOTICES_MAX / 2].remove();
  }
  return table;
}

/** Throws if the connection fails. @param {URLSearchParams} body @param {AbortSignal} signal */
async function run(body, signal) {
  const response = await fetch(`${location.origin}/sql/run`, { method: "POST", body, signal });
  if (!response.ok || !response.body) {
    const isText = response.headers.get("content-type")?.startsWith("text/plain");
    const error = isText ? await response.text() : `The node returned HTTP ${response.status}. Reload the page.`;
    show({ error }, null);
    return;
  }
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  /** @type {Table | null} */
  let table = null;
  let rest = "";
  for (let chunk = await reader.read(); !chunk.done && !signal.aborted; chunk = await reader.read()) {
    const lines = (rest + chunk.value).split("\n");
    rest = lines.pop() ?? "";
    const followed = table?.isAtEnd() ? table.scroller : null;
    for (const line of lines) table = show(JSON.parse(line), table);
    followed?.scrollTo({ top: followed.scrollHeight });
  }
  if (!results.hasChildNodes()) show({ text: "Done." }, null);
}

let controller = new AbortController();
let previous = { text: "", at: 0 };
form.addEventListener("submit", async (event) => {
  event.preventDefault();
  const body = new URLSearchParams([...new FormData(form)].map(([name, value]) => [name, String(value)]));
  // A second click must not run the statements again.
  const isRecent = !stopButton.hidden || event.timeStamp - previous.at < DOUBLE_CLICK_MS;
  if (isRecent && previous.text === String(body)) return;
  previous = { text: String(body), at: event.timeStamp };
  controller.abort();
  const own = new AbortController();
  controller = own;
  results.replaceChildren();
  stopButton.hidden = badge.hidden = false;
  try {
    await run(body, own.signal);
  } catch {
    if (!own.signal.aborted) show({ error: DISCONNECTED }, null);
  }
  if (controller === own) stopButton.hidden = badge.hidden = true;
});
form.addEventListener("keydown", (event) => {
  if (event.key === "Enter" && (event.ctrlKey || event.metaKey) && !event.repeat) form.requestSubmit();
  if (event.key === "Escape") controller.abort();
});
stopButton.addEventListener("click", () => controller.abort());
