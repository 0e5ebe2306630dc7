// The form for a query: examples from the schema, an input for each `$parameter`, and the order of the results.

import { bytesOf, shown } from "./bytes.js";
import { button, element, field, fill, form, note, select, textInput } from "./elements.js";
import { highlightOptions } from "./search-snippets.js";
import { vectorBytes } from "./search-vectors.js";
import { counted } from "./units.js";

/**
 * @typedef {import("./search-index.js").Index} Index
 * @typedef {import("./requests.js").Command} Command
 * @typedef {{name: Uint8Array, type: string}} Column
 * @typedef {{commands: Command[], columns: Column[], hasSnippets: boolean}} Query
 *   Its commands lack `LIMIT`. The first finds the documents, and a second one may mark their texts.
 */

const [COLUMNS_MAX, EXAMPLES_MAX] = [12, 10];

/** @type {Record<string, (name: string, reference: string) => [title: string, query: string]>} */
const EXAMPLES = {
  VECTOR: (name, reference) => [`Nearest by ${name}`, `*=>[KNN 10 ${reference} $vector]`],
  TEXT: (name, reference) => [`Word in ${name}`, `${reference}:($word)`],
  TAG: (name, reference) => [`Tag in ${name}`, `${reference}:{$tag}`],
  NUMERIC: (name, reference) => [`Range of ${name}`, `${reference}:[0 100]`],
  GEO: (name, reference) => [`Radius in ${name}`, `${reference}:[$longitude $latitude 10 km]`],
};
/** A name before a colon is an attribute, such as `$weight`. */
const PARAMETER = /(?<!\\)\$(\w+)\b(?!\s*:)/g;
const VECTOR_CLAUSE = /(KNN\s+\S+\s+)?(@(?:\\.|[^\s:\\])+)(?::\s*\[\s*VECTOR_RANGE\s+\S+)?\s+\$(\w+)/gi;
const DISTANCE_NAME = /(?:\[\s*KNN\s[^\]]*\sAS\s|\$yield_distance_as\s*:)\s*(\w+)/gi;

/** @param {Index} index */
function examplesOf({ fields }) {
  const searchable = fields.filter((it) => EXAMPLES[it.type] && !it.flags.includes("NOINDEX"));
  const firstOfType = searchable.filter((it) => it === searchable.find((other) => other.type === it.type));
  const chosen = [...new Set([...firstOfType, ...searchable])].slice(0, EXAMPLES_MAX);
  return [["All documents", "*"], ...chosen.map((it) => EXAMPLES[it.type](shown(it.name, 40), it.reference))];
}

/**
 * @param {Index} index
 * @param {string} text
 */
const vectorClauses = (index, text) =>
  [...text.matchAll(VECTOR_CLAUSE)].flatMap(([, knn, reference, parameter]) => {
    const target = index.fields.find((it) => it.type === "VECTOR" && it.reference === reference);
    return target ? [{ ...target, parameter, isNearest: Boolean(knn) }] : [];
  });

/**
 * @param {Index} index
 * @param {string} text
 */
function distanceColumns(index, text) {
  const named = [...text.matchAll(DISTANCE_NAME)].map((it) => it[1]);
  const unnamed = vectorClauses(index, text).filter((it) => it.isNearest).map((it) => `__${shown(it.name)}_score`);
  return (named.length > 0 ? named : unnamed).map((name) => ({ name: bytesOf(name), type: "DISTANCE" }));
}

/**
 * Keeps an input for each parameter of a query. Their values travel in `PARAMS`, and never become syntax.
 * @param {Index} index
 * @param {HTMLInputElement} query
 * @param {URLSearchParams} initial
 */
function parameterInputs(index, query, initial) {
  const root = element("div", "row parameters");
  /** @type {{name: string, input: HTMLInputElement, vector?: import("./search-index.js").Field["vector"]}[]} */
  let current = [];
  function refresh() {
    const clauses = vectorClauses(index, query.value);
    current = [...new Set([...query.value.matchAll(PARAMETER)].map((it) => it[1]))].map((name) => {
      const vector = clauses.find((it) => it.parameter === name)?.vector;
      const placeholder = vector ? `${counted(vector.dimensions, "number")}, separated by commas or spaces` : "";
      const value = current.find((it) => it.name === name)?.input.value ?? initial.get(`$${name}`) ?? "";
      return { name, vector, input: textInput(value, placeholder) };
    });
    fill(root, ...current.map((it) => field(`$${it.name}`, it.input)));
  }
  function words() {
    const pairs = current.flatMap(({ name, input, vector }) => [name, vector ? vectorBytes(input.value, vector) : input.value]);
    return pairs.length > 0 ? ["PARAMS", pairs.length, ...pairs] : [];
  }
  query.addEventListener("input", refresh);
  refresh();
  return { root, refresh, words, typed: () => current.map((it) => [`$${it.name}`, it.input.value]) };
}

/**
 * @param {Index} index
 * @param {Command} search without the options that shape its reply
 * @param {Column[]} columns
 * @returns {Query}
 */
function queryOf(index, search, columns) {
  const marks = search[2] === "*" ? [] : highlightOptions(index);
  /** @type {(chosen: Column[], dialect: number) => Command} */
  const returning = (chosen, dialect) => [...search, "RETURN", chosen.length, ...chosen.map((it) => it.name), "DIALECT", dialect];
  const hasSnippets = marks.length > 0;
  if (index.source === "HASH") return { commands: [[...returning(columns, 2), ...marks]], columns, hasSnippets };
  // Only dialect 3 returns all values of a JSON field, but it can't mark them.
  const marking = hasSnippets ? [[...returning(columns.filter((it) => it.type === "TEXT"), 2), ...marks]] : [];
  return { commands: [returning(columns, 3), ...marking], columns, hasSnippets };
}

/**
 * @param {Index} index
 * @param {URLSearchParams} initial the inputs, as `save` got them
 * @param {(inputs: Record<string, string>, hasRun: boolean) => void} save is called after each change
 * @param {(query: Query) => void} search
 */
export function queryForm(index, initial, save, search) {
  const query = textInput(initial.get("query") ?? "", "* finds all documents");
  const parameters = parameterInputs(index, query, initial);
  const fields = index.fields.filter((it) => it.type !== "VECTOR");
  const [sort, order] = [select([["", "Best match"]]), select([["ASC", "Ascending"], ["DESC", "Descending"]])];
  sort.append(...fields.map((it) => new Option(shown(it.name, 40), shown(it.name))));
  sort.selectedIndex = fields.findIndex((it) => shown(it.name) === initial.get("sort")) + 1;
  order.value = initial.get("order") === "DESC" ? "DESC" : "ASC";
  order.disabled = sort.selectedIndex === 0;
  sort.addEventListener("change", () => (order.disabled = sort.selectedIndex === 0));
  /** @param {boolean} hasRun */
  function saveInputs(hasRun) {
    const inputs = [["query", query.value], ...parameters.typed(), ["sort", sort.value], ["order", sort.value && order.value]];
    save(Object.fromEntries(inputs.filter(([, value]) => value)), hasRun);
  }
  function submit() {
    const columns = [...distanceColumns(index, query.value), ...fields.slice(0, COLUMNS_MAX)];
    /** @type {Command} */
    const command = ["FT.SEARCH", index.name, query.value.trim() || "*", ...parameters.words()];
    if (sort.selectedIndex > 0) command.push("SORTBY", fields[sort.selectedIndex - 1].name, order.value);
    saveInputs(true);
    search(queryOf(index, command, columns));
  }
  const made = form("Search", submit, field("Query", query), parameters.root, field("Sort by", sort), field("Order", order));
  made.addEventListener("input", () => saveInputs(false));
  /** @param {string} example */
  function choose(example) {
    query.value = example;
    parameters.refresh();
    saveInputs(false);
    const input = parameters.root.querySelector("input");
    if (input) input.focus();
    else made.requestSubmit();
  }
  const examples = examplesOf(index).map(([title, example]) => button(title, () => choose(example), "plain"));
  return [element("div", "row examples", note("Examples"), ...examples), made];
}
