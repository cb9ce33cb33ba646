// Follows the task of a page: shows its output, and updates the page as soon as the task changes.

/** The page keeps the end of a long output. */
const LENGTH_MAX = 200_000;

const section = document.querySelector("#output");
const text = section.querySelector("pre");
let [source, lastId, token, length, hasEnded] = [undefined, "0", undefined, 0, false];

function append(node) {
  const isAtEnd = text.scrollTop + text.clientHeight >= text.scrollHeight - 4;
  section.hidden = false;
  text.append(node);
  length += node.textContent.length;
  while (length > LENGTH_MAX && text.firstChild !== node) {
    length -= text.firstChild.textContent.length;
    text.firstChild.remove();
    section.querySelector("p").hidden = false;
  }
  if (isAtEnd) requestAnimationFrame(() => text.scrollTo(0, text.scrollHeight));
}

/** Chunks wait for the next frame, because measuring the page after each one is slow. */
let pending;

function add(node) {
  if (!pending) {
    pending = document.createElement("span");
    requestAnimationFrame(() => {
      append(pending);
      pending = undefined;
    });
  }
  pending.append(node);
}

function note(message) {
  add(Object.assign(document.createElement("small"), { textContent: message }));
}

function receive({ data, lastEventId }) {
  const { chunk, gap, end } = JSON.parse(data);
  lastId = lastEventId;
  if (chunk) {
    if (chunk.token !== token && (token !== undefined || chunk.attempt > 1)) note(`Started again, in attempt ${chunk.attempt}`);
    token = chunk.token;
    // Other values stay as they were sent, because parsing rounds large numbers.
    add(typeof chunk.value === "string" ? chunk.value : `${data.slice(data.indexOf('"value":') + 8, -2)}\n`);
  } else if (gap) note(`Chunks ${gap.first} to ${gap.last} were dropped`);
  else document.dispatchEvent(new Event("changed"));
  if (end) {
    hasEnded = true;
    source.close();
  }
}

/** A browser has few connections for each node, so only a visible page uses one. */
function follow() {
  const { finished, lastChunk } = document.querySelector("#task").dataset;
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
