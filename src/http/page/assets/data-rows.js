// The table of a collection: its pages, the way to a row, and the buttons that change rows.

import { edit } from "./data-editor.js";
import { paged, toolbar } from "./data-pages.js";
import { cell } from "./data-strings.js";
import { changeButton, deleteButton } from "./data-writes.js";
import { element, field, form, note, table, textInput } from "./elements.js";

/**
 * @typedef {import("./data-pages.js").Position} Position
 * @typedef {{search: string, at?: Position, count: number}} Page
 * @typedef {object} Row
 * @property {import("./bytes.js").Argument} name
 * @property {(import("./elements.js").Content | Uint8Array)[]} cells
 * @property {Record<string, () => Promise<unknown>>} [changes] by the text of their buttons
 * @property {() => Promise<unknown>} remove
 *
 * @typedef {object} Rows
 * @property {string} noun
 * @property {Record<string, string>} columns the class for each title
 * @property {[label: string, byDefault: string]} search a pattern, or where the first page begins
 * @property {string} [start] the label of a second form, for the position of the first page
 * @property {(key: Uint8Array, page: Page) => Promise<{rows: Row[], next?: Position}>} read
 * @property {() => import("./data-editor.js").Input[]} inputs
 * @property {Record<string, (key: Uint8Array, ...values: Uint8Array[]) => Promise<unknown>>} add by the text of their buttons
 */

/**
 * @param {import("./data-pages.js").Subject} subject
 * @param {string} noun
 * @param {Record<string, string>} columns
 * @param {Row[]} rows
 */
export function rowTable(subject, noun, columns, rows) {
  const lines = rows.map(({ name, cells, changes = {}, remove }) => {
    const buttons = Object.entries(changes).map(([text, change]) => changeButton(subject, text, change, name));
    const actions = element("div", "actions", ...buttons, deleteButton(subject, noun, name, remove));
    return [...cells.map((it) => (it instanceof Uint8Array ? cell(it) : it)), actions];
  });
  return table([...Object.keys(columns), ""], lines, Object.values(columns));
}

/**
 * @param {import("./data-pages.js").Subject} subject
 * @param {Rows} rows
 * @returns {import("./data-pages.js").Part[]}
 */
export function rowParts(subject, { noun, columns, search: [label, byDefault], start, read, inputs, add }) {
  const [input, position] = [textInput("", byDefault), textInput("", "0")];
  /** @type {Omit<Page, "count">} */
  let first = { search: byDefault };
  const pages = paged(async (at, count) => {
    const { rows, next } = await read(subject.key, { search: first.search, at: at ?? first.at, count });
    const which = at === undefined ? noun : `further ${noun}`;
    const none = next === undefined ? `No ${which} found.` : "No match yet. The next page scans on.";
    return { content: rows.length > 0 ? rowTable(subject, noun, columns, rows) : note(none), next };
  });
  /** @param {HTMLInputElement} unused the input of the other form */
  function find(unused) {
    unused.value = "";
    first = { search: input.value || byDefault, at: position.value || undefined };
    pages.restart();
  }
  const forms = [form("Find", () => find(position), field(label, input)), start ? form("Go", () => find(input), field(start, position)) : ""];
  const buttons = Object.entries(add).map(([text, save]) =>
    changeButton(subject, text, () => edit(text, inputs(), (...values) => save(subject.key, ...values))),
  );
  return [toolbar(...forms, ...buttons), pages];
}
