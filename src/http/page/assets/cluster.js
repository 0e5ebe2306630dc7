// Describes each node of the cluster, and the other region, on a card.

import { element, facts, note } from "./elements.js";
import { duration, percent, size } from "./units.js";

/**
 * Nodes are referred to by their index in `nodes`.
 * @typedef {{id: string, address: string, zone: string, isOwn: boolean, liveness: "up" | "suspect" | "down",
 *   state: string}} Member
 * @typedef {{leader: number | null, term: number, replicas: number[], state: string}} Partition
 * @typedef {{partition: number, from: number[], to: number[], step: number, waitsFor: string | null}} Move
 * @typedef {{configured: string, effective: string, state: string}} Layout
 * @typedef {{epoch: number, hasQuorum: boolean, obstacles: string[], nodes: Member[], partitions: Partition[],
 *   moves: Move[], layout: Layout, following: {isUp: boolean, text: string} | null, toleratedFailures: number,
 *   fewestCopies: number}} Cluster
 * @typedef {{version: string, memoryBytes: number, memoryLimitBytes: number, diskFreeBytes: number,
 *   diskTotalBytes: number, keys: number | null, clients: number, diskTier: DiskTier | null,
 *   changeLogBytes: number, changeLogLimitBytes: number, region: Region | null, lagBytes: number | null,
 *   awaitsData: boolean, processId: number | null, httpPort: number | null, lastBackupMs: number,
 *   lastBackupAgeMs: number}} Figures
 * @typedef {Record<string, Figures | undefined>} FiguresById
 * @typedef {{role: string, peer: string, isUp: boolean, lagMs: number | null}} Region
 * @typedef {{keys: number, diskBytes: number, compressionRatio: number, hitRate: number,
 *   readP99Microseconds: number}} DiskTier
 */

/** These leave red and amber to trouble. */
const HUES = [215, 145, 280, 180, 320, 95, 245];
const TONES = { up: "good", suspect: "warn", down: "bad" };

/**
 * Orders the nodes by address. The server orders them by id, which is random.
 * @param {Cluster} cluster
 * @returns {Cluster}
 */
export function inOrder(cluster) {
  const nodes = cluster.nodes.toSorted((a, b) => a.address.localeCompare(b.address, "en", { numeric: true }));
  const moved = (/** @type {number} */ index) => nodes.indexOf(cluster.nodes[index]);
  const partitions = cluster.partitions.map((it) => {
    return { ...it, leader: it.leader === null ? null : moved(it.leader), replicas: it.replicas.map(moved) };
  });
  const moves = cluster.moves.map((it) => ({ ...it, from: it.from.map(moved), to: it.to.map(moved) }));
  return { ...cluster, nodes, partitions, moves };
}

/** @param {number | null} index of a node */
export function square(index) {
  if (index === null) return element("span", "square leaderless", "–");
  const made = element("span", "square", String(index + 1));
  made.style.setProperty("--hue", String(HUES[index % HUES.length]));
  return made;
}

/**
 * @param {Cluster} cluster
 * @param {FiguresById} figures
 */
export function nodeCards(cluster, figures) {
  const cards = cluster.nodes.map((node, index) => nodeCard(cluster, index, figures[node.id]));
  const region = regionOf(figures);
  return region ? [...cards, regionCard(region)] : cards;
}

/**
 * Combines the nodes' reports of the link to the other region.
 * @param {FiguresById} figures
 * @returns {Region | undefined}
 */
export function regionOf(figures) {
  const all = Object.values(figures).flatMap((it) => it?.region ?? []);
  const [best, lags] = [all.find((it) => it.isUp) ?? all.at(0), all.flatMap((it) => it.lagMs ?? [])];
  return best && { ...best, lagMs: lags.length > 0 ? Math.max(...lags) : null };
}

/**
 * @param {Cluster} cluster
 * @param {number} index
 */
function role({ nodes, partitions, layout }, index) {
  if (nodes.length === 1) return "standalone";
  const led = partitions.filter((partition) => partition.leader === index).length;
  const held = partitions.filter((partition) => partition.replicas.includes(index)).length;
  if (layout.effective !== "single") return `leads ${led}, holds ${held}`;
  if (led > 0) return "leader";
  return held > 0 ? "follower" : "spare";
}

/**
 * @param {Cluster} cluster
 * @param {number} index
 * @param {Figures | undefined} figures
 */
function nodeCard(cluster, index, figures) {
  const [node, name] = [cluster.nodes[index], role(cluster, index)];
  const states = [node.liveness, node.state !== "normal" && node.state, figures?.awaitsData && "copying data"];
  const state = element("span", TONES[node.liveness], states.filter(Boolean).join(", "));
  const zone = node.zone ? `zone ${node.zone}` : "no zone";
  const details = [zone, node.id.slice(0, 8), figures && `version ${figures.version}`, node.isOwn && "this node"];
  return element(
    "li",
    "card",
    element("h2", "", square(index), node.address, element("span", name === "leader" ? "badge leader" : "badge", name), state),
    note(details.filter(Boolean).join(" · ")),
    figures ? facts(Object.entries(rowsOf(figures))) : note("No metrics."),
  );
}

/**
 * Returns the cards while this node does not say how the nodes are.
 * @param {Member[]} nodes as they were last known
 */
export const unknownNodeCards = (nodes) =>
  nodes.map(({ address, isOwn }, index) => {
    const state = isOwn ? element("span", "bad", "no answer") : element("span", "quiet", "unknown");
    return element("li", "card", element("h2", "", square(index), address, state));
  });

/** @param {Member} node */
export const isLocal = (node) => /^(127(\.\d+){3}|\[?::1\]?|localhost):\d+$/.test(node.address);

/**
 * Returns the consoles of the other nodes that are up.
 * @param {Cluster} cluster
 * @param {FiguresById} figures
 */
export function otherConsoles({ nodes }, figures) {
  const portOf = (/** @type {Member} */ node) => figures[node.id]?.httpPort;
  // Behind a tunnel or proxy, the ports of other nodes lead elsewhere.
  if (!nodes.some((it) => it.isOwn && String(portOf(it)) === location.port)) return [];
  return nodes.filter((it) => !it.isOwn && it.liveness === "up" && portOf(it)).map((node) => {
    const host = isLocal(node) ? location.hostname : node.address.replace(/:\d+$/, "");
    const bracketed = /^[^[].*:|^:/.test(host) ? `[${host}]` : host;
    return { address: node.address, url: `${location.protocol}//${bracketed}:${portOf(node)}/` };
  });
}

/** @param {Figures} figures */
function rowsOf(figures) {
  const { diskFreeBytes, diskTotalBytes, changeLogBytes, changeLogLimitBytes, diskTier, lagBytes } = figures;
  return {
    Memory: `${size(figures.memoryBytes)} of ${size(figures.memoryLimitBytes)}`,
    Keys: figures.keys?.toLocaleString() ?? "not counted",
    Disk: diskTotalBytes > 0 ? `${size(diskFreeBytes)} free of ${size(diskTotalBytes)}` : "unknown",
    Clients: figures.clients.toLocaleString(),
    ...(diskTier && {
      "On disk": `${diskTier.keys.toLocaleString()} values, ${size(diskTier.diskBytes)}`,
      "Hit rate": percent(diskTier.hitRate),
      Compression: `${diskTier.compressionRatio.toFixed(1)} to 1`,
      "Read p99": duration(1000 * diskTier.readP99Microseconds),
    }),
    ...(changeLogLimitBytes > 0 && { "Change log": `${size(changeLogBytes)} of ${size(changeLogLimitBytes)}` }),
    ...(lagBytes !== null && { Lag: size(lagBytes) }),
  };
}

/** @param {Region} region */
function regionCard({ role, peer, isUp, lagMs }) {
  const state = isUp ? element("span", "good", "link up") : element("span", "bad", "link down");
  return element(
    "li",
    "card",
    element("h2", "", { primary: "Standby region", standby: "Primary region" }[role] ?? "Other region", state),
    note(`at ${peer} · role of this cluster: ${role}`),
    facts([["Standby lag", lagMs === null ? "no complete copy known" : duration(1e6 * lagMs)]]),
  );
}
