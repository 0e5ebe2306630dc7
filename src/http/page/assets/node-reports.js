// Merges what each node knows only of itself: slow commands, clients and hot keys.

import { fromBinary, shown, toBinary } from "./bytes.js";
import { button, confirmed, element, failure, fill, note, select, table, textInput } from "./elements.js";
import { bar, keyLink, leftOut, missing, ofAllNodes, report, ROWS_MAX } from "./report.js";
import { mayRun, pause, runOnNodes, session } from "./requests.js";
import { counted, duration, period, size } from "./units.js";

/**
 * @typedef {Awaited<ReturnType<typeof runOnNodes>>[number]} Answer
 * @typedef {{node: Answer, fields: Record<string, string>}} Client
 */

const [HOT_KEYS, PROFILE_SECONDS] = [20, 5];
/** A read-only console admits exactly these words. */
const BRIEF_PROFILE = `HOTKEYS START METRICS 2 CPU NET COUNT ${HOT_KEYS} DURATION ${PROFILE_SECONDS}`;

export function slowCommands() {
  const order = Object.assign(select([["latest", "Latest first"], ["slowest", "Slowest first"]]), { ariaLabel: "Order" });
  return ofAllNodes("Slow commands", () => runOnNodes(["SLOWLOG", "GET", "128"]), [order], (answers) => {
    const entries = answers.flatMap(({ address, reply }) =>
      (reply?.items ?? []).map(({ items: [, at, microseconds, words, client, name] }) => ({
        atMs: 1000 * at.number,
        nanoseconds: 1000 * microseconds.number,
        texts: [words.items.map((it) => shown(it.bytes)).join(" "), shown(`${client.text} ${name.text}`.trim(), 100), address],
      })),
    );
    if (entries.length === 0) return [note("None are logged. The setting slowlog-log-slower-than says what counts as slow.")];
    entries.sort((a, b) => (order.value === "latest" ? b.atMs - a.atMs : b.nanoseconds - a.nanoseconds));
    const rows = entries
      .slice(0, ROWS_MAX)
      .map((it) => [new Date(it.atMs).toLocaleString(), duration(it.nanoseconds), ...it.texts]);
    const titles = ["Time", "Duration", "Command", "Client", "Node"];
    return [table(titles, rows, ["quiet", "number", "data wide", "data"]), leftOut(entries.length)];
  });
}

/**
 * @param {Client} client
 * @param {() => Promise<void>} refresh
 */
async function close({ node, fields }, refresh) {
  const subject = shown(`${fields.name} ${fields.addr} on node ${node.address}`.trim());
  if (!(await confirmed("Close this client's connection?", "Close connection", subject))) return;
  // After a restart of the node, another client can have the same id.
  const [answer] = await runOnNodes(["CLIENT", "KILL", "ID", fields.id, "ADDR", fields.addr], node.id);
  if (answer.failure) throw new Error(answer.failure);
  await refresh();
}

export function clients() {
  const filter = Object.assign(textInput("", "Name, address or user"), { ariaLabel: "Filter" });
  const order = select([["tot-cmds", "Most commands"], ["tot-mem", "Most memory"], ["idle", "Longest idle"]]);
  order.ariaLabel = "Order";
  return ofAllNodes("Clients", () => runOnNodes(["CLIENT", "LIST"]), [filter, order], (answers, refresh) => {
    /** @type {Client[]} */
    const found = answers.flatMap((node) => {
      const lines = (node.reply?.text ?? "").split("\n").filter((line) => line && line.includes(filter.value));
      return lines.map((line) => ({ node, fields: Object.fromEntries(line.split(" ").map((it) => it.split(/=(.*)/s))) }));
    });
    if (found.length === 0) return [note(filter.value ? "No client matches." : "No client is connected.")];
    found.sort((a, b) => Number(b.fields[order.value]) - Number(a.fields[order.value]));
    const rows = found.slice(0, ROWS_MAX).map(({ node, fields }) => [
      ...[fields.addr, fields.name, fields.user, fields.cmd.replace("|", " "), node.address].map((it) => shown(it, 100)),
      Number(fields["tot-cmds"]).toLocaleString(),
      size(Number(fields["tot-mem"])),
      period(1000 * Number(fields.idle)),
      session.mayWrite && mayRun("client|kill") ? button("Close", () => close({ node, fields }, refresh), "plain") : "",
    ]);
    const titles = ["Address", "Name", "User", "Last command", "Node", "Commands", "Memory", "Idle", ""];
    const hint = session.mayWrite ? "" : note("To close connections here, set 'console-writes yes' on this node.");
    return [table(titles, rows, ["", "data", "", "", "", "number", "number", "number", "number"]), leftOut(found.length), hint];
  });
}

/**
 * @param {Answer[]} answers to `HOTKEYS GET`
 * @param {string} metric
 * @param {string} title
 * @param {(weight: number) => string} format
 */
function ranking(answers, metric, title, format) {
  /** @type {Map<string, number>} */
  const weights = new Map();
  for (const [key, weight] of answers.flatMap((it) => it.reply?.items[0]?.get(metric)?.pairs ?? [])) {
    const name = toBinary(key.bytes);
    weights.set(name, (weights.get(name) ?? 0) + weight.number);
  }
  const top = [...weights].sort((a, b) => b[1] - a[1]).slice(0, HOT_KEYS);
  const rows = top.map(([name, weight]) => [keyLink(fromBinary(name)), bar(format(weight), weight / top[0][1])]);
  return rows.length > 0 ? [table(["Key", title], rows, ["data", "number"])] : [];
}

/** @param {AbortSignal} signal */
async function profile(signal) {
  const started = await runOnNodes(BRIEF_PROFILE.split(" "));
  if (started.every((it) => it.failure)) return missing(started);
  await pause(1000 * PROFILE_SECONDS);
  signal.throwIfAborted();
  // The result of any other node is that of somebody else's measurement.
  const answers = (await runOnNodes(["HOTKEYS", "GET"])).filter(({ id }) => started.some((it) => it.id === id && !it.failure));
  const tables = [
    ...ranking(answers, "by-cpu-time-us", "Execution time", (it) => duration(1000 * it)),
    ...ranking(answers, "by-net-bytes", "Traffic", size),
  ];
  const summary = tables.length > 0 ? "Totals of all databases" : "No key was used";
  const scope = note(`${summary} in ${PROFILE_SECONDS} seconds, on ${counted(answers.filter((it) => it.reply).length, "node")}.`);
  return [...missing([...started, ...answers]), scope, element("div", "grid", ...tables)];
}

/** @param {AbortSignal} signal */
export function hotKeys(signal) {
  const body = element("div", "stack", note("Finds the keys that take the most execution time and traffic, on all nodes."));
  const start = button(`Measure for ${PROFILE_SECONDS} seconds`, async () => {
    fill(body, note("Measuring…"));
    fill(body, ...(await profile(signal).catch((error) => [failure(error)])));
  });
  return report("Hot keys", [start], body);
}
