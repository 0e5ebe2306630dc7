// The types of values: their names, their views, and how a key of each is created.

import { ARRAY, HASH, LIST, SET, SORTED_SET } from "./data-collections.js";
import { keyInput, showForm } from "./data-editor.js";
import { DOCUMENT } from "./data-json.js";
import { SERIES } from "./data-series.js";
import { SKETCHES } from "./data-sketches.js";
import { STREAM } from "./data-streams.js";
import { STRING } from "./data-strings.js";
import { SUGGESTIONS } from "./data-suggestions.js";
import { VECTOR_SET } from "./data-vectors.js";
import { EXISTS, write, writeIf } from "./data-writes.js";
import { element, field, fill, select } from "./elements.js";

/**
 * @typedef {object} Type
 * @property {string} name
 * @property {[command: string, noun: string, plural?: string]} [length]
 * @property {import("./data-pages.js").ValueView} view
 * @property {() => import("./data-editor.js").Input[]} inputs for a new key
 * @property {(key: Uint8Array, ...values: Uint8Array[]) => import("./requests.js").Command} create
 * @property {boolean} [onlyCreates] whether that command itself refuses a key that exists
 */

/** @type {Record<string, Type>} by the reply of `TYPE` */
export const TYPES = {
  string: STRING,
  hash: HASH,
  list: LIST,
  set: SET,
  zset: SORTED_SET,
  array: ARRAY,
  stream: STREAM,
  "ReJSON-RL": DOCUMENT,
  "TSDB-TYPE": SERIES,
  vectorset: VECTOR_SET,
  trietype0: SUGGESTIONS,
  ...SKETCHES,
};

/** @param {string} type */
export const typeName = (type) => TYPES[type]?.name ?? type;

/** @returns {[string, string][]} */
export const typeOptions = () => Object.entries(TYPES).map(([type, { name }]) => [type, name]);

/** @param {(key: Uint8Array) => void} choose */
export async function createKey(choose) {
  const [name, type] = [keyInput("Key"), select(typeOptions())];
  let inputs = TYPES[type.value].inputs();
  const rest = element("div", "stack", ...inputs.map((it) => it.element));
  type.addEventListener("change", () => {
    inputs = TYPES[type.value].inputs();
    fill(rest, ...inputs.map((it) => it.element));
  });
  function save() {
    const [key, { create, onlyCreates }] = [name.read(), TYPES[type.value]];
    const command = create(key, ...inputs.map((it) => it.read()));
    return onlyCreates ? write(command, EXISTS) : writeIf({ read: ["EXISTS", key], expected: 0, otherwise: EXISTS }, command);
  }
  if (await showForm("New key", [name.element, field("Type", type), rest], save)) choose(name.read());
}
