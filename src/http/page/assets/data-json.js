// JSON documents as trees, of which only the open pages are read. Values stay text, since parsing would round large integers.

import { bytesOf, decoded, shown } from "./bytes.js";
import { actions, child, jsonInput, withDigests } from "./data-json-writes.js";
import { pager, part, ROWS, toolbar } from "./data-pages.js";
import { cell, showButton } from "./data-strings.js";
import { button, element, failure, field, form, note, textInput } from "./elements.js";
import { pipeline, run } from "./requests.js";
import { counted } from "./units.js";

/**
 * @typedef {object} Place
 * @property {string} path
 * @property {string | number} name
 * @property {Value} [parent]
 * @typedef {Place & {type: string, memory: number, length: number, text?: string, digest?: Reply}} Value
 * @typedef {import("./resp.js").Reply} Reply
 * @typedef {import("./elements.js").Content} Content
 */

/** Larger values are read only in parts, or on request. */
const FETCHED_BYTES_MAX = 4096;
/** No command returns only some names of an object, so those of a larger one are listed only on request. */
const NAMES_MAX = 5000;
/** @type {Record<string, {measure: string, noun: string} | undefined>} */
const CONTAINERS = { object: { measure: "JSON.OBJLEN", noun: "member" }, array: { measure: "JSON.ARRLEN", noun: "element" } };

/**
 * Returns the values that exist at some places.
 * @param {Uint8Array} key
 * @param {Place[]} places
 * @returns {Promise<Value[]>}
 */
async function inspect(key, places) {
  const kinds = await pipeline(places.flatMap(({ path }) => [["JSON.TYPE", key, path], ["JSON.DEBUG", "MEMORY", key, path]]));
  const found = places.flatMap((place, index) => {
    const [type, memory] = [kinds[2 * index].checked().items[0]?.items[0], kinds[2 * index + 1].checked().items[0]];
    return type && memory ? { ...place, type: type.text, memory: memory.number } : [];
  });
  const [small, containers] = [found.filter((it) => it.memory <= FETCHED_BYTES_MAX), found.filter((it) => CONTAINERS[it.type])];
  const [texts, lengths] = await Promise.all([
    pipeline(small.map(({ path }) => ["JSON.GET", key, path])),
    pipeline(containers.map(({ type, path }) => [CONTAINERS[type]?.measure ?? "", key, path])),
  ]);
  const values = found.map((it) => ({
    ...it,
    text: texts[small.indexOf(it)]?.checked().text.slice(1, -1),
    length: lengths[containers.indexOf(it)]?.checked().items[0]?.number ?? 0,
  }));
  return withDigests(key, values);
}

class DocumentTree {
  /** @type {Map<string, {first: number, member?: string, listsAll?: boolean}>} what each open container shows, by its path */
  #open = new Map([["$", { first: 0 }]]);
  /** @type {Map<string, Promise<unknown>>} */
  #reads = new Map();
  #part = part(async () => {
    const roots = await this.#once("root", () => inspect(this.subject.key, [{ path: "$", name: "$" }]));
    return [element("ul", "json", ...(await Promise.all(roots.map((it) => this.#item(it)))))];
  });
  element = this.#part.element;

  /** @param {import("./data-pages.js").Subject} subject */
  constructor(subject) {
    this.subject = subject;
  }

  load() {
    this.#reads.clear();
    return this.#part.load();
  }

  /**
   * Opening one container does not read the others again.
   * @template T
   * @param {string} id
   * @param {() => Promise<T>} read
   */
  #once(id, read) {
    if (!this.#reads.has(id)) this.#reads.set(id, read());
    return /** @type {Promise<T>} */ (this.#reads.get(id));
  }

  /**
   * @param {Value} value
   * @returns {Promise<HTMLElement>}
   */
  async #item(value) {
    const { path, text } = value;
    const [container, name, isOpen] = [CONTAINERS[value.type], shown(value.name, 200) || '""', this.#open.has(path)];
    const line = (/** @type {Content[]} */ ...content) => element("div", "member", ...content, actions(this.subject, value));
    if (!container) {
      const read = async () => (await run("JSON.GET", this.subject.key, path)).bytes.subarray(1, -1);
      const content = text === undefined ? showButton(value.memory, read) : cell(bytesOf(text));
      return element("li", "", line(element("span", "data", name), element("span", `data json-${value.type}`, content)));
    }
    const toggle = () => {
      if (!this.#open.delete(path)) this.#open.set(path, { first: 0 });
      this.#part.load();
    };
    const opener = Object.assign(button(name, toggle, "plain data"), { ariaExpanded: String(isOpen), ariaLabel: shown(path) });
    const summary = element("span", "quiet preview", isOpen || !text ? counted(value.length, container.noun) : shown(text, 200));
    const children = isOpen ? await this.#children(value).catch((error) => [failure(error)]) : [];
    return element("li", "", line(opener, summary), element("div", "members", ...children));
  }

  /** @param {Value} value */
  async #children(value) {
    const [{ key }, { path, length }, isArray] = [this.subject, value, value.type === "array"];
    const { first = 0, member, listsAll = isArray || length <= NAMES_MAX } = this.#open.get(path) ?? {};
    /** @param {{first?: number, member?: string, listsAll?: boolean}} change */
    const turning = (change) => () => {
      this.#open.set(path, { first: 0, listsAll, ...change });
      this.#part.load();
    };
    const label = isArray ? "From index" : "Member";
    const input = Object.assign(textInput(member), { ariaLabel: `${label} of ${shown(path)}` });
    const find = () => turning(isArray ? { first: Math.max(parseInt(input.value) || 0, 0) } : { member: input.value })();
    const search = length > ROWS || member ? form("Find", find, field(label, input)) : "";
    const listing = button(`List all ${counted(length, "name")}`, turning({ listsAll: true }));
    if (!listsAll && !member) return [toolbar(search, listing).element];
    const end = Math.min(first + ROWS, length);
    const names = member ? [member] : await this.#names(value, first, end);
    const values = await this.#once(JSON.stringify([path, names]), () => inspect(key, names.map((it) => child(value, it))));
    const items = await Promise.all(values.map((it) => this.#item(it)));
    const back = first > 0 && turning({ first: Math.max(first - ROWS, 0) });
    const on = !member && end < length && turning({ first: end });
    const pages = pager(`Page ${Math.ceil(first / ROWS) + 1}`, back, on, ` of ${shown(path)}`);
    const list = items.length > 0 || length === 0 ? element("ul", "", ...items) : note("Nothing found.");
    return [toolbar(search, pages).element, list];
  }

  /**
   * @param {Value} container
   * @param {number} first
   * @param {number} end
   */
  async #names({ type, path }, first, end) {
    if (type === "array") return Array.from({ length: end - first }, (_, index) => first + index);
    const [names] = (await this.#once(`names of ${path}`, () => run("JSON.OBJKEYS", this.subject.key, path))).items;
    return (names?.items ?? []).slice(first, end).map((it) => decoded(it.bytes) ?? "");
  }
}

/** @type {import("./data-types.js").Type} */
export const DOCUMENT = {
  name: "JSON",
  inputs: () => [jsonInput("{}")],
  create: (key, json) => ["JSON.SET", key, "$", json, "NX"],
  onlyCreates: true,
  view: (subject) => [new DocumentTree(subject)],
};
