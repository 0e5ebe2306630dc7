// The parts that the reports of the diagnosis share.

import { shown, toBase64 } from "./bytes.js";
import { button, element, failure, fill, link, note } from "./elements.js";

export const ROWS_MAX = 100;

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

/** @param {{address: string, failure?: string}[]} answers */
export const missing = (answers) =>
  answers.filter((it) => it.failure).map((it) => element("p", "warn", `Node ${it.address} is left out: ${it.failure}`));

/** @param {number} count of all rows */
export const leftOut = (count) => (count > ROWS_MAX ? note(`The first ${ROWS_MAX} of ${count.toLocaleString()} are listed.`) : "");

/**
 * Returns a report that asks all nodes now and on request. Its controls only rearrange the answers.
 * @template {{address: string, failure?: string}} Answer
 * @param {string} title
 * @param {() => Promise<Answer[]>} askAll
 * @param {HTMLElement[]} controls
 * @param {(answers: Answer[], refresh: () => Promise<void>) => import("./elements.js").Content[]} describe
 */
export function ofAllNodes(title, askAll, controls, describe) {
  const body = element("div", "stack", note("Asking all nodes…"));
  let latest = askAll();
  async function show() {
    const asked = latest;
    const content = await asked.then((it) => [...missing(it), ...describe(it, refresh)]).catch((error) => [failure(error)]);
    if (asked !== latest) return;
    if (body.contains(document.activeElement)) again.focus();
    fill(body, ...content);
  }
  function refresh() {
    latest = askAll();
    return show();
  }
  const again = button("Refresh", refresh);
  for (const control of controls) control.addEventListener("input", show);
  show();
  return report(title, [...controls, again], body);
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
