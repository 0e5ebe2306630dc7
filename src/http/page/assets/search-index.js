// Reads the definition and the state of an index from `FT.INFO`, and shows them.

import { shown } from "./bytes.js";
import { element, facts, table } from "./elements.js";
import { run } from "./requests.js";
import { percent, size } from "./units.js";

/**
 * @typedef {import("./resp.js").Reply} Reply
 * @typedef {ReturnType<typeof fieldOf>} Field
 * @typedef {Awaited<ReturnType<typeof readIndex>>} Index
 */

/** @param {Reply} attribute */
function fieldOf(attribute) {
  const text = (/** @type {string} */ name) => attribute.get(name)?.text ?? "";
  return {
    name: attribute.get("attribute")?.bytes ?? new Uint8Array(),
    /** How a query refers to it. */
    reference: `@${text("attribute").replace(/[^\w\P{ASCII}]/gu, "\\$&")}`,
    path: text("identifier") === text("attribute") ? "" : text("identifier"),
    type: text("type"),
    flags: attribute.get("flags")?.items.map((it) => it.text) ?? [],
    vector: { type: text("data_type"), dimensions: Number(text("dim")) },
    method: `${text("algorithm")} ${text("distance_metric")}`,
  };
}

/** @param {Uint8Array} name */
export async function readIndex(name) {
  const info = await run("FT.INFO", name);
  const source = info.get("index_definition")?.get("key_type")?.text ?? "HASH";
  return { name, info, source, fields: info.get("attributes")?.items.map(fieldOf) ?? [] };
}

/** @param {Field} field */
function schemaRow({ name, path, type, flags, vector, method }) {
  const options = type === "VECTOR" ? [`${vector.dimensions} × ${vector.type}`, method, ...flags] : flags;
  return [
    element("div", "", shown(name), element("div", "quiet", shown(path))),
    element("div", "", `${type} `, element("span", "quiet", options.join(" "))),
  ];
}

/** @param {Index} index */
export function describeIndex({ info, source, fields }) {
  const number = (/** @type {string} */ name) => info.get(name)?.number ?? 0;
  const last = (/** @type {string} */ name) => shown(info.get("Index Errors")?.get(`last indexing ${name}`)?.bytes ?? "");
  const [prefixes, filter] = ["prefixes", "filter"].map((name) => info.get("index_definition")?.get(name));
  const keys = prefixes?.items.map((it) => `${shown(it.bytes)}*`).join(" ") || "*";
  const progress = number("indexing") ? `, ${percent(number("percent_indexed"))} indexed` : "";
  const failures = number("hash_indexing_failures");
  return [
    facts([
      ["Documents", number("num_docs").toLocaleString() + progress],
      ["Keys", element("span", "data", `${keys} (${source})`, filter ? ` if ${shown(filter.bytes)}` : "")],
      ["Size", `${size(number("total_index_memory_sz_mb") * 2 ** 20)} on this node`],
      ["Failures", `${failures.toLocaleString()} on this node`],
    ]),
    failures ? element("p", "warn", `Last failure, at ${last("error key")}: ${last("error")}`) : "",
    table(["Field", "Type"], fields.map(schemaRow), ["data"]),
  ];
}
