// The five sketches, which can't list what was added: their parameters, and forms to query them and add to them.

import { bytesInput, edit, numberInput } from "./data-editor.js";
import { part, sliced, toolbar } from "./data-pages.js";
import { cell } from "./data-strings.js";
import { addTo, changeButton } from "./data-writes.js";
import { element, facts, form, table } from "./elements.js";
import { run } from "./requests.js";
import { counted, percent } from "./units.js";

/**
 * @typedef {import("./resp.js").Reply} Reply
 * @typedef {object} Sketch
 * @property {string} name
 * @property {string} create a command, whose family also has `INFO`
 * @property {Record<string, string>} parameters of that command, with their defaults
 * @property {string} [option] the word before them
 * @property {string} [noun] for what is added
 * @property {(key: Uint8Array, item: Uint8Array) => import("./requests.js").Command} add
 * @property {string} query a command
 * @property {(reply: Reply) => string} answer
 * @property {(key: Uint8Array) => import("./data-pages.js").Part} [content]
 */

const QUANTILES = { Min: 0, p25: 0.25, Median: 0.5, p75: 0.75, p90: 0.9, p99: 0.99, "p99.9": 0.999, Max: 1 };

/** @param {Reply} reply */
const isTrue = (reply) => ["t", "1"].includes(reply.text);

/** @param {Reply} reply */
const presence = (reply) => (isTrue(reply) ? "It is probably in the filter." : "It is not in the filter.");

/** @param {Reply} reply */
const figure = ({ isNull, number }) =>
  isNull || Number.isNaN(number) ? "–" : number.toLocaleString([], number % 1 ? { maximumSignificantDigits: 6 } : {});

/**
 * Returns the reply for the only item of a command that may take several.
 * @param {Reply} reply
 */
const only = (reply) => (reply.items[0] ?? reply).checked();

/**
 * @param {import("./data-pages.js").Subject} subject
 * @param {Sketch} sketch
 */
function view(subject, { create, noun = "Item", add, query, answer, content }) {
  const [{ key }, input, title] = [subject, bytesInput(noun), `Add ${noun.toLowerCase()}`];
  const info = part(async () => {
    const { pairs } = await run(`${create.split(".")[0]}.INFO`, key);
    return [facts(pairs.map(([name, value]) => [name.text, figure(value)]))];
  });
  /** @type {Uint8Array | undefined} */
  let asked;
  const result = part(async () => (asked ? [element("p", "", answer(only(await run(query, key, asked))))] : []));
  result.element.role = "status";
  function ask() {
    asked = input.read();
    result.load();
  }
  const adding = () => edit(title, [bytesInput(noun)], async (item) => only(await addTo(add(key, item))));
  const controls = toolbar(form("Query", ask, input.element), changeButton(subject, title, adding));
  return [info, controls, result, ...(content ? [content(key)] : [])];
}

/**
 * @param {Sketch} it
 * @returns {import("./data-types.js").Type}
 */
const sketch = (it) => ({
  name: it.name,
  inputs: () => Object.entries(it.parameters).map(([label, value]) => numberInput(label, value)),
  create: (key, ...values) => [it.create, key, ...(it.option ? [it.option] : []), ...values],
  onlyCreates: true,
  view: (subject) => view(subject, it),
});

export const SKETCHES = {
  "MBbloom--": sketch({
    name: "Bloom",
    create: "BF.RESERVE",
    parameters: { "Error rate": "0.01", Capacity: "10000" },
    add: (key, item) => ["BF.ADD", key, item],
    query: "BF.EXISTS",
    answer: presence,
  }),
  MBbloomCF: sketch({
    name: "cuckoo",
    create: "CF.RESERVE",
    parameters: { Capacity: "10000" },
    add: (key, item) => ["CF.ADD", key, item],
    query: "CF.EXISTS",
    answer: presence,
  }),
  "CMSk-TYPE": sketch({
    name: "count-min",
    create: "CMS.INITBYDIM",
    parameters: { Width: "2000", Depth: "5" },
    add: (key, item) => ["CMS.INCRBY", key, item, 1],
    query: "CMS.QUERY",
    answer: (reply) => `It was counted at most ${counted(reply.number, "time")}.`,
  }),
  "TopK-TYPE": sketch({
    name: "top-k",
    create: "TOPK.RESERVE",
    parameters: { "Items to keep": "10" },
    add: (key, item) => ["TOPK.ADD", key, item],
    query: "TOPK.QUERY",
    answer: (reply) => `It is ${isTrue(reply) ? "" : "not "}among the top items.`,
    content: (key) =>
      sliced(
        async () => (await run("TOPK.LIST", key, "WITHCOUNT")).pairs,
        (pairs) => table(["Item", "Count"], pairs.map(([it, count]) => [cell(it.bytes), figure(count)]), ["data", "number"]),
      ),
  }),
  "TDIS-TYPE": sketch({
    name: "t-digest",
    create: "TDIGEST.CREATE",
    option: "COMPRESSION",
    parameters: { Compression: "100" },
    noun: "Value",
    add: (key, value) => ["TDIGEST.ADD", key, value],
    query: "TDIGEST.CDF",
    answer: ({ number }) => (Number.isNaN(number) ? "The digest is empty." : `About ${percent(number)} of the values are lower.`),
    content: (key) =>
      part(async () => {
        const { items } = await run("TDIGEST.QUANTILE", key, ...Object.values(QUANTILES));
        return [table(Object.keys(QUANTILES), [items.map(figure)])];
      }),
  }),
};
