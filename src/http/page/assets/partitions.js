// Shows the partitions, and their moves while there are any.

import { square } from "./cluster.js";
import { card, element, note, table, update } from "./elements.js";
import { counted } from "./units.js";

/** @typedef {import("./cluster.js").Cluster} Cluster */

const STEPS = ["planned", "copying", "handing over"];
const ROWS_MAX = 256;

/** @param {number[]} indices of nodes */
const numbers = (indices) => indices.map((index) => index + 1).join(", ");

/** @param {number} count of all rows */
const leftOut = (count) => (count > ROWS_MAX ? note(`${count - ROWS_MAX} more are not listed.`) : "");

/**
 * @param {number} value
 * @param {number} max
 * @param {string} text
 */
const progress = (value, max, text) => element("label", "", Object.assign(element("progress", ""), { max, value }), ` ${text}`);

/** @param {Cluster} cluster */
function map({ partitions, layout, nodes }) {
  if (nodes.length === 1) return [note("This server holds all of them.")];
  if (layout.effective === "single") return [note("In the single layout, they share one leader and fail over together.")];
  const squares = partitions.map(({ leader, state, replicas }, number) => {
    const made = square(leader);
    made.classList.add(state);
    made.title = `Partition ${number}: ${state}, on nodes ${numbers(replicas)}`;
    return made;
  });
  return [
    Object.assign(element("div", "", ...squares), { id: "map", ariaHidden: "true" }),
    note("A square is a partition, with the number of its leader. Underlined: a replica is missing. Red: not available."),
  ];
}

/** @param {Cluster} cluster */
function movesOf({ moves, partitions }) {
  const settled = partitions.length - moves.length;
  const rows = moves
    .toSorted((a, b) => b.step - a.step)
    .slice(0, ROWS_MAX)
    .map(({ partition, from, to, step, waitsFor }) => {
      return [`${partition}`, `${numbers(from)} → ${numbers(to)}`, progress(step, STEPS.length, STEPS[step]), waitsFor ?? ""];
    });
  return [
    progress(settled, partitions.length, `${settled} of ${partitions.length} partitions are in place.`),
    ...table(["Partition", "Nodes", "Step", "Reason for waiting"], rows).children,
    leftOut(moves.length),
  ];
}

export class Partitions {
  #summary = element("div", "stack");
  // The boxes that scroll outlast their tables, and so keep their position and the focus.
  #table = element("div", "scrolls");
  #moves = element("div", "scrolls");
  #details = element("details", "", element("summary", "", "As a table, those with problems first"), this.#table);
  element = Object.assign(card("Partitions", this.#summary, this.#details), { id: "partitions", hidden: true });
  rebalancing = Object.assign(card("Rebalancing", this.#moves), { id: "moves", hidden: true });

  /** @param {Cluster} cluster */
  show(cluster) {
    const all = cluster.partitions.map((partition, number) => ({ ...partition, number }));
    const groups = ["unavailable", "under-replicated", "whole"].map((state) => all.filter((it) => it.state === state));
    const [[unavailable, short], leaderless] = [groups, all.filter((it) => it.leader === null)];
    const troubles = `${short.length} under-replicated, ${unavailable.length} unavailable, ${leaderless.length} without a leader`;
    update(this.#summary, element("p", "", `${counted(all.length, "partition")}: ${troubles}.`), ...map(cluster));
    const rows = groups
      .flat()
      .slice(0, ROWS_MAX)
      .map((it) => [it.number, it.leader === null ? "none" : it.leader + 1, it.term, numbers(it.replicas), it.state].map(String));
    update(this.#table, ...table(["Partition", "Leader", "Term", "Replicas", "State"], rows).children, leftOut(all.length));
    update(this.#moves, ...movesOf(cluster));
    this.element.hidden = false;
    this.rebalancing.hidden = cluster.moves.length === 0;
  }
}
