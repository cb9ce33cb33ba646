// Suggests search terms, selects all tasks of a page, and copies commands.

const SUGGESTIONS_MAX = 12;
const DOUBLE_CLICK_MS = 1000;

/** The terms of this cluster. They are loaded when a search field is first used. */
let terms;

async function loadTerms() {
  const response = await fetch("/search/terms.txt").catch(() => undefined);
  const lines = response?.ok && !response.redirected ? (await response.text()).split("\n") : [];
  return [...new Set(lines)].filter(Boolean);
}

/** Offers the text of a field with each term that completes its last word. */
async function suggest(field) {
  terms ??= loadTerms();
  const known = await terms;
  const start = field.value.search(/\S*$/);
  const [before, word] = [field.value.slice(0, start), field.value.slice(start).toLowerCase()];
  const [name, value] = word.includes(":") ? word.split(/(?<=^[^:]*:)/) : ["", word];
  const fits = (term) => (word ? term.startsWith(name) && term.toLowerCase().includes(value ?? "") : term.endsWith(":"));
  const found = known.filter((term) => term !== word && fits(term)).slice(0, SUGGESTIONS_MAX);
  field.list.replaceChildren(...found.map((term) => new Option(term, before + term)));
}

for (const type of ["focusin", "input"]) {
  document.addEventListener(type, ({ target }) => target.list && suggest(target));
}

document.addEventListener("change", ({ target }) => {
  const [page, all] = ["#page", "#all"].map((id) => document.querySelector(id));
  const rows = [...document.querySelectorAll("td input[name=task]")];
  if (target === page || target === all) {
    for (const row of rows) row.checked = target.checked;
  }
  if (!rows.includes(target) && target !== page && target !== all) return;
  page.checked = rows.every((row) => row.checked);
  if (all && !page.checked) all.checked = false;
});

// Browsers have no clipboard on addresses without TLS, except localhost. The link then shows the text.
document.addEventListener("click", async (event) => {
  const link = event.target.closest("a[data-copy]");
  if (!link || !navigator.clipboard) return;
  event.preventDefault();
  try {
    const response = await fetch(link.href, { redirect: "error" });
    if (!response.ok) throw new Error(response.statusText);
    await navigator.clipboard.writeText(await response.text());
    link.textContent = "Copied";
    // An update of the page must not remove this before it can be read.
    link.toggleAttribute("data-keep", true);
    setTimeout(() => link.removeAttribute("data-keep"), 2000);
  } catch {
    location.href = link.href;
  }
});

// A double click sends a change only once.
let sentAt = -Infinity;
document.addEventListener("submit", (event) => {
  if (event.target.method !== "post") return;
  if (event.timeStamp - sentAt < DOUBLE_CLICK_MS) event.preventDefault();
  else sentAt = event.timeStamp;
});

// A form with a mistake is shown at the address to which it was sent.
const path = document.querySelector("main").dataset.path;
if (path) history.replaceState(null, "", path);

// A large change goes on page by page.
document.querySelector("form[data-continue]")?.requestSubmit();
