// Sorts a table by the column whose heading was pressed.

const UNITS = { µs: 0.001, ms: 1, s: 1e3, min: 6e4, h: 36e5, d: 864e5 };
/** The column and the direction of each sorted table, by its headings. */
const orders = new Map();

const nameOf = (table) => table.tHead.textContent;

function keyOf(cell) {
  const time = cell.querySelector("time");
  if (time) return Date.parse(time.dateTime);
  const text = cell.textContent.trim();
  if (!cell.matches(".number")) return text;
  const [, number, unit] = text.replaceAll(",", "").match(/^([\d.]+) ?(\S*)/) ?? [];
  return number ? number * (UNITS[unit] ?? 1) : -1;
}

export function sort(page) {
  for (const table of page.querySelectorAll("table")) {
    const { column, sign } = orders.get(nameOf(table)) ?? {};
    if (!sign) continue;
    for (const cell of table.tHead.rows[0].cells) cell.ariaSort = cell.cellIndex !== column ? null : sign > 0 ? "ascending" : "descending";
    const compare = (one, other) => (typeof one === "string" ? one.localeCompare(other, "en", { numeric: true }) : one - other);
    const rows = [...table.tBodies[0].rows].sort((one, other) => sign * compare(keyOf(one.cells[column]), keyOf(other.cells[column])));
    table.tBodies[0].replaceChildren(...rows);
  }
}

document.addEventListener("click", ({ target }) => {
  const heading = target.closest("th:has(.sort)");
  if (!heading) return;
  const first = heading.matches(".number") ? -1 : 1;
  const sign = { ascending: -1, descending: 1 }[heading.ariaSort] ?? first;
  orders.set(nameOf(heading.closest("table")), { column: heading.cellIndex, sign });
  sort(document);
});
