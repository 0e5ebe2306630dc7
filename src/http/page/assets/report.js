// The parts that the reports of the diagnosis share.

import { shown, toBase64 } from "./bytes.js";
import { element, link } from "./elements.js";

/**
 * Returns a card with controls beside its title.
 * @param {string} title
 * @param {HTMLElement[]} controls
 * @param {HTMLElement[]} children
 */
export function report(title, controls, ...children) {
  const head = element("div", "row heading", element("h2", "", title), ...controls);
  return Object.assign(element("section", "card", head, ...children), { ariaLabel: title });
}

/** @param {Uint8Array} key */
export const keyLink = (key) => link(shown(key, 200) || '""', "data", { key: toBase64(key) });

/**
 * Returns an amount with a bar.
 * @param {string} text
 * @param {number} fraction
 */
export function bar(text, fraction) {
  const made = element("span", "share", text);
  made.style.setProperty("--share", `${100 * fraction || 0}%`);
  return made;
}
