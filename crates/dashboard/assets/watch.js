// Follows the task of a page: shows its output, and updates the page as soon as the task changes.

/** The page keeps the end of a long output. */
const LENGTH_MAX = 200_000;

const section = document.querySelector("#output");
const text = section.querySelector("pre");
let [source, lastId, length, hasEnded] = [undefined, "0", 0, false];
/** The element and the latest try of each part of the output. */
const parts = new Map();
/** Chunks wait for the next frame, because measuring the page after each one is slow. */
let pending;

function show() {
  const isAtEnd = text.scrollTop + text.clientHeight >= text.scrollHeight - 4;
  section.hidden = false;
  for (const [element, added] of pending) {
    if (!element.isConnected) text.append(element);
    element.append(added);
    length += added.length;
  }
  pending = undefined;
  while (length > LENGTH_MAX) {
    const oldest = text.firstChild;
    const removed = Math.min(oldest.firstChild?.length ?? 0, length - LENGTH_MAX);
    length -= removed;
    oldest.firstChild?.deleteData(0, removed);
    if (!oldest.firstChild?.length) (oldest.firstChild ?? oldest).remove();
    section.querySelector("p").hidden = false;
  }
  if (isAtEnd) requestAnimationFrame(() => text.scrollTo(0, text.scrollHeight));
}

function add(element, added) {
  if (!pending) requestAnimationFrame(show);
  pending ??= new Map();
  pending.set(element, (pending.get(element) ?? "") + added);
}

/** Returns the element for a chunk. A new try replaces the text of the earlier one. */
function elementOf({ part, try_id }) {
  const known = parts.get(part) ?? { element: document.createElement("span"), try_id };
  if (known.try_id !== try_id) {
    length -= known.element.textContent.length;
    known.element.replaceChildren();
    pending?.delete(known.element);
  }
  parts.set(part, { element: known.element, try_id });
  return known.element;
}

function receive({ data, lastEventId }) {
  const { chunk, gap, end } = JSON.parse(data);
  lastId = lastEventId;
  if (chunk?.value?.["$ferry:value"]?.startsWith?.("siv1.")) {
    section.hidden = false;
    text.textContent = `(${chunk.number} sealed ${chunk.number === 1 ? "chunk" : "chunks"})`;
  } else if (chunk) {
    // Other values stay as they were sent, because parsing rounds large numbers.
    add(elementOf(chunk), typeof chunk.value === "string" ? chunk.value : `${data.slice(data.indexOf('"value":') + 8, -2)}\n`);
  } else if (gap) add(document.createElement("small"), `Chunks ${gap.first} to ${gap.last} were dropped`);
  else document.dispatchEvent(new Event("changed"));
  if (end) {
    hasEnded = true;
    source.close();
  }
}

/** A browser has few connections for each node, so only a visible page uses one. */
function follow() {
  // The task may have been deleted.
  const { finished, lastChunk } = document.querySelector("#task")?.dataset ?? { finished: true };
  const hasNews = !finished || (!hasEnded && lastChunk);
  if (document.hidden) source?.close();
  else if (hasNews && (!source || source.readyState === EventSource.CLOSED)) {
    hasEnded = false;
    source = new EventSource(`${section.dataset.stream}?after=${lastId}`);
    source.onmessage = receive;
  }
}

document.addEventListener("visibilitychange", follow);
addEventListener("pagehide", () => source?.close());
// A dead task can be retried, and browsers give up after an error.
setInterval(follow, 2000);
follow();
