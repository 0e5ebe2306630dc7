// Time series: a plot with a bounded number of points, and the samples, newest first.

import { shown } from "./bytes.js";
import { Chart } from "./chart.js";
import { edit, integerInput, numberInput, plainInput } from "./data-editor.js";
import { part } from "./data-pages.js";
import { rowParts } from "./data-rows.js";
import { addTo, writeIf } from "./data-writes.js";
import { facts, field, note, select } from "./elements.js";
import { run } from "./requests.js";
import { counted, period, TIME_UNITS } from "./units.js";

/** @typedef {import("./resp.js").Reply} Reply */

const POINTS = 300n;
/** About as many samples are aggregated unless the user chooses a range. */
const RECENT_SAMPLES = 100_000n;

/** @param {bigint | number} milliseconds */
const span = (milliseconds) => (milliseconds < 2000 ? `${milliseconds} ms` : period(Number(milliseconds)));

/**
 * @param {Uint8Array} key
 * @param {Reply} info
 * @param {string} range "recent", "all" or milliseconds
 */
async function plot(key, info, range) {
  const [total, first, last] = ["totalSamples", "firstTimestamp", "lastTimestamp"].map((it) => BigInt(info.get(it)?.text ?? 0));
  if (total === 0n) return note("There is nothing to plot yet.");
  const length = { recent: ((last - first) * RECENT_SAMPLES) / total, all: last - first }[range] ?? BigInt(range);
  const from = last - length > first ? last - length : first;
  const [bucket, isRaw] = [(last - from) / POINTS + 1n, total <= POINTS];
  const aggregation = isRaw ? [] : ["ALIGN", "start", "AGGREGATION", "avg,min,max", bucket];
  const { items } = await run("TS.RANGE", key, from, last, "COUNT", POINTS, ...aggregation);
  const title = (from > first ? `The last ${span(length)}` : "All samples") + (isRaw ? "" : `, in buckets of ${span(bucket)}`);
  const chart = new Chart(title, (value) => String(Number(value.toPrecision(7))), false);
  const column = (/** @type {number} */ index) => items.map((it) => it.items[index].number);
  const lines = (isRaw ? ["value"] : ["avg", "min", "max"]).map((name, index) => ({ name, values: column(index + 1) }));
  chart.show({ times: column(0), lines });
  return chart.element;
}

/** @param {Reply} info */
function settings(info) {
  const labels = info.get("labels")?.pairs.map((pair) => pair.map((it) => shown(it.bytes, 200)).join("="));
  const rules = info.get("rules")?.pairs ?? [];
  const retention = info.get("retentionTime")?.number;
  const rows = {
    Length: counted(info.get("totalSamples")?.number ?? 0, "sample"),
    Retention: retention ? span(retention) : "",
    Labels: labels?.join(", ") ?? "",
    Rules: rules.map(([to, { items }]) => `${items[1].text} of ${span(items[0].number)} to ${shown(to.bytes)}`).join(", "),
    Source: shown(info.get("sourceKey")?.bytes ?? ""),
  };
  return facts(Object.entries(rows).filter((it) => it[1]));
}

/** @type {import("./data-rows.js").Rows} */
const SAMPLES = {
  noun: "sample",
  columns: { Timestamp: "index", Time: "", Value: "number" },
  search: ["Back from timestamp", "+"],
  inputs: () => [plainInput("Timestamp (* for now)", "*"), numberInput("Value", "", true)],
  add: { "Add sample": (key, time, value) => addTo(["TS.ADD", key, time, value, "ON_DUPLICATE", "BLOCK"]) },
  async read(key, { search, at = search, count }) {
    const { items } = await run("TS.REVRANGE", key, "-", at, "COUNT", count + 1);
    const rows = items.map(({ items: [{ text: time }, { text: value }] }) => {
      const unchanged = { read: ["TS.RANGE", key, time, time], expected: value };
      const save = (/** @type {Uint8Array} */ it) => writeIf(unchanged, ["TS.ADD", key, time, it, "ON_DUPLICATE", "LAST"]);
      const change = () => edit(`Edit sample ${time}`, [numberInput("Value", value, true)], save);
      const cells = [time, new Date(Number(time)).toLocaleString(), value];
      return { name: time, cells, changes: { Edit: change }, remove: () => run("TS.DEL", key, time, time) };
    });
    return { rows: rows.slice(0, count), next: rows[count]?.name };
  },
};

/** @type {import("./data-types.js").Type} */
export const SERIES = {
  name: "time series",
  inputs: () => [integerInput("Retention in ms (0 for no limit)", "0")],
  create: (key, retention) => ["TS.CREATE", key, "RETENTION", retention],
  onlyCreates: true,
  view(subject) {
    const range = select([["recent", "automatic"], ["all", "all samples"]]);
    range.append(...TIME_UNITS.map(([name, length]) => new Option(`its last ${name}`, String(length))));
    const overview = part(async () => {
      const info = await run("TS.INFO", subject.key);
      return [settings(info), await plot(subject.key, info, range.value)];
    });
    range.addEventListener("change", overview.load);
    const [controls, samples] = rowParts(subject, SAMPLES);
    controls.element.prepend(field("Plot", range));
    return [overview, controls, samples];
  },
};
