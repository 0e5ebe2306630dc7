// The tree of keys, grouped by their prefixes up to each colon. Keys and prefixes are binary strings here.

import { fromBinary, shown, toBinary } from "./bytes.js";
import { typeName } from "./data-types.js";
import { element, fill } from "./elements.js";
import { NOT_PERMITTED, pipelineIfPermitted } from "./requests.js";
import { counted, period, size } from "./units.js";

/** @typedef {import("./resp.js").Reply} Reply */

/** The rows that a folder shows at first, and then adds at a time. */
const ROWS = 100;
const LEVELS_MAX = 12;
const ORDER = new Intl.Collator("en", { numeric: true });

/**
 * Returns the commands for a key's type, size and expiry, none of which reads its value.
 * @param {Uint8Array} key
 */
export const describing = (key) => [["TYPE", key], ["MEMORY", "USAGE", key], ["PTTL", key]];

/** @param {Reply[]} replies to `describing` */
function details([type, memory, ttl]) {
  if (type.isError) return [type === NOT_PERMITTED ? "no access" : "no answer"];
  if (type.text === "none") return ["gone"];
  return [typeName(type.text), memory.isError ? "" : size(memory.number), ttl.number >= 0 ? period(ttl.number) : ""];
}

/**
 * Returns the folders below a prefix, and then its keys. A key that would be alone in a folder gets none.
 * @param {string} prefix
 * @param {string[]} keys
 * @param {number} level
 */
function grouped(prefix, keys, level) {
  /** @type {Map<string, string[]>} */
  const groups = new Map();
  for (const key of keys) {
    const name = (level < LEVELS_MAX && key.slice(0, key.indexOf(":", prefix.length) + 1)) || key;
    if (!groups.get(name)?.push(key)) groups.set(name, [key]);
  }
  return [...groups].sort((a, b) => Number(b[1].length > 1) - Number(a[1].length > 1) || ORDER.compare(a[0], b[0]));
}

export class KeyTree {
  /** @type {Map<string, string[] | undefined>} the keys, with their details once they were in sight */
  #keys = new Map();
  /** @type {Set<string>} */
  #open = new Set();
  /** @type {Map<string, number>} */
  #limits = new Map();
  /** @type {Map<string, HTMLElement>} the rows by their kind and name */
  #rows = new Map();
  /** The row that Tab leads to. */
  #current = "";
  /** @type {string | undefined} */
  #selected;
  #list = Object.assign(element("div", "tree"), { role: "tree", ariaLabel: "Keys by prefix" });
  #sight = new IntersectionObserver((entries) => this.#describe(entries), { root: this.#list });
  #titles = element("div", "branch quiet", ...["Name", "Type", "Size", "Expires in"].map((it) => element("span", "", it)));
  element = element("div", "listing", this.#titles, this.#list);
  tally = element("span", "");

  /**
   * @param {(key: Uint8Array) => void} choose
   * @param {AbortSignal} signal
   */
  constructor(choose, signal) {
    this.choose = choose;
    signal.addEventListener("abort", () => this.#sight.disconnect());
  }

  /** @param {Uint8Array} prefix of the keys to come */
  clear(prefix) {
    this.#keys = new Map();
    this.#limits.clear();
    this.#reveal(toBinary(prefix));
  }

  /** @param {Uint8Array[]} keys */
  add(keys) {
    for (const key of keys.map(toBinary)) this.#keys.set(key, this.#keys.get(key));
    this.#draw();
  }

  /** @param {Uint8Array} key */
  select(key) {
    this.#selected = toBinary(key);
    this.#reveal(this.#selected);
  }

  /** @param {Uint8Array} key */
  remove(key) {
    if (this.#keys.delete(toBinary(key))) this.#draw();
  }

  /**
   * @param {Uint8Array} key
   * @param {Reply[]} replies to `describing`
   */
  update(key, replies) {
    const name = toBinary(key);
    const isNew = !this.#keys.has(name);
    this.#learn(name, details(replies));
    if (isNew) this.#draw();
  }

  /** @param {string} name */
  #reveal(name) {
    let prefix = "";
    for (const piece of name.split(":", LEVELS_MAX)) this.#open.add((prefix += `${piece}:`));
    this.#draw();
  }

  /**
   * @param {string} key
   * @param {string[]} texts
   */
  #learn(key, texts) {
    this.#keys.set(key, texts);
    const [, ...cells] = this.#rows.get(`key ${key}`)?.children ?? [];
    for (const [index, cell] of cells.entries()) fill(cell, texts[index] ?? "");
  }

  /** @param {IntersectionObserverEntry[]} entries */
  async #describe(entries) {
    const known = this.#keys;
    const inSight = entries.filter((it) => it.isIntersecting).map((it) => it.target.getAttribute("data-key") ?? "");
    const isMissing = (/** @type {string} */ key) => known === this.#keys && known.has(key) && !known.get(key);
    const keys = inSight.filter(isMissing);
    const replies = await pipelineIfPermitted(keys.map(fromBinary).flatMap(describing)).catch(() => null);
    for (const [index, key] of keys.entries()) {
      if (isMissing(key)) this.#learn(key, replies ? details(replies.slice(3 * index, 3 * index + 3)) : ["no answer"]);
    }
  }

  #draw() {
    const focused = [...this.#rows.values()].findIndex((it) => it === document.activeElement);
    this.#sight.disconnect();
    this.#rows.clear();
    this.#drawFolder("", [...this.#keys.keys()], 1);
    const rows = [...this.#rows.values()];
    fill(this.#list, ...rows);
    fill(this.tally, `${rows.length > 0 ? counted(this.#keys.size, "key") : "No keys"} found.`);
    this.element.hidden = rows.length === 0;
    const current = this.#rows.get(this.#current) ?? rows[focused] ?? rows[0];
    if (current) current.tabIndex = 0;
    if (focused >= 0) current?.focus({ preventScroll: true });
  }

  /**
   * @param {string} prefix
   * @param {string[]} keys
   * @param {number} level
   */
  #drawFolder(prefix, keys, level) {
    const [groups, limit] = [grouped(prefix, keys, level), this.#limits.get(prefix) ?? ROWS];
    const label = (/** @type {string} */ name) => shown(fromBinary(name.slice(prefix.length)), 200) || "(empty)";
    for (const [name, members] of groups.slice(0, limit)) {
      if (members.length === 1) {
        this.#drawKey(members[0], label(members[0]), level);
        continue;
      }
      const toggle = () => this.#open.delete(name) || this.#open.add(name);
      const row = this.#drawRow(`folder ${name}`, level, toggle, [label(name), counted(members.length, "key")]);
      row.ariaExpanded = String(this.#open.has(name));
      if (this.#open.has(name)) this.#drawFolder(name, members, level + 1);
    }
    if (groups.length <= limit) return;
    const text = `Show more (${(groups.length - limit).toLocaleString()} left)`;
    this.#drawRow(`more ${limit} ${prefix}`, level, () => this.#limits.set(prefix, limit + ROWS), [text]).classList.add("more");
  }

  /**
   * @param {string} key
   * @param {string} label
   * @param {number} level
   */
  #drawKey(key, label, level) {
    const [type = "", memory = "", ttl = ""] = this.#keys.get(key) ?? [];
    const row = this.#drawRow(`key ${key}`, level, () => this.choose(fromBinary(key)), [label, type, memory, ttl]);
    Object.assign(row, { ariaSelected: String(key === this.#selected), title: shown(fromBinary(key)) }).dataset.key = key;
    this.#sight.observe(row);
  }

  /**
   * @param {string} id
   * @param {number} level
   * @param {() => unknown} action
   * @param {string[]} texts
   */
  #drawRow(id, level, action, texts) {
    const row = element("div", "branch", ...texts.map((text, column) => element("span", column ? "quiet" : "data", text)));
    Object.assign(row, { role: "treeitem", ariaLevel: level, tabIndex: -1 }).style.setProperty("--level", String(level));
    row.addEventListener("keydown", (event) => this.#press(event, row));
    row.addEventListener("click", () => {
      action();
      this.#draw();
    });
    row.addEventListener("focus", () => {
      this.#list.querySelector("[tabindex='0']")?.setAttribute("tabindex", "-1");
      row.tabIndex = 0;
      this.#current = id;
    });
    this.#rows.set(id, row);
    return row;
  }

  /**
   * @param {KeyboardEvent} event
   * @param {HTMLElement} row
   */
  #press(event, row) {
    if (event.altKey || event.ctrlKey || event.metaKey) return;
    const rows = [...this.#rows.values()];
    const at = rows.indexOf(row);
    const parent = rows.slice(0, at).findLast((it) => Number(it.ariaLevel) < Number(row.ariaLevel));
    const moves = { ArrowUp: rows[at - 1], ArrowDown: rows[at + 1], ArrowLeft: parent, Home: rows[0], End: rows.at(-1) };
    const target = { ...moves, ArrowRight: row.ariaExpanded ? rows[at + 1] : row }[event.key];
    if (["Enter", " ", { true: "ArrowLeft", false: "ArrowRight" }[String(row.ariaExpanded)]].includes(event.key)) row.click();
    else if (target) target.focus();
    else return;
    event.preventDefault();
  }
}
