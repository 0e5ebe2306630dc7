// Streams: their entries, newest first, and their groups with consumers and pending entries.

import { shown } from "./bytes.js";
import { bytesInput, edit, plainInput, showForm, showParts } from "./data-editor.js";
import { paged, sliced, toolbar } from "./data-pages.js";
import { rowParts, rowTable } from "./data-rows.js";
import { cell } from "./data-strings.js";
import { changeButton, GONE, write } from "./data-writes.js";
import { button, element, facts, note, table } from "./elements.js";
import { run } from "./requests.js";
import { counted, period } from "./units.js";

/**
 * @typedef {import("./resp.js").Reply} Reply
 * @typedef {import("./data-pages.js").Subject} Subject
 */

const FIELDS_SHOWN = 10;

/** @param {[Reply, Reply][]} pairs */
const fieldList = (pairs) => facts(pairs.map(([name, value]) => [shown(name.bytes), cell(value.bytes)]));

/** @param {[Reply, Reply][]} pairs */
function entryFields(pairs) {
  const all = () => showParts("Entry", [sliced(async () => pairs, fieldList)]);
  const more = pairs.length > FIELDS_SHOWN ? button(`Show ${counted(pairs.length, "field")}`, all, "plain") : "";
  return element("div", "", fieldList(pairs.slice(0, FIELDS_SHOWN)), more);
}

/** @param {Uint8Array} key */
function addEntry(key) {
  const [id, list] = [plainInput("ID", "*"), element("div", "stack")];
  /** @type {import("./data-editor.js").Input[][]} */
  const pairs = [];
  function extend() {
    const pair = [bytesInput("Field"), bytesInput("Value", undefined, 2)];
    pairs.push(pair);
    list.append(element("div", "pair", ...pair.map((it) => it.element)));
    pair[0].element.querySelector("input")?.focus();
  }
  extend();
  return showForm("Add entry", [id.element, list, toolbar(button("Another field", extend)).element], () => {
    const filled = pairs.map((pair) => pair.map((it) => it.read())).filter((pair) => pair.some((it) => it.length > 0));
    return write(["XADD", key, "NOMKSTREAM", id.read(), ...filled.flat()], GONE);
  });
}

/** @type {import("./data-rows.js").Rows} */
const ENTRIES = {
  noun: "entry",
  columns: { ID: "index", Fields: "data" },
  search: ["Back from ID", "+"],
  inputs: () => [bytesInput("Field"), bytesInput("Value", undefined, 2)],
  add: {},
  async read(key, { search, at = search, count }) {
    const { items } = await run("XREVRANGE", key, at, "-", "COUNT", count);
    const rows = items.map(({ items: [{ text: name }, { pairs }] }) => {
      const id = Object.assign(element("span", "", name), { title: new Date(parseInt(name)).toLocaleString() });
      return { name, cells: [id, entryFields(pairs)], remove: () => run("XDEL", key, name) };
    });
    return { rows, next: rows.length === count ? `(${rows[count - 1].name}` : undefined };
  },
};

/**
 * @param {Reply} info
 * @param {string} name
 */
const figure = (info, name) => (info.get(name)?.kind === ":" ? info.get(name)?.number.toLocaleString() : undefined) ?? "unknown";

/** @param {Reply} info */
const nameOf = (info) => info.get("name")?.bytes ?? new Uint8Array();

/**
 * @param {Subject} stream
 * @param {Uint8Array} group
 */
async function showGroup({ key, refresh }, group) {
  const subject = { key, refresh: () => [consumers, pending].forEach((it) => it.load()) };
  const consumerRow = (/** @type {Reply} */ info) => ({
    name: nameOf(info),
    cells: [nameOf(info), figure(info, "pending"), period(info.get("idle")?.number ?? 0)],
    remove: () => run("XGROUP", "DELCONSUMER", key, group, nameOf(info)),
  });
  const columns = { Consumer: "data", Pending: "number", Idle: "number" };
  /** @type {Required<import("./data-pages.js").Part>} */
  const consumers = sliced(
    async () => (await run("XINFO", "CONSUMERS", key, group)).items.map(consumerRow),
    (rows) => (rows.length > 0 ? rowTable(subject, "consumer and its pending entries", columns, rows) : note("No consumers.")),
  );
  const pending = paged(async (at = "-", count) => {
    const { items } = await run("XPENDING", key, group, at, "+", count);
    const rows = items.map(({ items: [id, by, idle, times] }) => [id.text, shown(by.bytes), period(idle.number), times.text]);
    const list = table(["Pending entry", "Consumer", "Idle", "Deliveries"], rows, ["index", "data", "number", "number"]);
    const next = rows.length === count ? `(${rows[count - 1][0]}` : undefined;
    return { content: rows.length > 0 ? list : note("No pending entries."), next };
  });
  await showParts(`Group ${shown(group, 60)}`, [consumers, pending]);
  refresh();
}

/** @param {Subject} subject */
function groups(subject) {
  /** @param {Reply} info */
  function groupRow(info) {
    const name = nameOf(info);
    const open = button(shown(name, 200) || "(empty)", () => showGroup(subject, name), "plain");
    const figures = ["consumers", "pending", "lag"].map((it) => figure(info, it));
    const cells = [open, ...figures, info.get("last-delivered-id")?.text ?? ""];
    return { name, cells, remove: () => run("XGROUP", "DESTROY", subject.key, name) };
  }
  const columns = { Group: "data", Consumers: "number", Pending: "number", Lag: "number", "Last delivered": "number" };
  return sliced(
    async () => (await run("XINFO", "GROUPS", subject.key)).items,
    (all) => (all.length > 0 ? rowTable(subject, "group", columns, all.map(groupRow)) : note("No consumer groups.")),
  );
}

/** @param {Uint8Array} key */
const addGroup = (key) =>
  edit("Add group", [bytesInput("Group"), plainInput("After ID ($ for new entries, 0 for all)", "$")], (name, id) =>
    run("XGROUP", "CREATE", key, name, id),
  );

/** @type {import("./data-types.js").Type} */
export const STREAM = {
  name: "stream",
  length: ["XLEN", "entry", "entries"],
  inputs: ENTRIES.inputs,
  create: (key, name, value) => ["XADD", key, "*", name, value],
  view(subject) {
    const [controls, entries] = rowParts(subject, ENTRIES);
    controls.element.append(
      changeButton(subject, "Add entry", () => addEntry(subject.key)),
      changeButton(subject, "Add group", () => addGroup(subject.key)),
    );
    return [groups(subject), controls, entries];
  },
};
