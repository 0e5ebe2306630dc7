// Vector sets: their elements with attributes, and for each its vector and the most similar others.

import { bytesOf, decoded, fromBinary, shown, toBinary } from "./bytes.js";
import { asJsonInput, bytesInput, edit, plainInput, showParts } from "./data-editor.js";
import { part } from "./data-pages.js";
import { rowParts } from "./data-rows.js";
import { cell } from "./data-strings.js";
import { addTo, checkDone, EXISTS, writeIf } from "./data-writes.js";
import { button, facts, table } from "./elements.js";
import { pipeline, run } from "./requests.js";

const SIMILAR = 10;
/** @type {Record<string, string>} */
const QUANTIZATIONS = { f32: "NOQUANT", int8: "Q8", bin: "BIN" };

/**
 * Returns the arguments for a vector. They are a blob, since a script can pass on only some thousand arguments.
 * @param {Uint8Array} text
 */
function vector(text) {
  const numbers = Float32Array.from(decoded(text)?.match(/[^\s,[\]]+/g) ?? [], Number);
  if (numbers.length === 0 || !numbers.every(Number.isFinite)) throw new Error("A vector has numbers, such as 0.5, 1, -2.");
  return ["FP32", new Uint8Array(numbers.buffer)];
}

/**
 * `VADD` must repeat the options with which the set was created.
 * @param {Uint8Array} key
 * @param {Uint8Array} name
 * @param {Uint8Array} numbers
 */
async function addElement(key, name, numbers) {
  const info = await run("VINFO", key);
  const text = (/** @type {string} */ it) => info.get(it)?.text ?? "";
  const reduction = Number(text("projection-input-dim")) > 0 ? ["REDUCE", text("vector-dim")] : [];
  const command = ["VADD", key, ...reduction, ...vector(numbers), name, QUANTIZATIONS[text("quant-type")], "M", text("hnsw-m")];
  await addTo(command, { read: ["VEMB", key, name], expected: null, otherwise: EXISTS });
}

/**
 * @param {Uint8Array} key
 * @param {Uint8Array} name
 */
function showSimilar(key, name) {
  const own = part(async () => {
    const numbers = (await run("VEMB", key, name)).items.map((it) => Number(it.number.toPrecision(7)));
    return [facts([["Vector", cell(bytesOf(numbers.join(", ")))]])];
  });
  const others = part(async () => {
    const { pairs } = await run("VSIM", key, "ELE", name, "WITHSCORES", "WITHATTRIBS", "COUNT", SIMILAR + 1);
    const rest = pairs.filter(([it]) => toBinary(it.bytes) !== toBinary(name));
    const rows = rest.map(([it, { items }]) => [cell(it.bytes), cell(items[1].bytes), items[0].number.toFixed(4)]);
    return [table(["Element", "Attributes", "Similarity"], rows, ["data", "data", "number"])];
  });
  return showParts(`Similar to ${shown(name, 60)}`, [own, others]);
}

/**
 * @param {Uint8Array} key
 * @param {Uint8Array} name
 * @param {import("./resp.js").Reply} attributes
 */
function elementRow(key, name, { bytes, isNull }) {
  const unchanged = { read: ["VGETATTR", key, name], expected: isNull ? null : bytes };
  const save = async (/** @type {Uint8Array} */ json) => checkDone(await writeIf(unchanged, ["VSETATTR", key, name, json]));
  // The server takes any text, and filters then skip the element.
  const change = () => edit(`Edit ${shown(name, 60)}`, [asJsonInput(bytesInput("Attributes", bytes, 8), true)], save);
  const similar = button("Similar", () => showSimilar(key, name), "plain");
  similar.ariaLabel = `Similar to ${shown(name, 200)}`;
  return { name, cells: [name, bytes, similar], changes: { Edit: change }, remove: () => run("VREM", key, name) };
}

/** @type {import("./data-rows.js").Rows} */
const ELEMENTS = {
  noun: "element",
  columns: { Element: "data", Attributes: "data", "": "number" },
  search: ["From element", ""],
  inputs: () => [bytesInput("Element"), plainInput("Vector", "", 4)],
  add: { "Add element": addElement },
  async read(key, { search, at = search ? `[${search}` : "-", count }) {
    const names = (await run("VRANGE", key, at, "+", count)).items.map((it) => it.bytes);
    const attributes = await pipeline(names.map((name) => ["VGETATTR", key, name]));
    const rows = names.map((name, index) => elementRow(key, name, attributes[index].checked()));
    return { rows, next: names.length === count ? fromBinary(`(${toBinary(names[count - 1])}`) : undefined };
  },
};

/** @type {import("./data-types.js").Type} */
export const VECTOR_SET = {
  name: "vector set",
  length: ["VCARD", "element"],
  inputs: ELEMENTS.inputs,
  create: (key, name, numbers) => ["VADD", key, ...vector(numbers), name],
  view(subject) {
    const settings = part(async () => {
      const info = await run("VINFO", subject.key);
      return [facts([["Vectors", `${info.get("vector-dim")?.text} dimensions, stored as ${info.get("quant-type")?.text}`]])];
    });
    return [settings, ...rowParts(subject, ELEMENTS)];
  },
};
