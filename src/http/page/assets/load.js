// Draws the graphs of the cluster or of one node, over a span that the user chooses.

import { Chart } from "./chart.js";
import { element, note, select, update } from "./elements.js";
import { ask, poll } from "./requests.js";
import { duration, rounded, size } from "./units.js";

/**
 * @typedef {{nowMs: number, spanMs: number, stepMs: number,
 *   columns: {atMs: number[]} & Record<string, (number | null)[]>}} History
 * @typedef {object} Graph
 * @property {string} title
 * @property {(value: number) => string} format
 * @property {Record<string, string>} lines their names, by column
 * @property {boolean} [isOfWorstNode] whether the cluster's value is that of a single node
 * @property {boolean} [isOptional] whether it is left out while it has no values
 */

/** @type {Graph[]} */
const GRAPHS = [
  { title: "Commands", format: (it) => `${rounded(it)}/s`, lines: { commandsPerSecond: "" } },
  { title: "Latency of requests", format: duration, lines: { requestP99Ns: "p99", requestMedianNs: "median" } },
  {
    title: "Mean latency by phase",
    format: duration,
    lines: { executionNs: "execution", forwardingNs: "forwarding", quorumNs: "quorum", diskNs: "disk" },
  },
  { title: "Errors", format: (it) => `${rounded(it)}/s`, lines: { errorsPerSecond: "" }, isOfWorstNode: true },
  { title: "Memory", format: size, lines: { memoryBytes: "" }, isOfWorstNode: true },
  { title: "Disk (file system)", format: size, lines: { diskBytes: "" }, isOfWorstNode: true },
  { title: "Replication lag", format: size, lines: { lagBytes: "" }, isOfWorstNode: true, isOptional: true },
  { title: "Standby lag", format: (it) => duration(1e6 * it), lines: { standbyLagMs: "" }, isOptional: true },
];

/** @type {Record<string, {label: string, intervalMs: number}>} */
const SPANS = {
  minutes: { label: "Last 10 minutes", intervalMs: 2500 },
  hour: { label: "Last hour", intervalMs: 15_000 },
  day: { label: "Last day", intervalMs: 360_000 },
};

/** A sample waits for slow nodes, so a shorter distance between two is no gap. */
const SAMPLED_WITHIN_MS = 6000;

export class Graphs {
  /** @type {History | undefined} */
  #history;
  /** @type {{atMs: number, text: string}[]} */
  #marks = [];
  #polling = new AbortController();
  #charts = GRAPHS.map(({ title, format }) => new Chart(title, format));
  #grid = Object.assign(element("div", "charts", ...this.#charts.map((it) => it.element)), { hidden: true });
  #node = Object.assign(select([["", "Cluster"]]), { ariaLabel: "Graphs of" });
  #span = Object.assign(select(Object.entries(SPANS).map(([name, it]) => [name, it.label])), { ariaLabel: "Time span" });
  #remark = element("div", "");

  /**
   * @param {AbortSignal} signal
   * @param {(place: Element, error?: unknown) => void} report gets the outcome of each request
   */
  constructor(signal, report) {
    this.report = report;
    const head = element("div", "row heading", element("h2", "", "Load"), this.#remark, this.#node, this.#span);
    this.element = Object.assign(element("section", "card", head, this.#grid), { id: "graphs", ariaLabel: "Load" });
    head.addEventListener("change", () => this.#follow());
    signal.addEventListener("abort", () => this.#polling.abort());
    this.#follow();
  }

  /** @param {import("./cluster.js").Member[]} nodes */
  offer(nodes) {
    const chosen = this.#node.value;
    update(this.#node, new Option("Cluster", ""), ...nodes.map((node) => new Option(node.address, node.id)));
    this.#node.hidden = nodes.length === 1;
    const kept = nodes.some((node) => node.id === chosen) ? chosen : "";
    if (this.#node.value !== kept) this.#node.value = kept;
    if (kept !== chosen) this.#follow();
  }

  /** @param {{atMs: number, text: string}[]} failovers */
  mark(failovers) {
    this.#marks = failovers;
    this.#draw();
  }

  #follow() {
    this.#polling.abort();
    this.#polling = new AbortController();
    const [{ signal }, span, node] = [this.#polling, this.#span.value, this.#node.value];
    const refresh = async () => {
      const history = await ask("graphs", node ? { span, node } : { span });
      if (signal.aborted) return;
      this.report(this.#remark);
      this.#history = history;
      this.#draw();
    };
    this.#outdate();
    poll(signal, SPANS[span].intervalMs, refresh, (error) => {
      if (signal.aborted) return;
      this.#outdate();
      this.report(this.#remark, error);
    });
  }

  #outdate() {
    this.#history = undefined;
    this.#grid.classList.add("stale");
  }

  #draw() {
    if (!this.#history) return;
    const { nowMs, spanMs, stepMs, columns } = this.#history;
    // A node that has just started would otherwise show a speck at the edge.
    const fromMs = Math.max(nowMs - spanMs, Math.min(columns.atMs[0] ?? nowMs, nowMs - spanMs / 10));
    const isOfSeveral = !this.#node.value && !this.#node.hidden;
    for (const [index, graph] of GRAPHS.entries()) {
      const lines = Object.entries(graph.lines).map(([column, name]) => ({
        name: graph.isOfWorstNode && isOfSeveral ? "worst node" : name,
        values: columns[column],
      }));
      const chart = this.#charts[index];
      chart.element.hidden = Boolean(graph.isOptional) && lines[0].values.every((it) => it === null);
      chart.show({ times: columns.atMs, lines, range: [fromMs, nowMs], gapMs: stepMs + SAMPLED_WITHIN_MS, marks: this.#marks });
    }
    update(this.#remark, this.#marks.some((it) => it.atMs >= fromMs) ? note("Dashed lines mark a new leader or primary.") : "");
    this.#grid.hidden = false;
    this.#grid.classList.remove("stale");
  }
}
