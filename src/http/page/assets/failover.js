// The tour's last step: restarts the leader of a local cluster while a counter is incremented, and tells what happened.

import { isLocal, otherConsoles } from "./cluster.js";
import { button, confirmed, element, failure, fill, inOneDatabase, note } from "./elements.js";
import { Refusal, ask, mayRun, pause, run, runOnNodes, session } from "./requests.js";
import { PREFIX } from "./sample-data.js";
import { counted, duration, timeOfDay } from "./units.js";

/** @typedef {import("./cluster.js").Member} Member */

/** Opens this step in the console of another node. */
export const CONTINUATION = "#overview?tour=failover";

/** Each trial has a key of its own. The hash tag tells its leader in advance. */
const COUNTER = `${PREFIX}{counter}:`;
/** The slot of that hash tag. */
const SLOT = 6680;
const NEEDS = ["coterie.topology", "info", "coterie.node|restart", "set", "incr", "get"];
const SLOTS = 16_384;
const [WRITE_EVERY_MS, LOOK_EVERY_MS, PATIENCE_MS] = [20, 250, 60_000];
/** How long it writes before the restart and after the failover, which gives the graphs two points on each side. */
const MARGIN_MS = 6000;
const MARKED_WITHIN_MS = 15_000;

/** @returns {Promise<import("./cluster.js").FiguresById>} */
const askFigures = () => ask("nodes");

async function leadOfCounter() {
  /** @type {import("./cluster.js").Cluster} */
  const cluster = await ask("cluster");
  const { leader, term } = cluster.partitions[Math.floor((SLOT * cluster.partitions.length) / SLOTS)];
  return { cluster, term, leader: leader === null ? undefined : cluster.nodes[leader] };
}

/**
 * Repeats a read until it has a result. Errors are expected while a node restarts.
 * @template Result
 * @param {AbortSignal} signal
 * @param {string} awaited
 * @param {() => Promise<Result | false | undefined>} read
 */
async function until(signal, awaited, read) {
  for (const deadline = performance.now() + PATIENCE_MS; performance.now() < deadline; await pause(LOOK_EVERY_MS)) {
    const result = await read().catch(() => undefined);
    signal.throwIfAborted();
    if (result) return result;
  }
  throw new Error(`The trial has ended, after waiting a minute for ${awaited}.`);
}

class Counter {
  key = COUNTER + crypto.getRandomValues(new Uint32Array(1))[0];
  acknowledged = 0;
  unknown = 0;
  longestPauseMs = 0;
  isRunning = true;

  /**
   * @param {AbortSignal} signal
   * @param {() => void} showProgress
   */
  async increment(signal, showProgress) {
    let [lastMs, isReachable] = [performance.now(), true];
    while (this.isRunning && !signal.aborted) {
      try {
        // After an error, only reads are sent until one succeeds, so that few outcomes are unknown.
        await run(isReachable ? "INCR" : "GET", this.key);
        if (isReachable) {
          this.acknowledged++;
          this.longestPauseMs = Math.max(this.longestPauseMs, performance.now() - lastMs);
          lastMs = performance.now();
        }
        isReachable = true;
      } catch {
        if (isReachable) this.unknown++;
        isReachable = false;
      }
      showProgress();
      await pause(isReachable ? WRITE_EVERY_MS : LOOK_EVERY_MS);
    }
  }

  /** @param {AbortSignal} signal */
  async advance(signal) {
    await pause(MARGIN_MS);
    const before = this.acknowledged;
    await until(signal, "INCR to succeed", async () => this.acknowledged > before);
  }
}

/**
 * @param {{acknowledged: number, unknown: number}} increments
 * @param {number} value of the counter
 */
export function balance({ acknowledged, unknown }, value) {
  const doubt = unknown > 0 ? `, ${unknown} had an unknown outcome` : "";
  const figures = `${counted(acknowledged, "increment")} were acknowledged${doubt}, and the counter is ${value.toLocaleString()}`;
  if (value < acknowledged) return element("p", "bad", `${figures}: ${acknowledged - value} missing.`);
  if (value > acknowledged + unknown) return element("p", "bad", `${figures}: ${value - acknowledged - unknown} too many.`);
  return element("p", "good", `${figures}: none is missing.`);
}

/**
 * Restarts the leader of the counter, and returns a sentence about its successor.
 * @param {Member} leader
 * @param {AbortSignal} signal
 */
async function restart(leader, signal) {
  const before = await until(signal, "all nodes to be up and have their data", async () => {
    const [lead, figures] = await Promise.all([leadOfCounter(), askFigures()]);
    return lead.leader && lead.cluster.nodes.every((it) => it.liveness === "up" && figures[it.id]?.awaitsData === false) && lead;
  });
  if (before.leader?.id !== leader.id) throw new Error("Nothing was restarted, since the leader has changed meanwhile.");
  // A node may stop before its reply has left.
  const [answer] = await runOnNodes(["COTERIE.NODE", "RESTART"], leader.id).catch((error) => {
    if (error instanceof Refusal) throw error;
    return [];
  });
  if (answer?.failure && answer.failure !== "it does not answer") throw new Error(`Node ${leader.address}: ${answer.failure}`);
  const next = await until(signal, "a new leader", () => leadOfCounter().then((it) => it.term > before.term && it.leader));
  if (next.id === leader.id) return `${leader.address} was elected again.`;
  return `${next.address} took over from ${leader.address}.`;
}

/**
 * Waits until the graphs mark a failover. They don't if the same node leads at each of their samples.
 * @param {number} sinceMs by the node's clock
 * @param {AbortSignal} signal
 */
async function markSince(sinceMs, signal) {
  for (const deadline = performance.now() + MARKED_WITHIN_MS; performance.now() < deadline; await pause(LOOK_EVERY_MS)) {
    signal.throwIfAborted();
    /** @type {import("./overview.js").ClusterEvent[]} */
    const events = await ask("events").catch(() => []);
    const mark = events.findLast((it) => it.isFailover && it.atMs >= sinceMs);
    if (mark) return mark;
  }
  return undefined;
}

/**
 * @param {Member} leader
 * @param {AbortSignal} signal
 * @param {Element} progress
 */
async function trial(leader, signal, progress) {
  const [counter, { nowMs }] = [new Counter(), await ask("graphs", { span: "minutes" })];
  // The expiry removes the counter of a trial that does not get to delete it.
  if ((await run("SET", counter.key, 0, "NX", "EX", 3600)).isNull) throw new Error(`${counter.key} exists already.`);
  const writing = counter.increment(signal, () => fill(progress, `INCR ${counter.key}: ${counter.acknowledged} acknowledged`));
  let succession, mark;
  try {
    await counter.advance(signal);
    succession = await restart(leader, signal);
    mark = await markSince(nowMs, signal);
    await counter.advance(signal);
  } finally {
    counter.isRunning = false;
    await writing;
    fill(progress);
  }
  const value = await until(signal, "the counter", () => run("GET", counter.key));
  await run("DEL", counter.key).catch(() => undefined);
  const cause = leader.isOwn ? ", since this console's own node restarted" : "";
  const wait = `The longest time between two writes was ${duration(1e6 * counter.longestPauseMs)}${cause}.`;
  const graphs = mark ? `The graphs show these writes, and the failover as a dashed line at ${timeOfDay(mark.atMs)}.` : "";
  return [element("p", "", `${succession} ${wait}`), balance(counter, value.number), element("p", "", graphs)];
}

/**
 * Returns the other ways to watch the present leader fail.
 * @param {AbortSignal} signal
 */
async function alternatives(signal) {
  const { cluster, leader, figures } = await until(signal, "a leader", async () => {
    const [{ cluster, leader }, figures] = await Promise.all([leadOfCounter(), askFigures()]);
    return leader && figures[leader.id] && { cluster, leader, figures };
  });
  const command = element("code", "data", `kill -9 ${figures[leader.id]?.processId}`);
  const victim = leader.isOwn ? `${leader.address}, which serves this console` : leader.address;
  const crash = note(`A restart is orderly. For a real crash of ${victim}, run `, command, " on its machine.");
  const [other] = otherConsoles(cluster, figures);
  if (!leader.isOwn || !other) return { crash };
  const href = other.url + CONTINUATION;
  return { crash, elsewhere: Object.assign(element("a", "onward", "Watch from another node"), { href }) };
}

/** On a wide screen, the tour stays in view above them. */
const revealGraphs = () => document.querySelector("#graphs .chart")?.scrollIntoView({ block: "nearest" });

/** @param {AbortSignal} signal */
export async function failoverTrial(signal) {
  const lacking = NEEDS.filter((it) => !mayRun(it)).map((it) => `+${it}`);
  if (lacking.length > 0) return [note(`To try that, log in as a user with ${lacking.join(" ")}.`)];
  const { nodes } = await ask("cluster");
  if (nodes.length < 3 || !nodes.every(isLocal)) return [note("To try that, start three local nodes: coterie-ctl local")];
  if (!session.mayWrite) return [note("To try that here, set 'console-writes yes' on this node.")];
  const [progress, outcome] = [element("p", "data"), Object.assign(element("div", ""), { id: "outcome", role: "status" })];
  const { crash, elsewhere } = await alternatives(signal);
  const [detour, hint] = [element("div", "row"), element("div", "", crash)];
  if (elsewhere) fill(detour, elsewhere, note("The leader serves this console, which would pause while it restarts."));
  async function start() {
    const leader = await until(signal, "a leader", async () => (await leadOfCounter()).leader);
    if (!(await confirmed("Restart the leader, and close its clients' connections?", "Restart", leader.address))) return;
    for (const outdated of [outcome, detour, hint]) fill(outdated);
    revealGraphs();
    // In another database, increments would seem to be missing.
    fill(outcome, ...(await inOneDatabase(() => trial(leader, signal, progress)).catch((error) => [failure(error)])));
    fill(hint, (await alternatives(signal)).crash);
    revealGraphs();
  }
  const starter = button("Restart the leader while writing", start, elsewhere ? "" : "primary");
  return [detour, element("div", "row", starter, progress), outcome, hint];
}
