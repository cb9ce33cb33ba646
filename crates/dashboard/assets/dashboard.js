// Shows the values of charts under the pointer, and handles keys. Pages also work without scripts.
"use strict";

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
