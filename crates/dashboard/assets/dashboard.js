// Updates pages every few seconds, shows the values of charts under the pointer, and handles keys.
// Everything else works without this script.
"use strict";

const INTERVAL_MS = 2000;
const CHANGE_MS = 250;

/** Changes `old` so that it equals `next`, without touching what the user is editing. */
function update(old, next) {
  if (old.isEqualNode(next)) return;
  if (old.nodeType !== next.nodeType || old.nodeName !== next.nodeName || old.id !== next.id) {
    old.replaceWith(next);
    return;
  }
  if (old.nodeType !== Node.ELEMENT_NODE) {
    old.nodeValue = next.nodeValue;
    return;
  }
  if (old.matches("[data-keep], :popover-open, .chart:hover")) return;
  for (const { name } of [...old.attributes]) {
    if (!next.hasAttribute(name) && name !== "open") old.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  updateChildren(old, next);
}

/** Elements with an id keep their identity, whatever is added or removed before them. */
function updateChildren(old, next) {
  let position = old.firstChild;
  for (const child of [...next.childNodes]) {
    let kept = position;
    if (child.id) {
      while (kept && kept.id !== child.id) kept = kept.nextSibling;
    } else if (position?.id) kept = null;
    if (!kept) {
      old.insertBefore(child, position);
      continue;
    }
    while (position !== kept) position = removed(position);
    position = kept.nextSibling;
    update(kept, child);
  }
  while (position) position = removed(position);
}

/** Removes a node, and returns the one after it. */
function removed(node) {
  const next = node.nextSibling;
  node.remove();
  return next;
}

function show(text) {
  const page = new DOMParser().parseFromString(text, "text/html");
  const [old, next] = [document.querySelector("main"), page.querySelector("main")];
  if (!next) return;
  const notice = old.querySelector("#notice");
  if (notice && !next.querySelector("#notice")) next.prepend(notice.cloneNode(true));
  document.title = page.title;
  update(old, next);
}

let pointedAt = -Infinity;
document.addEventListener("pointermove", ({ target }) => {
  pointedAt = target.closest?.("tbody") ? performance.now() : -Infinity;
});

/** Selected text and tasks stay where they are, and so do rows while the pointer moves over them. */
function isSelecting() {
  const isPointing = performance.now() - pointedAt < INTERVAL_MS;
  return isPointing || !getSelection().isCollapsed || document.querySelector("td input:checked") !== null;
}

let [timer, isRefreshing, hasChanged] = [undefined, false, false];

// The page of a task follows its stream.
document.addEventListener("changed", () => {
  if (!hasChanged && !isRefreshing) refreshIn(CHANGE_MS);
  hasChanged = true;
});

function refreshIn(milliseconds) {
  clearTimeout(timer);
  timer = setTimeout(refresh, milliseconds);
}

async function refresh() {
  [isRefreshing, hasChanged] = [true, false];
  const main = document.querySelector("main[data-live]");
  if (main && !document.hidden && !isSelecting()) {
    const offline = document.querySelector("#offline");
    try {
      const response = await fetch(location.href, { signal: AbortSignal.timeout(10000) });
      if (response.redirected) location.href = response.url;
      else if (response.ok) {
        const text = await response.text();
        if (!isSelecting()) show(text);
      }
      offline.hidden = response.status < 500;
    } catch {
      offline.hidden = false;
    }
  }
  isRefreshing = false;
  refreshIn(hasChanged ? CHANGE_MS : INTERVAL_MS);
}
refreshIn(INTERVAL_MS);

function typing(target) {
  return target.matches("input, textarea, select");
}

const PAGES = { o: "/", q: "/queues", t: "/tasks", f: "/failures", w: "/workers", s: "/schedules", c: "/cluster" };

document.addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey || typing(event.target)) return;
  const help = document.querySelector("#keys");
  if (event.key === "?") help.open ? help.close() : help.showModal();
  else if (event.key === "/") {
    event.preventDefault();
    document.querySelector("#search").focus();
  } else if (event.key === "j" || event.key === "k") {
    const links = [...document.querySelectorAll("main tbody tr")].flatMap((row) => row.querySelector("a") ?? []);
    const step = event.key === "j" ? 1 : -1;
    const next = links[links.indexOf(document.activeElement) + step] ?? links.at(step === 1 ? 0 : -1);
    next?.focus();
  } else if (PAGES[event.key]) location.href = PAGES[event.key];
});

/** Shows the values at a share of the width of a chart, or the last ones. */
function showValues(chart, share) {
  const { first, length } = chart.dataset;
  const time = new Date(Number(first) + Number(length) * (share ?? 1));
  chart.querySelector("time").textContent = share === undefined ? "" : time.toISOString().slice(length > 864e5 ? 0 : 11, 19).replace("T", " ");
  for (const line of chart.querySelectorAll("[data-points]")) {
    const points = line.dataset.points.split("|");
    const last = points.findLast((point) => point !== "–") ?? "–";
    line.querySelector("b").textContent = share === undefined ? last : points[Math.round(share * (points.length - 1))];
  }
}

document.addEventListener("pointermove", (event) => {
  const plot = event.target.closest(".plot");
  if (!plot) return;
  const { left, width } = plot.getBoundingClientRect();
  const share = Math.min(Math.max((event.clientX - left) / width, 0), 1);
  plot.style.setProperty("--pointer", `${share * 100}%`);
  showValues(plot.closest(".chart"), share);
});

document.addEventListener("pointerout", (event) => {
  const plot = event.target.closest(".plot");
  if (plot && !plot.contains(event.relatedTarget)) showValues(plot.closest(".chart"));
});
