// Says whether the cluster is well, and how many failures its data would survive.

import { regionOf } from "./cluster.js";
import { element } from "./elements.js";
import { counted } from "./units.js";

/**
 * @typedef {import("./cluster.js").Cluster} Cluster
 * @typedef {import("./cluster.js").FiguresById} FiguresById
 * @typedef {{severity: "failure" | "warning" | "note", problem: string, advice: string}} Finding
 */

const TONES = { note: "", warning: "warn", failure: "bad" };
const LIST = new Intl.ListFormat("en-GB");

/** @param {import("./cluster.js").Region | undefined} region */
function survivalAlone(region) {
  if (region?.role === "standby") return "This standby has no replicas: after the loss of its disk, it needs a new copy.";
  if (region?.role === "primary" && region.lagMs !== null) {
    return "The data survives the loss of this server if you promote its standby, except for the writes within its lag.";
  }
  return "This server has no replicas: its data is unavailable while it is down, and lost with its disk.";
}

/**
 * @param {Cluster} cluster
 * @param {FiguresById} figures
 */
export function survival({ nodes, partitions, toleratedFailures, fewestCopies }, figures) {
  if (nodes.length === 1) return survivalAlone(regionOf(figures));
  const up = nodes.filter((node) => node.liveness === "up");
  const count = `${up.length} of ${nodes.length} nodes ${up.length === 1 ? "is" : "are"} up`;
  if (partitions.some((it) => it.state === "unavailable")) return `${count}, and some data is unavailable now.`;
  if (fewestCopies < 2) return "One node's failure can lose acknowledged writes: a database's policy accepts a single copy.";
  // The server counts on nodes that are only suspected, and on those that still lack data.
  const suspects = nodes.filter((node) => node.liveness === "suspect").length;
  const copying = up.filter((node) => figures[node.id]?.awaitsData).length;
  const spare = Math.min(toleratedFailures - suspects - copying, fewestCopies - 1);
  if (spare < 1) {
    const lack = copying > 0 ? `, ${copying} still copying data` : "";
    return `${count}${lack}: the next failure can make data unavailable until a node returns.`;
  }
  const proviso = up.every((node) => figures[node.id]) ? "" : ", unless one is still copying data";
  return `The data survives the failure of any ${counted(spare, up.length < nodes.length ? "further node" : "node")}${proviso}.`;
}

/**
 * @param {Cluster} cluster
 * @param {FiguresById} figures
 * @param {Finding[]} findings the worst first
 */
export function verdict(cluster, figures, findings) {
  const { nodes, partitions, obstacles, hasQuorum, following } = cluster;
  const warnings = nodes.filter((node) => node.liveness !== "up").map((node) => `Node ${node.address} is ${node.liveness}.`);
  const short = partitions.filter((partition) => partition.state === "under-replicated").length;
  if (short > 0) warnings.push(`Under-replicated: ${counted(short, "partition")}.`);
  if (!hasQuorum) warnings.push("The topology can't change until a majority of the nodes agrees on its leader.");
  if (following && !following.isUp) warnings.push(following.text);
  if (regionOf(figures)?.isUp === false) warnings.push("The link to the other region is down.");
  const worst = findings.at(0)?.severity ?? "note";
  let title = element("strong", "good", "Healthy");
  if (warnings.length > 0 || worst !== "note") title = element("strong", "warn", "Degraded, but all data is available");
  const isFailing = worst === "failure" || partitions.some((it) => it.state === "unavailable");
  if (isFailing) title = element("strong", "bad", "Some requests fail");
  if (obstacles.length > 0) title = element("strong", "bad", "This node can't serve all requests");
  // The findings say the same as the warnings, with advice.
  const sentences = [...obstacles, ...(worst === "note" ? warnings : []), ...(following?.isUp ? [following.text] : [])];
  return [element("p", "", title, " ", survival(cluster, figures)), ...sentences.map((it) => element("p", "", it))];
}

/**
 * Makes one finding of those that differ only in their node.
 * @param {Finding[]} findings
 */
function merged(findings) {
  /** @type {Map<string, {finding: Finding, nodes: string[], rest: string}>} */
  const groups = new Map();
  for (const finding of findings) {
    const [, node = "", rest = finding.problem] = finding.problem.match(/^Node (\w+ \(\S+\)) (.*)/s) ?? [];
    const id = JSON.stringify([finding.severity, rest, finding.advice]);
    if (!groups.get(id)?.nodes.push(node)) groups.set(id, { finding, nodes: [node], rest });
  }
  return [...groups.values()].map(({ finding, nodes, rest }) =>
    nodes.length > 1 && nodes[0] ? { ...finding, problem: `Each of the nodes ${LIST.format(nodes)} ${rest}` } : finding,
  );
}

/** @param {Finding[]} findings */
export const findingsList = (findings) =>
  merged(findings).map(({ severity, problem, advice }) =>
    element("p", "", element("b", `badge ${TONES[severity]}`, severity), ` ${problem} `, element("span", "quiet", advice)),
  );

/** @param {Cluster} cluster */
export function viewpoint({ nodes, layout: { configured, effective, state } }) {
  const remarks = [configured, state].filter((word) => word !== effective && word !== "stable");
  const layout = `${effective} layout${remarks.length > 0 ? ` (${remarks.join(", ")})` : ""}`;
  return `${layout} · as ${nodes.find((node) => node.isOwn)?.address ?? "a removed node"} sees it`;
}
