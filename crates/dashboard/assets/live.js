// Keeps a page current, or says that it is not.

import { sort } from "./sort.js";
import { show } from "./update.js";

const INTERVAL_MS = 2000;
const CHANGE_MS = 250;
/** Time without a response after which the page counts as old. */
const PATIENCE_MS = 4000;
const NOTICE_MS = 15_000;

const [main, offline, held] = ["main", "#offline", "#held"].map((it) => document.querySelector(it));
let [timer, isRefreshing, hasChanged, shownAt] = [undefined, false, false, new Date()];

/** The addresses must be known before this node is lost. */
async function rememberNodes() {
  const response = await fetch("/nodes.txt", { redirect: "error" }).catch(() => undefined);
  if (response?.ok) sessionStorage.nodes = await response.text();
}

function setOffline(isOffline) {
  offline.hidden = !isOffline;
  document.body.classList.toggle("old", isOffline);
  document.title = (isOffline ? "Lost: " : "") + document.title.replace(/^Lost: /, "");
  if (!isOffline) return;
  offline.querySelector("time").textContent = shownAt.toLocaleTimeString([], { timeZoneName: "short" });
  const others = (sessionStorage.nodes ?? "").split("\n").filter((it) => it && it !== location.origin);
  const link = (node) => Object.assign(document.createElement("a"), { href: node + location.pathname + location.search, textContent: node });
  const list = offline.querySelector("span");
  if (!list.children.length && others.length) list.append("Open another node: ", ...others.flatMap((it) => [link(it), " "]));
}

function showPage(text) {
  const page = new DOMParser().parseFromString(text, "text/html");
  const [next, notice] = [page.querySelector("main"), main.querySelector("#notice")];
  if (notice && performance.now() < NOTICE_MS && !next.querySelector("#notice")) next.prepend(notice.cloneNode(true));
  document.title = page.title;
  sort(next);
  // An update would end the selection of text.
  held.hidden = getSelection().isCollapsed && !show(main, next);
  shownAt = new Date();
}

async function refresh() {
  [isRefreshing, hasChanged] = [true, false];
  if (main.matches("[data-live]") && !document.hidden) {
    const patience = setTimeout(setOffline, PATIENCE_MS, true);
    try {
      const response = await fetch(location.href, { signal: AbortSignal.timeout(10_000) });
      if (response.redirected) location.href = response.url;
      // A missing or forbidden item has a page that says so.
      else if (response.status < 500) showPage(await response.text());
      setOffline(response.status >= 500);
    } catch {
      setOffline(true);
    }
    clearTimeout(patience);
  }
  isRefreshing = false;
  refreshIn(hasChanged ? CHANGE_MS : INTERVAL_MS);
}

function refreshIn(milliseconds) {
  clearTimeout(timer);
  timer = setTimeout(refresh, milliseconds);
}

function refreshSoon() {
  if (!hasChanged && !isRefreshing) refreshIn(CHANGE_MS);
  hasChanged = true;
}

// The page of a task follows its stream.
document.addEventListener("changed", refreshSoon);
document.addEventListener("visibilitychange", refreshSoon);
refreshIn(INTERVAL_MS);
if (!sessionStorage.nodes || location.pathname === "/cluster") rememberNodes();
