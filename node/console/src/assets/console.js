// Keeps pages up to date, follows tails and searches, and handles keys. Every page also works without this script.
//
// The server renders all HTML. The script only loads pages and moves their elements into this one.

const REFRESH_MS = 5_000;
const REFRESH_MAX_MS = 30_000;
const TAIL_MS = 1_000;
const TAIL_MAX_MS = 10_000;
/** The pause between requests is at least this many times the duration of one, which bounds the load on the cluster. */
const IDLE_FACTOR = 100;
/** The node runs equal submissions with the same nonce only once. */
const NONCES = "[name=nonce]";

/** A page that could not be loaded. */
class LoadError extends Error {
  /** @param {string} message @param {boolean} isFinal Whether a retry would fail too. */
  constructor(message, isFinal) {
    super(message);
    this.isFinal = isFinal;
  }
}

/** Returns an element that the server always renders. @param {string} selector @param {ParentNode} root */
function element(selector, root = document) {
  const found = root.querySelector(selector);
  if (!(found instanceof HTMLElement)) throw new LoadError("The page has changed. Reload it.", true);
  return found;
}

/**
 * Loads a page, and measures how long the server took. The Content Security Policy forbids parsing a string as HTML,
 * so this cannot use `fetch`.
 * @param {string} url
 * @returns {Promise<{page: Document, millis: number}>}
 */
function load(url) {
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    request.open("GET", url);
    request.responseType = "document";
    request.timeout = REFRESH_MAX_MS;
    request.onloadend = () => {
      const { status, responseXML: page } = request;
      const millis = Number(request.getResponseHeader("server-timing")?.split("dur=")[1] ?? 0);
      if (status === 200 && page) return resolve({ page, millis });
      const fallback = status ? `The node returned HTTP ${status}.` : "The node does not respond.";
      reject(new LoadError(page?.querySelector("#problem")?.textContent ?? fallback, status >= 400 && status < 500));
    };
    request.send();
  });
}

/** Shows why the page is out of date, or hides that notice. @param {unknown} error */
function report(error) {
  const notice = element("#stale");
  notice.hidden = !error;
  notice.textContent = error instanceof Error ? `This page is out of date. ${error.message}` : "";
}

/**
 * Repeats `update` while the tab is visible, until it fails for good.
 * @param {number} shortest The shortest pause, in milliseconds.
 * @param {number} longest
 * @param {() => Promise<number>} update Returns the time that the server took.
 */
async function poll(shortest, longest, update) {
  let millis = 0;
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, Math.min(longest, Math.max(shortest, IDLE_FACTOR * millis))));
    while (document.hidden) {
      await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
    }
    try {
      millis = await update();
      report(null);
    } catch (error) {
      report(error);
      if (error instanceof LoadError && error.isFinal) return;
    }
  }
}

/** Replaces the live part of the page, and keeps the user's selection, focus and scroll positions. */
async function refresh() {
  const { page, millis } = await load(location.pathname + location.search);
  const [old, fresh, selection] = [element("#live"), element("#live", page), getSelection()];
  // The forms keep their nonce, so that a refresh between two clicks does not make the second one count.
  const nonce = document.querySelector(NONCES)?.getAttribute("value");
  if (nonce) fresh.querySelectorAll(NONCES).forEach((field) => field.setAttribute("value", nonce));
  if (old.isEqualNode(fresh) || (selection?.type === "Range" && old.contains(selection.anchorNode))) return millis;
  const offsets = [...old.querySelectorAll(".scroll")].map((table) => table.scrollLeft);
  const focused = old.querySelector(":focus")?.cloneNode();
  old.replaceWith(fresh);
  fresh.querySelectorAll(".scroll").forEach((table, index) => (table.scrollLeft = offsets[index] ?? 0));
  const twin = [...fresh.querySelectorAll("a, button, .scroll")].find((it) => focused?.isEqualNode(it.cloneNode()));
  if (twin instanceof HTMLElement) twin.focus({ preventScroll: true });
  return millis;
}

function loadNext() {
  return load(element("#next").getAttribute("href") ?? "");
}

/** Takes over the progress of a further page of messages, and returns its rows. @param {Document} page */
function advance(page) {
  for (const id of ["#progress", "#unreadable", "#empty", "#more"]) element(id).replaceWith(element(id, page));
  return page.querySelectorAll(".message");
}

/** Adds new messages at the top. @param {number} rowsMax */
async function tail(rowsMax) {
  const [rows, button, badge] = [element("#rows"), element("#stop"), element("#tailing")];
  let isPaused = false;
  /** @param {boolean} pauses */
  const setPaused = (pauses) => {
    isPaused = pauses;
    button.textContent = pauses ? "Resume" : "Pause";
    badge.textContent = pauses ? "Paused" : "Live";
    badge.classList.toggle("ok", !pauses);
  };
  button.addEventListener("click", () => setPaused(!isPaused));
  // A message that the user opens must not scroll away.
  rows.addEventListener("click", () => setPaused(true));
  button.hidden = badge.hidden = false;
  await poll(TAIL_MS, TAIL_MAX_MS, async () => {
    if (isPaused) return 0;
    const { page, millis } = await loadNext();
    if (!isPaused) rows.prepend(...advance(page));
    while (rows.childElementCount > rowsMax) rows.lastElementChild?.remove();
    return millis;
  });
  button.hidden = badge.hidden = true;
}

/** Continues a search until the page is full, the topic ends or the user stops it. @param {number} rowsWanted */
async function search(rowsWanted) {
  const [rows, button] = [element("#rows"), element("#stop")];
  button.addEventListener("click", () => (button.hidden = true));
  try {
    while (document.querySelector("#next") && rows.querySelectorAll(".message").length < rowsWanted) {
      button.hidden = false;
      const { page } = await loadNext();
      if (button.hidden) break;
      rows.append(...advance(page));
    }
  } catch (error) {
    report(error);
  }
  button.hidden = true;
}

/** Shows or hides a whole message below its row. @param {MouseEvent} event */
async function toggleDetails(event) {
  const row = event.target instanceof Element && event.target.closest(".message");
  if (!row || event.ctrlKey || event.metaKey || event.shiftKey || getSelection()?.type === "Range") return;
  event.preventDefault();
  const [link, isOpen] = [element("a", row), row.nextElementSibling?.matches(".details")];
  link.ariaExpanded = String(!isOpen);
  if (isOpen) return row.nextElementSibling?.remove();
  const details = Object.assign(document.createElement("tr"), { className: "details" });
  const cell = Object.assign(details.insertCell(), { colSpan: row.childElementCount });
  row.after(details);
  try {
    cell.append(element(".record", (await load(link.getAttribute("href") ?? "")).page));
  } catch (error) {
    const textContent = error instanceof Error ? error.message : String(error);
    cell.append(Object.assign(document.createElement("p"), { className: "notice error", textContent }));
  }
}

/** @param {KeyboardEvent} event */
function onKey(event) {
  const isTyping = event.target instanceof Element && event.target.matches("input, textarea, select");
  if (event.ctrlKey || event.metaKey || event.altKey || isTyping) return;
  const selector = { "/": "[name=q]", t: "#tail", Escape: "#stop:not([hidden])" }[event.key];
  const target = selector && document.querySelector(selector);
  if (!(target instanceof HTMLElement)) return;
  event.preventDefault();
  target.focus();
  target.click();
}

document.addEventListener("keydown", onKey);
// What the node has derived from a field, such as the effect of a reset, no longer holds once the field is edited.
document.addEventListener("input", ({ target }) => {
  if (!(target instanceof Element)) return;
  target.closest("tr, .control")?.querySelector(".derived")?.replaceChildren("edited");
  target.closest("form")?.querySelector(":scope > .derived")?.remove();
});
// Going back to a form and submitting it again is not a second click.
addEventListener("pageshow", ({ persisted }) => {
  const nonce = String(Math.random());
  if (persisted) document.querySelectorAll(NONCES).forEach((field) => field.setAttribute("value", nonce));
});
// A reload or a copied link must not repeat the confirmation of a change.
const address = new URL(document.URL);
if (address.searchParams.has("done")) {
  address.searchParams.delete("done");
  history.replaceState(null, "", address);
}
if (document.querySelector("#live")) poll(REFRESH_MS, REFRESH_MAX_MS, refresh);
const messages = document.getElementById("messages");
if (messages) {
  messages.addEventListener("click", toggleDetails);
  ("tail" in messages.dataset ? tail : search)(Number(messages.dataset.rows));
}
