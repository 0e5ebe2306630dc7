// The browser of keys: searches on request, and shows the beginning of the chosen value.

import { byId, counted, element, fill, table } from "./elements.js";
import { ask, reason } from "./requests.js";

/**
 * @typedef {{name: string, id: string | null}} Key
 * @typedef {{db: string, pattern: string, cursor: string}} Search
 * @typedef {{type: string, size: number, ttlMs: number | null, rows: string[][]}} Value
 */

/** @type {Record<string, string[]>} */
const COLUMNS = {
  list: ["Element"],
  set: ["Member"],
  hash: ["Field", "Value"],
  zset: ["Member", "Score"],
  stream: ["Id", "Fields"],
};

/** @type {Search | undefined} The latest search. Answers to earlier ones are dropped. */
let current;

export function startKeyBrowser() {
  /** @param {string} id */
  const entered = (id) => /** @type {HTMLInputElement} */ (byId(id)).value;
  byId("search").addEventListener("submit", (event) => {
    event.preventDefault();
    fill("keys");
    byId("value").hidden = byId("more").hidden = true;
    searchOn({ db: entered("database"), pattern: entered("pattern") || "*", cursor: "0" });
  });
  // A copy, so that of two clicks only the later one adds its keys.
  byId("more").addEventListener("click", () => current && searchOn({ ...current }));
}

/** @param {Search} search */
async function searchOn(search) {
  current = search;
  fill("found", "Searching …");
  try {
    /** @type {{keys: Key[], cursor: string}} */
    const { keys, cursor } = await ask("keys", search);
    if (search !== current) return;
    search.cursor = cursor;
    const buttons = keys.toSorted((a, b) => a.name.localeCompare(b.name)).map((key) => opener(search.db, key));
    byId("keys").append(...buttons.map((button) => element("li", "", button)));
    if (document.activeElement === byId("more")) buttons[0]?.focus();
    byId("more").hidden = cursor === "0";
    fill("found", counted(byId("keys").childElementCount, "key"), cursor === "0" ? "." : " so far.");
  } catch (error) {
    if (search === current) fill("found", element("span", "bad", reason(error)));
  }
}

/**
 * @param {string} db
 * @param {Key} key
 */
function opener(db, { name, id }) {
  const button = element("button", "data", name || "(empty name)");
  button.disabled = id === null;
  button.addEventListener("click", async () => {
    byId("keys").querySelector("[aria-current]")?.removeAttribute("aria-current");
    button.setAttribute("aria-current", "true");
    const content = await ask("value", { db, id: id ?? "" }).then(described, (error) => [
      element("p", "bad", reason(error)),
    ]);
    if (!button.isConnected || !button.hasAttribute("aria-current")) return;
    byId("value").hidden = false;
    fill("value", element("h3", "data", name), ...content);
    byId("value").scrollIntoView({ block: "nearest" });
  });
  return button;
}

/** @param {Value} value */
function described({ type, size, ttlMs, rows }) {
  const isString = type === "string" || type === "ReJSON-RL";
  const expiry = ttlMs === null ? "no expiry" : `expires in ${Math.ceil(ttlMs / 1000)} s`;
  const facts = [type, counted(size, type in COLUMNS ? "element" : "byte"), expiry];
  if (!isString && !(type in COLUMNS)) return [element("p", "quiet", facts.join(" · "))];
  if (isString && rows.length === 0) facts.push("too large to be shown");
  else if (isString && size > 64 * 1024) facts.push("the first 64 KiB are shown");
  if (!isString && size > rows.length) facts.push(`${rows.length} are shown`);
  const content = isString ? element("div", "data", rows[0]?.[0] ?? "") : table(COLUMNS[type], rows, () => true);
  return [element("p", "quiet", facts.join(" · ")), content];
}
