// Fills the tree of keys by a scan that stops early, says how far it got, and can continue.

import { addressOf, replaceAddress } from "./address.js";
import { bytesOf } from "./bytes.js";
import { fitting, part } from "./data-pages.js";
import { typeOptions } from "./data-types.js";
import { button, element, failure, field, form, note, select, textInput } from "./elements.js";
import { pipelineIfPermitted, run, session } from "./requests.js";
import { counted } from "./units.js";

/** A round ends when it has found this many keys. It is also the `COUNT` of each step. */
const KEYS = 1000;
/** It also ends when it has visited this many. The first is shorter, since a link starts it. */
const [FIRST_VISITS, FURTHER_VISITS] = [10_000, 500_000];
/** For a user who may not run `DBSIZE`. */
const ASSUMED_KEYS = 1e6;
/** In a sharded cluster, a step ends at the next leader's partition, so even few keys take many steps. */
const [STEPS_MAX, STEPS_PER_DRAWING] = [500, 50];
/** A cursor is a partition, and in its lower `POSITION_BITS` a position among the hashes of the keys there. */
const POSITIONS = 2 ** 38;
/** The characters that make a pattern of a prefix. */
const SPECIAL = /[\\*?[]/g;

class Scan {
  cursor = "0";
  isComplete = false;
  isDropped = false;

  /**
   * @param {string} text a pattern; without wildcards, a prefix
   * @param {string} type
   */
  constructor(text, type) {
    const literal = text.match(/^(?:\\.|[^\\*?[])*/s)?.[0] ?? "";
    this.prefix = bytesOf(literal.replace(/\\(.)/gs, "$1"));
    this.mayNameKey = literal === text && text !== "" && !type;
    this.filter = [...(text ? ["MATCH", literal === text ? `${text}*` : text] : []), ...(type ? ["TYPE", type] : [])];
  }

  /** The share of the keys that it has visited. `COUNT` does not tell, since a cluster goes on while nothing matches. */
  get share() {
    return Number(this.cursor) / POSITIONS / session.partitions;
  }

  /**
   * Scans on, and returns how far it got.
   * @param {(keys: Uint8Array[]) => void} deliver
   * @param {AbortSignal} signal
   */
  async round(deliver, signal) {
    // A whole name is found at once, however many keys there are.
    const [total, exists] = await pipelineIfPermitted([["DBSIZE"], ...(this.mayNameKey ? [["EXISTS", this.prefix]] : [])]);
    const found = exists?.number === 1 ? [this.prefix] : [];
    const visits = this.cursor === "0" ? FIRST_VISITS : FURTHER_VISITS;
    const end = this.share + visits / (total.isError ? ASSUMED_KEYS : total.number);
    try {
      for (let step = 1; step <= STEPS_MAX && found.length < KEYS && this.share < end; step++) {
        if (this.isDropped || signal.aborted) break;
        const [cursor, keys] = (await fitting(KEYS, (count) => run("SCAN", this.cursor, "COUNT", count, ...this.filter))).items;
        found.push(...keys.items.map((it) => it.bytes));
        this.cursor = cursor.text;
        this.isComplete = this.cursor === "0";
        if (this.isComplete) return "The scan is complete.";
        if (step % STEPS_PER_DRAWING === 0) deliver(found);
      }
    } finally {
      deliver(found);
    }
    const percentage = Math.min(Number((100 * this.share).toPrecision(2)), 99);
    return `Scanned about ${percentage}% of ${total.isError ? "the keys" : counted(total.number, "key")}.`;
  }
}

/**
 * Returns the form and the state of the search, which begins at once.
 * @param {import("./keys.js").KeyTree} tree
 * @param {URLSearchParams} parameters of the view, which it keeps up to date
 * @param {AbortSignal} signal
 */
export function keySearch(tree, parameters, signal) {
  const pattern = textInput(parameters.get("pattern") ?? parameters.get("prefix")?.replace(SPECIAL, "\\$&"), "user: or *:cart");
  const type = select([["", "all"], ...typeOptions()]);
  type.selectedIndex = typeOptions().findIndex(([name]) => name === parameters.get("type")) + 1;
  let scan = new Scan("", "");
  const state = part(async () => {
    const own = scan;
    const outcome = await own.round((keys) => own.isDropped || tree.add(keys), signal).catch(failure);
    const more = own.isComplete ? "" : button("Scan more", state.load, "plain");
    return [element("div", "heading", typeof outcome === "string" ? note(tree.tally, " ", outcome) : outcome, more)];
  });

  function search() {
    scan.isDropped = true;
    scan = new Scan(pattern.value, type.value);
    tree.clear(scan.prefix);
    state.element.replaceChildren(note("Scanning …"));
    state.load();
  }

  function saveInputs() {
    for (const name of ["prefix", "pattern", "type"]) parameters.delete(name);
    if (pattern.value) parameters.set(pattern.value.search(SPECIAL) < 0 ? "prefix" : "pattern", pattern.value);
    if (type.value) parameters.set("type", type.value);
    replaceAddress(addressOf("data", parameters));
  }

  state.element.role = "status";
  for (const it of [pattern, type]) it.addEventListener("input", saveInputs);
  type.addEventListener("change", search);
  search();
  return [form("Scan", search, field("Prefix or pattern", pattern), field("Type", type)), state.element];
}

/**
 * Returns the form for a user who may not scan.
 * @param {(key: Uint8Array) => void} choose
 */
export function keyByName(choose) {
  const name = textInput();
  return form("Open", () => choose(bytesOf(name.value)), field("Key", name));
}
