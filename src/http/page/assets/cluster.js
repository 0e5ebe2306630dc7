// Shows the verdict on the cluster, its nodes, its partitions, their moves, and recent events.

import { byId, counted, duration, element, fill, size, table } from "./elements.js";

/**
 * Nodes are referred to by their index in `nodes`.
 * @typedef {{id: string, address: string, zone: string, isOwn: boolean, liveness: "up" | "suspect" | "down",
 *   state: string, lagBytes: number | null}} Member
 * @typedef {{leader: number | null, term: number, replicas: number[], state: string}} Partition
 * @typedef {{partition: number, from: number[], to: number[], step: number, waitsFor: string | null}} Move
 * @typedef {{configured: string, effective: string, state: string}} Layout
 * @typedef {{epoch: number, hasQuorum: boolean, obstacles: string[], nodes: Member[], partitions: Partition[],
 *   moves: Move[], layout: Layout, following: {isUp: boolean, text: string} | null}} Cluster
 * @typedef {{version: string, memoryBytes: number, memoryLimitBytes: number, diskFreeBytes: number,
 *   diskTotalBytes: number, keys: number | null, clients: number, diskTier: DiskTier | null,
 *   changeLogBytes: number, changeLogLimitBytes: number, region: Region | null}} Figures
 * @typedef {{role: string, isUp: boolean, lagMs: number | null}} Region
 * @typedef {{keys: number, diskBytes: number, compressionRatio: number, hitRate: number,
 *   readP99Microseconds: number}} DiskTier
 * @typedef {{severity: "failure" | "warning" | "note", problem: string, advice: string}} Finding
 */

const HUES = [215, 145, 280, 180, 320, 95, 245];
const TONES = { up: "good", suspect: "warn", down: "bad", note: "", warning: "warn", failure: "bad" };
const STEPS = ["planned", "copying", "handing over"];
const ROWS_MAX = 256;

/**
 * The latest answers. Each needs other permissions, and the verdict and the cards show those that there are.
 * @type {{cluster?: Cluster, figures: Record<string, Figures | undefined>, findings: Finding[]}}
 */
const latest = { figures: {}, findings: [] };

/** @param {Record<string, Figures>} figures by node id */
export function showFigures(figures) {
  latest.figures = figures;
  fill("figures-failure");
  refresh();
}

/** @param {Finding[]} findings */
export function showFindings(findings) {
  latest.findings = findings;
  const paragraphs = findings.map(({ severity, problem, advice }) =>
    element("p", "", element("b", TONES[severity], severity), ` ${problem}`, element("span", "quiet", advice)),
  );
  fill("findings", ...paragraphs);
  refresh();
}

/** Shows the cluster again, unless its last request has failed. */
function refresh() {
  if (latest.cluster && !byId("nodes").classList.contains("stale")) showCluster(latest.cluster);
}

/** @param {{atMs: number, text: string}[]} events */
export function showEvents(events) {
  const rows = events.map(({ atMs, text }) => [new Date(atMs).toLocaleString(), text]);
  fill("events", table(["Time", "Event"], rows));
}

/** @param {Cluster} cluster */
export function showCluster(cluster) {
  latest.cluster = cluster;
  const own = cluster.nodes.find((node) => node.isOwn);
  fill("viewpoint", `as ${own?.address ?? "a removed node"} sees it, epoch ${cluster.epoch}, ${layoutName(cluster.layout)}`);
  showVerdict(cluster);
  fill("nodes", ...cluster.nodes.map((node, index) => card(cluster, node, index)));
  showPartitions(cluster.partitions);
  showMoves(cluster);
}

/** @param {Layout} layout */
function layoutName({ configured, effective, state }) {
  const remarks = [configured, state].filter((word) => word !== effective && word !== "stable");
  return `${effective} layout${remarks.length > 0 ? ` (${remarks.join(", ")})` : ""}`;
}

/** @param {Cluster} cluster */
function showVerdict({ nodes, partitions, obstacles, hasQuorum, following }) {
  const ailing = nodes.filter((node) => node.liveness !== "up");
  const warnings = ailing.map((node) => `Node ${node.address} is ${node.liveness}.`);
  const short = partitions.filter((partition) => partition.state === "under-replicated").length;
  if (short > 0) warnings.push(`Under-replicated: ${counted(short, "partition")}.`);
  if (!hasQuorum) warnings.push("The topology can't change: too few nodes answer.");
  if (following && !following.isUp) warnings.push(following.text);
  const notes = following?.isUp ? [following.text] : [];
  let title = element("strong", "good", "Healthy");
  const worst = latest.findings.at(0)?.severity ?? "note";
  if (warnings.length > 0 || worst !== "note") title = element("strong", "warn", "Degraded, but all data is available");
  if (worst === "failure") title = element("strong", "bad", "Some requests fail");
  if (obstacles.length > 0) title = element("strong", "bad", "This node can't serve all requests");
  // The findings below say the same as the warnings, with advice.
  const sentences = [...obstacles, ...(worst === "note" ? warnings : []), ...notes];
  fill("verdict", title, ...sentences.map((sentence) => element("p", "", sentence)));
}

/** @param {number | null} index of a node */
function square(index) {
  if (index === null) return element("span", "square leaderless", "–");
  const made = element("span", "square", String(index + 1));
  made.style.setProperty("--hue", String(HUES[index % HUES.length]));
  return made;
}

/** @param {number[]} indices of nodes */
const numbers = (indices) => indices.map((index) => index + 1).join(", ");

/**
 * @param {Cluster} cluster
 * @param {Member} node
 * @param {number} index
 */
function card({ partitions }, node, index) {
  const led = partitions.filter((partition) => partition.leader === index).length;
  const held = partitions.filter((partition) => partition.replicas.includes(index)).length;
  const state = node.state === "normal" ? node.liveness : `${node.liveness}, ${node.state}`;
  const lag = node.lagBytes === null ? "" : `, ${size(node.lagBytes)} behind`;
  const facts = [node.zone ? `zone ${node.zone}` : "no zone", node.id.slice(0, 8)];
  if (node.isOwn) facts.push("this node");
  return element(
    "li",
    "",
    element("h3", "", square(index), node.address, element("span", TONES[node.liveness], state)),
    element("p", "quiet", facts.join(" · ")),
    element("p", "", `leads ${led}, holds ${held}${lag}`),
    listOf(latest.figures[node.id]),
  );
}

/** @param {DiskTier} tier */
const rowsOf = (tier) => ({
  "On disk": `${tier.keys.toLocaleString()} values, ${size(tier.diskBytes)}`,
  Compression: `${tier.compressionRatio.toFixed(1)} to 1`,
  "Hit rate": `${(100 * tier.hitRate).toFixed(1)}%`,
  "Read p99": duration(1000 * tier.readP99Microseconds),
});

/** @param {Region} region */
const regionRows = ({ role, isUp, lagMs }) => ({
  Region: `${role}, link ${isUp ? "up" : "down"}`,
  "Standby lag": lagMs === null ? "no complete copy known" : duration(1e6 * lagMs),
});

/** @param {Figures | undefined} figures */
function listOf(figures) {
  if (!figures) return element("p", "quiet", "It has reported no metrics.");
  const { diskFreeBytes, diskTotalBytes, changeLogBytes, changeLogLimitBytes } = figures;
  const rows = Object.entries({
    Memory: `${size(figures.memoryBytes)} of ${size(figures.memoryLimitBytes)}`,
    Disk: diskTotalBytes > 0 ? `${size(diskFreeBytes)} free of ${size(diskTotalBytes)}` : "unknown",
    Keys: figures.keys?.toLocaleString() ?? "not counted",
    ...(figures.diskTier && rowsOf(figures.diskTier)),
    ...(changeLogLimitBytes > 0 && { "Change log": `${size(changeLogBytes)} of ${size(changeLogLimitBytes)}` }),
    ...(figures.region && regionRows(figures.region)),
    Clients: figures.clients.toLocaleString(),
    Version: figures.version,
  });
  return element("dl", "", ...rows.flatMap(([name, value]) => [element("dt", "quiet", name), element("dd", "", value)]));
}

/** @param {Partition[]} partitions */
function showPartitions(partitions) {
  const all = partitions.map((partition, number) => ({ ...partition, number }));
  /** @param {string} state */
  const that = (state) => all.filter((partition) => partition.state === state);
  const [unavailable, short] = [that("unavailable"), that("under-replicated")];
  const leaderless = all.filter((partition) => partition.leader === null);
  fill(
    "partitions-summary",
    `${counted(all.length, "partition")}: ${short.length} under-replicated, ${unavailable.length} unavailable, `,
    `${leaderless.length} without a leader.`,
  );
  const squares = all.map(({ leader, state, number, replicas }) => {
    const made = square(leader);
    made.classList.add(state);
    made.title = `Partition ${number}: ${state}, on nodes ${numbers(replicas)}`;
    return made;
  });
  fill("map", ...squares);
  const rows = [...unavailable, ...short, ...that("whole")]
    .slice(0, ROWS_MAX)
    .map((it) => [`${it.number}`, it.leader === null ? "none" : `${it.leader + 1}`, `${it.term}`, numbers(it.replicas), it.state]);
  fill("partitions", table(["Partition", "Leader", "Term", "Replicas", "State"], rows), ...leftOut(all.length));
}

/** @param {number} count of all rows */
const leftOut = (count) => (count > ROWS_MAX ? [element("p", "quiet", `${count - ROWS_MAX} more are not listed.`)] : []);

/**
 * @param {number} value
 * @param {number} max
 * @param {string} text
 */
function progress(value, max, text) {
  return element("label", "", Object.assign(element("progress", ""), { max, value }), ` ${text}`);
}

/** @param {Cluster} cluster */
function showMoves({ moves, partitions }) {
  if (moves.length === 0) {
    fill("moves", element("p", "quiet", "No partitions are migrating."));
    return;
  }
  const settled = partitions.length - moves.length;
  const rows = moves
    .toSorted((a, b) => b.step - a.step)
    .slice(0, ROWS_MAX)
    .map((move) => [
      `${move.partition}`,
      `${numbers(move.from)} → ${numbers(move.to)}`,
      progress(move.step, STEPS.length, STEPS[move.step]),
      move.waitsFor ?? "",
    ]);
  fill(
    "moves",
    progress(settled, partitions.length, `${settled} of ${partitions.length} partitions are in place.`),
    table(["Partition", "Nodes", "Step", "Reason for waiting"], rows),
    ...leftOut(moves.length),
  );
}
