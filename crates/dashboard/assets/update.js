// Changes a page into its next version. Nothing moves under the pointer or the focus, and nothing typed is lost.

/** Parts whose items keep their order while the user is at them. */
const HELD = "tbody, .actions, .similar";
const ROWS_MAX = 200;

let pointer;
document.addEventListener("pointermove", ({ clientX, clientY }) => {
  pointer = [clientX, clientY];
});
document.documentElement.addEventListener("pointerleave", () => {
  pointer = undefined;
});

let isHolding = false;

function isTyped(field) {
  if (field.options) return [...field.options].some((it) => it.selected !== (it.defaultSelected || it.index === 0) && it.selected);
  return field.type !== "checkbox" && field.value !== field.defaultValue;
}

/** Returns true for a form that the user has begun to fill, or an open question. */
function isInUse(element) {
  if (element.matches("[data-keep], :popover-open, form:has([role=alert]), form:has(.field :focus)")) return true;
  return element.matches("form") && [...element.querySelectorAll("input, textarea, select")].some(isTyped);
}

function hasInput(node) {
  return node.nodeType === Node.ELEMENT_NODE && [node, ...node.querySelectorAll("form")].some((it) => it.matches("form") && isInUse(it));
}

function isHeld(element) {
  return element.matches(HELD) && element.matches(":hover, :focus-within, :has(:checked, :popover-open)");
}

function update(old, next) {
  if (old.isEqualNode(next)) return;
  if (old.nodeType !== next.nodeType || old.nodeName !== next.nodeName || old.id !== next.id) {
    if (hasInput(old)) old.before(next);
    else old.replaceWith(next);
  } else if (old.nodeType !== Node.ELEMENT_NODE) old.nodeValue = next.nodeValue;
  else if (isHeld(old) && !old.matches("tbody")) isHolding ||= old.textContent !== next.textContent;
  else if (isHeld(old) && old.querySelector("tr[id]")) updateRows(old, next);
  else if (!isInUse(old) && !old.matches(".chart:hover")) {
    for (const { name } of [...old.attributes]) {
      if (!next.hasAttribute(name) && name !== "open" && name !== "style") old.removeAttribute(name);
    }
    for (const { name, value } of next.attributes) {
      if (old.getAttribute(name) !== value) old.setAttribute(name, value);
    }
    updateChildren(old, next);
  }
}

/** Keeps each row in its place. One that has left the list is marked, and new ones come last. */
function updateRows(old, next) {
  const rows = new Map([...next.rows].map((row) => [row.id, row]));
  isHolding ||= [...rows.keys()].join() !== [...old.rows].map((row) => row.id).join();
  for (const row of old.rows) {
    if (rows.has(row.id)) update(row, rows.get(row.id));
    else row.className = "left";
    rows.delete(row.id);
  }
  old.append(...[...rows.values()].slice(0, Math.max(ROWS_MAX - old.rows.length, 0)));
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

/** Removes a node unless it has input, and returns the one after it. */
function removed(node) {
  const next = node.nextSibling;
  if (!hasInput(node)) node.remove();
  return next;
}

/** Returns true if the page differs from `next`, because the user is at the part that would change. */
export function show(main, next) {
  const pointed = pointer && document.elementFromPoint(...pointer)?.closest("main :is(tr, a, button, label, input, summary)");
  const anchor = pointed ?? document.activeElement.closest("main :focus");
  const top = anchor?.getBoundingClientRect().top;
  isHolding = false;
  update(main, next);
  main.style.removeProperty("padding");
  if (anchor?.isConnected) {
    const moved = () => anchor.getBoundingClientRect().top - top;
    // Scrolling makes up for a change above the anchor, and space does where the page cannot scroll.
    scrollBy(0, moved());
    if (Math.abs(moved()) >= 1) {
      main.style.setProperty("padding", moved() < 0 ? `${-moved()}px 0 0` : `0 0 ${moved() + innerHeight}px`);
      scrollBy(0, moved());
    }
  }
  return isHolding;
}
