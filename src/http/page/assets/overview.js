// The overview: keeps each part up to date by itself, so that one that is refused or held up leaves the others alone.

import { lastBackup } from "./backups.js";
import { inOrder, nodeCards, otherConsoles, unknownNodeCards } from "./cluster.js";
import { card, element, failure, table, update } from "./elements.js";
import { Graphs } from "./load.js";
import { Partitions } from "./partitions.js";
import { maySee } from "./permissions.js";
import { ask, NoAnswer, poll } from "./requests.js";
import { findingsList, verdict, viewpoint } from "./verdict.js";

/** @typedef {{atMs: number, text: string, isFailover: boolean}} ClusterEvent */

/** @param {string} id */
const place = (id, className = "") => Object.assign(element("div", className), { id });

/** What the node last said. It outlasts the view, which the user may open again only after the node has stopped. */
const lastKnown = {
  nodes: /** @type {import("./cluster.js").Member[]} */ ([]),
  consoles: /** @type {ReturnType<typeof otherConsoles>} */ ([]),
};

/** @param {unknown} error */
function detour(error) {
  const links = lastKnown.consoles.map(({ address, url }) => Object.assign(element("a", "", address), { href: `${url}#overview` }));
  return error instanceof NoAnswer && links.length > 0 ? element("p", "row", "Open the console of another node:", ...links) : "";
}

class Overview {
  /** @type {import("./cluster.js").Cluster | null} */
  #cluster = null;
  /** @type {import("./cluster.js").FiguresById} */
  #figures = {};
  /** @type {import("./verdict.js").Finding[]} */
  #findings = [];
  #verdict = Object.assign(place("verdict"), { role: "status" });
  #viewpoint = place("viewpoint", "quiet");
  #advice = place("findings");
  #backup = Object.assign(element("p", "quiet"), { id: "backup" });
  #nodes = Object.assign(element("ul", "grid"), { id: "nodes", ariaLabel: "Nodes" });
  #figuresFailure = place("figures-failure");
  #events = place("events", "scrolls");
  #partitions = new Partitions();
  /** @type {Map<Element, unknown>} The error of each part that has one. Only the first of equal errors is shown. */
  #errors = new Map([[this.#verdict, undefined]]);

  /** @param {AbortSignal} signal */
  constructor(signal) {
    this.signal = signal;
    this.graphs = maySee("figures") ? new Graphs(signal, (place, error) => this.#report(place, error)) : undefined;
    const health = element("section", "card health", this.#verdict, this.#viewpoint, this.#advice, this.#backup);
    this.elements = [
      Object.assign(health, { ariaLabel: "Health" }),
      this.#nodes,
      this.#figuresFailure,
      this.graphs?.element ?? "",
      this.#partitions.rebalancing,
      maySee("topology") ? element("div", "grid", this.#partitions.element, card("Recent events", this.#events)) : "",
    ];
    this.#follow("topology", "cluster", 2000, this.#verdict, (cluster) => (this.#cluster = cluster && inOrder(cluster)));
    this.#follow("figures", "nodes", 2000, this.#figuresFailure, (figures) => {
      this.#figures = figures ?? {};
      update(this.#backup, ...lastBackup(this.#figures));
      if (figures) update(this.#figuresFailure);
    });
    // Each request makes all nodes report.
    this.#follow("findings", "findings", 10_000, this.#advice, (findings) => {
      this.#findings = findings ?? [];
      if (findings) update(this.#advice, ...findingsList(findings));
    });
    this.#follow("topology", "events", 2000, this.#events, (events) => events && this.#showEvents(events));
  }

  /**
   * @param {import("./permissions.js").PartName} part
   * @param {string} route
   * @param {number} intervalMs
   * @param {Element} failures where they are shown
   * @param {(answer: any) => unknown} take gets `null` if there is no answer
   */
  #follow(part, route, intervalMs, failures, take) {
    if (!maySee(part)) return;
    const show = (/** @type {unknown} */ answer) => {
      take(answer);
      this.#showCluster();
    };
    const refresh = async () => {
      const answer = await ask(route);
      this.#report(failures);
      show(answer);
    };
    poll(this.signal, intervalMs, refresh, (error) => {
      this.#report(failures, error);
      show(null);
    });
  }

  /**
   * @param {Element} place of a part
   * @param {unknown} [error] none if the part has its answer
   */
  #report(place, error) {
    this.#errors.set(place, error);
    const seen = new Set();
    for (const [target, it] of this.#errors) {
      if (!it) continue;
      update(target, ...(seen.has(String(it)) ? [] : [failure(it), detour(it)]));
      seen.add(String(it));
    }
  }

  #showCluster() {
    const cluster = this.#cluster;
    const parts = [this.#nodes, this.#partitions.element, this.#partitions.rebalancing];
    for (const part of parts) part.classList.toggle("stale", !cluster);
    if (!cluster) return update(this.#nodes, ...(this.#errors.get(this.#verdict) ? unknownNodeCards(lastKnown.nodes) : []));
    lastKnown.nodes = cluster.nodes;
    if (Object.keys(this.#figures).length > 0) lastKnown.consoles = otherConsoles(cluster, this.#figures);
    update(this.#verdict, ...verdict(cluster, this.#figures, this.#findings));
    update(this.#viewpoint, viewpoint(cluster));
    update(this.#nodes, ...nodeCards(cluster, this.#figures));
    this.#partitions.show(cluster);
    this.graphs?.offer(cluster.nodes);
  }

  /** @param {ClusterEvent[]} events */
  #showEvents(events) {
    const rows = events.map((it) => [new Date(it.atMs).toLocaleString(), element("span", it.isFailover ? "warn" : "", it.text)]);
    update(this.#events, ...table(["Time", "Event"], rows, ["quiet"]).children);
    this.graphs?.mark(events.filter((event) => event.isFailover));
  }
}

/** @type {import("./elements.js").View} */
export const openOverview = (root, signal) => root.append(...new Overview(signal).elements);
