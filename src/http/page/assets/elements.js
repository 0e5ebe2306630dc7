// Makes and replaces elements. Strings only ever become text, never markup.

/** @typedef {Node | string} Content */

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {string} className
 * @param {Content[]} children
 */
export function element(tag, className, ...children) {
  const made = document.createElement(tag);
  made.className = className;
  made.append(...children);
  return made;
}

/** @param {string} id */
export function byId(id) {
  const found = document.getElementById(id);
  if (!found) throw new Error(`the page has no #${id}`);
  return found;
}

/**
 * Replaces the content of an element, unless it is the same: a selection stays, and screen readers stay silent.
 * @param {string} id
 * @param {Content[]} children
 */
export function fill(id, ...children) {
  const target = byId(id);
  target.classList.remove("stale");
  const next = target.cloneNode(false);
  /** @type {HTMLElement} */ (next).append(...children);
  if (!next.isEqualNode(target)) target.replaceChildren(...next.childNodes);
}

/**
 * @param {string[]} titles
 * @param {Content[][]} rows
 * @param {(column: number) => boolean} isData whether a column has keys, values or commands
 */
export function table(titles, rows, isData = () => false) {
  const head = element("tr", "", ...titles.map((title) => element("th", "", title)));
  const body = rows.map((row) =>
    element("tr", "", ...row.map((cell, column) => element("td", isData(column) ? "data" : "", cell))),
  );
  return element("table", "", element("thead", "", head), element("tbody", "", ...body));
}

/**
 * Returns an amount in the largest unit that fits, each a thousand times the one before.
 * @param {number} amount
 * @param {string[]} units
 * @returns {string}
 */
function scaled(amount, [unit, ...larger]) {
  if (amount >= 1000 && larger.length > 0) return scaled(amount / 1000, larger);
  return `${Number(amount.toPrecision(3))}${unit}`;
}

/** @param {number} nanoseconds */
export const duration = (nanoseconds) => scaled(nanoseconds, [" ns", " µs", " ms", " s"]);

/** @param {number} bytes */
export const size = (bytes) => scaled(bytes, [" B", " kB", " MB", " GB", " TB"]);

/** @param {number} count */
export const rounded = (count) => scaled(count, ["", "k", "M"]);

/** @param {number} milliseconds since 1970 */
export const timeOfDay = (milliseconds) => new Date(milliseconds).toLocaleTimeString();

/**
 * @param {number} count
 * @param {string} noun
 */
export const counted = (count, noun) => `${count} ${noun}${count === 1 ? "" : "s"}`;
