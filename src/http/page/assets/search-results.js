// Runs a query, and shows a page of its documents and the command that found them.

import { bytesOf, fromBinary, shown, toBase64, toBinary } from "./bytes.js";
import { lineOf } from "./command-words.js";
import { button, card, element, failure, fill, link, note, table } from "./elements.js";
import { pipeline } from "./requests.js";
import { snippet, withMarks } from "./search-snippets.js";
import { counted, duration } from "./units.js";

/**
 * @typedef {import("./resp.js").Reply} Reply
 * @typedef {import("./search-query.js").Query} Query
 */

const [PAGE_LENGTH, CELL_BYTES] = [20, 200];

/**
 * An item is named by its partition key, a slash and its range key, both percent-encoded.
 * @param {Uint8Array} name
 */
const partitionKey = (name) =>
  fromBinary(toBinary(name).split("/")[0].replace(/%(..)/g, (_, digits) => String.fromCharCode(parseInt(digits, 16))));

/**
 * Returns the values of a JSON field without the array around them. Numbers keep their digits.
 * @param {string} text
 */
function unwrapped(text) {
  try {
    const values = JSON.parse(text).flat();
    return values.every((/** @type {unknown} */ it) => typeof it === "string") ? values.join(", ") : text.slice(1, -1);
  } catch {
    return text;
  }
}

/** @param {Reply} [reply] to `FT.SEARCH` */
const documentsOf = (reply) =>
  (reply?.get("results")?.items ?? []).map((found) => ({
    id: found.get("id")?.bytes ?? new Uint8Array(),
    values: new Map(found.get("extra_attributes")?.pairs.map(([name, value]) => [toBinary(name.bytes), value])),
  }));

/**
 * @param {string} source
 * @param {Query} query
 * @param {Reply[]} replies to its commands
 */
function documentTable(source, { columns, hasSnippets }, [reply, marks]) {
  const marked = new Map(documentsOf(marks).map((it) => [toBinary(it.id), it.values]));
  const rows = documentsOf(reply).map(({ id, values }) => {
    const cells = columns.map(({ name, type }) => {
      const [value, first] = [values, marked.get(toBinary(id))].map((it) => it?.get(toBinary(name)));
      if (!value) return "";
      const bytes = source === "HASH" ? value.bytes : bytesOf(withMarks(unwrapped(value.text), first?.text));
      return (hasSnippets && type === "TEXT" && snippet(bytes)) || shown(bytes, CELL_BYTES);
    });
    return [link(shown(id, CELL_BYTES), "data", { key: toBase64(source === "ITEM" ? partitionKey(id) : id) }), ...cells];
  });
  const titles = columns.map((it) => (it.type === "DISTANCE" ? shown(it.name).replace(/^__.*/, "Distance") : shown(it.name, 40)));
  const classes = columns.map((it) => (["NUMERIC", "DISTANCE"].includes(it.type) ? "number" : "data"));
  return table(["Key", ...titles], rows, ["data", ...classes]);
}

export class SearchResults {
  #status = Object.assign(element("p", ""), { role: "status" });
  #previous = button("Previous", () => this.#turn(this.#previous, -PAGE_LENGTH));
  #next = button("Next", () => this.#turn(this.#next, PAGE_LENGTH));
  #body = element("div", "stack");
  root = card("Results", element("div", "row pages", this.#status, this.#previous, this.#next), this.#body);
  /** @type {{query: Query, offset: number} | undefined} */
  #latest;

  /** @param {string} source the type of the index's documents */
  constructor(source) {
    this.source = source;
    this.root.hidden = true;
  }

  /**
   * @param {HTMLElement} control which is never `disabled`, since it would lose the focus
   * @param {number} step
   */
  #turn(control, step) {
    if (this.#latest && control.ariaDisabled !== "true") this.show(this.#latest.query, this.#latest.offset + step);
  }

  /** @param {Query} query */
  async show(query, offset = 0) {
    const page = (this.#latest = { query, offset });
    const [commands, start] = [query.commands.map((it) => [...it, "LIMIT", offset, PAGE_LENGTH]), performance.now()];
    this.root.hidden = false;
    this.#body.ariaBusy = this.#previous.ariaDisabled = this.#next.ariaDisabled = "true";
    fill(this.#status, "Searching…");
    // Without the marks, the documents can still be shown.
    const replies = await pipeline(commands).then(([first, ...rest]) => [first.checked(), ...rest]).catch(failure);
    if (page !== this.#latest) return;
    this.#body.ariaBusy = null;
    this.#previous.ariaDisabled = String(offset === 0);
    if (replies instanceof Element) {
      fill(this.#status, "The search failed.");
      fill(this.#body, replies);
    } else {
      this.#present(replies, page, performance.now() - start);
    }
    const line = lineOf(commands[0]);
    this.#body.append(element("pre", "data listing", shown(line)), note(link("Open in the command line", "commands", { line })));
  }

  /**
   * @param {Reply[]} replies
   * @param {{query: Query, offset: number}} page
   * @param {number} milliseconds
   */
  #present(replies, { query, offset }, milliseconds) {
    const [reply] = replies;
    const [total, documents] = [reply.get("total_results")?.number ?? 0, reply.get("results")?.items ?? []];
    const range = documents.length > 0 && documents.length < total ? `${offset + 1}–${offset + documents.length} of ` : "";
    fill(this.#status, range, counted(total, "document"), element("span", "quiet", ` in ${duration(milliseconds * 1e6)}`));
    this.#next.ariaDisabled = String(offset + PAGE_LENGTH >= total);
    fill(this.#body, ...(reply.get("warning")?.items ?? []).map((it) => element("p", "warn", shown(it.bytes))));
    if (total === 0) this.#body.append(note("Only whole words match. Try a prefix, as in sho*, or a similar word, as in %shoo%."));
    else this.#body.append(documentTable(this.source, query, replies));
  }
}
