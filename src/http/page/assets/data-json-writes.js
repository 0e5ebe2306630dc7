// Changes parts of JSON documents. An index may be another element's by then, so the element around the part is compared.

import { bytesOf, decoded, shown } from "./bytes.js";
import { asJsonInput, checkEditable, edit, EDITED_BYTES_MAX, plainInput } from "./data-editor.js";
import { changeButton, CHANGED, checkDone, deleteButton, digestOf, EXISTS, writeIf } from "./data-writes.js";
import { element } from "./elements.js";
import { mayEdit, pipeline, run } from "./requests.js";
import { size } from "./units.js";

/**
 * @typedef {import("./data-json.js").Value} Value
 * @typedef {import("./data-writes.js").Condition} Condition
 */

const TOO_LARGE =
  `An array element above ${size(EDITED_BYTES_MAX)} is too large to check that it is still at its index. ` +
  "Change it in the command line.";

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
export const child = (parent, name) => ({ parent, name, path: `${parent.path}[${JSON.stringify(name)}]` });

export const jsonInput = (text = "") => asJsonInput(plainInput("JSON", text, 12));

/**
 * Returns the outermost array element that is or contains a value.
 * @param {Value | undefined} value
 * @returns {Value | undefined}
 */
const outerElement = (value) => value && (outerElement(value.parent) ?? (typeof value.name === "number" ? value : undefined));

/**
 * Adds digests to the elements that were not read whole, by which a change recognizes them.
 * @param {Uint8Array} key
 * @param {Value[]} values
 */
export async function withDigests(key, values) {
  const large = values.filter((it) => mayEdit() && outerElement(it) === it && !it.text && it.memory <= EDITED_BYTES_MAX);
  const digests = await pipeline(large.map(({ path }) => digestOf(["JSON.GET", key, path])));
  return values.map((it) => ({ ...it, digest: digests[large.indexOf(it)] }));
}

/**
 * Returns the conditions under which a path still leads to the value that was listed.
 * @param {Uint8Array} key
 * @param {Value} value
 * @returns {Condition[]}
 */
function unshifted(key, value) {
  const outer = outerElement(value);
  if (!outer) return [];
  const read = ["JSON.GET", key, outer.path];
  if (outer.text) return [{ read, expected: `[${outer.text}]` }];
  if (!outer.digest) throw new Error(TOO_LARGE);
  return [{ read, expected: outer.digest.checked().text, isDigest: true }];
}

/**
 * @param {Condition[]} conditions
 * @param {import("./requests.js").Command} command
 */
const writeAt = async (conditions, command, otherwise = CHANGED) =>
  checkDone(await (conditions.length > 0 ? writeIf(conditions, command) : run(...command)), otherwise);

/**
 * Returns the whole text of a value, and the conditions that it is unchanged.
 * @param {Uint8Array} key
 * @param {Value} value
 */
async function whole(key, value) {
  checkEditable(value.memory);
  const read = ["JSON.GET", key, value.path];
  const text = value.text ?? (await run(...read)).text.slice(1, -1);
  checkEditable(bytesOf(text).length);
  return { text, unchanged: [...unshifted(key, value), { read, expected: `[${text}]` }] };
}

/**
 * @param {Uint8Array} key
 * @param {Value} container
 */
async function add(key, container) {
  const { type, path } = container;
  const [conditions, title] = [unshifted(key, container), `Add to ${shown(path, 60)}`];
  if (type === "array") return edit(title, [jsonInput()], (json) => writeAt(conditions, ["JSON.ARRAPPEND", key, path, json]));
  return edit(title, [plainInput("Name"), jsonInput()], (name, json) =>
    writeAt(conditions, ["JSON.SET", key, child(container, decoded(name) ?? "").path, json, "NX"], EXISTS),
  );
}

/**
 * @param {import("./data-pages.js").Subject} subject
 * @param {Value} value
 */
export function actions(subject, value) {
  const [{ key }, { path, parent }] = [subject, value];
  async function change() {
    const { text, unchanged } = await whole(key, value);
    await edit(`Edit ${shown(path, 60)}`, [jsonInput(indented(text))], (json) =>
      writeAt(unchanged, ["JSON.SET", key, path, json, "XX"]),
    );
  }
  const remove = async () => writeAt((await whole(key, value)).unchanged, ["JSON.DEL", key, path]);
  const what = parent?.path === "$" && parent.length === 1 ? "last value, and with it the key" : "value";
  return element(
    "div",
    "actions",
    ["object", "array"].includes(value.type) ? changeButton(subject, "Add", () => add(key, value), path) : "",
    changeButton(subject, "Edit", change, path),
    parent ? deleteButton(subject, what, path, remove) : "",
  );
}
