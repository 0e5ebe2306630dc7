// JSON documents as trees, of which only the open pages are read. Values stay text, since parsing would round large integers.

import { bytesOf, decoded, shown } from "./bytes.js";
import { checkEditable, edit, plainInput } from "./data-editor.js";
import { pager, part, ROWS, toolbar } from "./data-pages.js";
import { cell, showButton } from "./data-strings.js";
import { changeButton, CHANGED, checkDone, deleteButton, EXISTS, writeIf } from "./data-writes.js";
import { button, element, failure, field, form, note, textInput } from "./elements.js";
import { pipeline, run } from "./requests.js";
import { counted } from "./units.js";

/**
 * @typedef {object} Place
 * @property {string} path
 * @property {string | number} name
 * @property {Value} [parent]
 * @typedef {Place & {type: string, memory: number, length: number, text?: string}} Value
 * @typedef {import("./elements.js").Content} Content
 */

/** Larger values are read only in parts, or on request. */
const FETCHED_BYTES_MAX = 4096;
/** No command returns only some names of an object, so those of a larger one are listed only on request. */
const NAMES_MAX = 5000;
/** @type {Record<string, {measure: string, noun: string} | undefined>} */
const CONTAINERS = { object: { measure: "JSON.OBJLEN", noun: "member" }, array: { measure: "JSON.ARRLEN", noun: "element" } };

/** @param {string} json without white space */
function indented(json) {
  let depth = 0;
  const line = (/** @type {number} */ step) => `\n${"  ".repeat((depth += step))}`;
  return json.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|\{\}|\[\]|[{}[\],:]/g, (token) => {
    if (token.length > 1) return token;
    if ("}]".includes(token)) return line(-1) + token;
    return token === ":" ? ": " : token + line(token === "," ? 0 : 1);
  });
}

/**
 * @param {Value} parent
 * @param {string | number} name
 */
const child = (parent, name) => ({ parent, name, path: `${parent.path}[${JSON.stringify(name)}]` });

const jsonInput = (text = "") => plainInput("JSON", text, 12);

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
  return found.map((it) => ({
    ...it,
    text: texts[small.indexOf(it)]?.checked().text.slice(1, -1),
    length: lengths[containers.indexOf(it)]?.checked().items[0]?.number ?? 0,
  }));
}

/**
 * Returns the condition that the outermost array element around a value, among those read whole, is still at its index.
 * @param {Uint8Array} key
 * @param {Value} value
 * @returns {import("./data-writes.js").Condition | undefined}
 */
function unshifted(key, { parent, name, path, text }) {
  const own = typeof name === "number" && text ? { read: ["JSON.GET", key, path], expected: `[${text}]` } : undefined;
  return (parent && unshifted(key, parent)) ?? own;
}

/**
 * Elements around a value that are too large to compare count as shifted if their array has another length.
 * @param {Uint8Array} key
 * @param {Value} value
 */
async function checkLengths(key, { parent, text }) {
  if (!parent) return;
  const isLarge = parent.type === "array" && text === undefined;
  if (isLarge && (await run("JSON.ARRLEN", key, parent.path)).items[0]?.number !== parent.length) throw new Error(CHANGED);
  await checkLengths(key, parent);
}

/**
 * @param {Value} value
 * @param {import("./data-writes.js").Condition | undefined} condition
 * @param {[command: string, key: Uint8Array, ...rest: import("./bytes.js").Argument[]]} command
 */
async function writeAt(value, condition, command, otherwise = CHANGED) {
  await checkLengths(command[1], value);
  checkDone(await (condition ? writeIf(condition, command) : run(...command)), otherwise);
}

/**
 * Returns the whole text of a value, and the condition that it is unchanged.
 * @param {Uint8Array} key
 * @param {Value} value
 */
async function whole(key, value) {
  checkEditable(value.memory);
  const read = ["JSON.GET", key, value.path];
  const text = value.text ?? (await run(...read)).text.slice(1, -1);
  checkEditable(bytesOf(text).length);
  return { text, unchanged: unshifted(key, value) ?? { read, expected: `[${text}]` } };
}

/**
 * @param {Uint8Array} key
 * @param {Value} container
 */
function add(key, container) {
  const { type, path } = container;
  const [condition, title] = [unshifted(key, container), `Add to ${shown(path, 60)}`];
  if (type === "array") {
    return edit(title, [jsonInput()], (json) => writeAt(container, condition, ["JSON.ARRAPPEND", key, path, json]));
  }
  return edit(title, [plainInput("Name"), jsonInput()], (name, json) =>
    writeAt(container, condition, ["JSON.SET", key, child(container, decoded(name) ?? "").path, json, "NX"], EXISTS),
  );
}

/**
 * @param {import("./data-pages.js").Subject} subject
 * @param {Value} value
 */
function actions(subject, value) {
  const [{ key }, { path, parent }] = [subject, value];
  async function change() {
    const { text, unchanged } = await whole(key, value);
    await edit(`Edit ${shown(path, 60)}`, [jsonInput(indented(text))], (json) =>
      writeAt(value, unchanged, ["JSON.SET", key, path, json, "XX"]),
    );
  }
  const remove = async () => writeAt(value, (await whole(key, value)).unchanged, ["JSON.DEL", key, path]);
  const what = parent?.path === "$" && parent.length === 1 ? "last value, and with it the key" : "value";
  return element(
    "div",
    "actions",
    CONTAINERS[value.type] ? changeButton(subject, "Add", () => add(key, value), path) : "",
    changeButton(subject, "Edit", change, path),
    parent ? deleteButton(subject, what, path, remove) : "",
  );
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
    const items = await Promise.all(values.map((it) => this.#item({ ...it, parent: value })));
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
