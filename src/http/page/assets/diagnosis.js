// The diagnosis: why is it slow or full, and who has changed it? Only the cheap figures on routing refresh by themselves.

import { auditLog } from "./audit.js";
import { card, element, failure, note, update } from "./elements.js";
import { memorySample } from "./memory-sample.js";
import { clients, hotKeys, slowCommands } from "./node-reports.js";
import { maySee } from "./permissions.js";
import { ask, poll } from "./requests.js";
import { percent } from "./units.js";

/** The share of requests from which a remedy is worth its effort. */
const NOTABLE = 0.1;

const DETOURS = [
  {
    column: "forwardedPerSecond",
    title: "forwarded to another node",
    advice: "Each takes an extra hop. Sentinel clients (single layout) and cluster clients (sharded) go straight to the leader.",
  },
  {
    column: "spanningPerSecond",
    title: "span partitions",
    advice: "In the sharded layout, these are slower distributed transactions. Give related keys a hash tag: {user:1}:cart.",
  },
];

/** @param {import("./load.js").History} history */
function shares({ columns }) {
  const sum = (/** @type {string} */ column) => columns[column].map(Number).reduce((a, b) => a + b, 0);
  if (DETOURS.every((it) => sum(it.column) === 0) && sum("commandsPerSecond") === 0) return [note("There were no requests.")];
  return DETOURS.map(({ column, title, advice }) => {
    // One request can be forwarded to several nodes.
    const share = Math.min(sum(column) / sum("commandsPerSecond") || 0, 1);
    const figure = element("p", "", element("strong", "", percent(share)), ` ${title}`);
    return element("div", "", figure, note(share >= NOTABLE ? advice : "That is too few to need a change."));
  });
}

/** @param {AbortSignal} signal */
function routing(signal) {
  const body = element("div", "grid");
  const refresh = async () => update(body, ...shares(await ask("graphs", { span: "minutes" })));
  poll(signal, 10_000, refresh, (error) => update(body, failure(error)));
  return Object.assign(card("Requests of the last 10 minutes", body), { id: "routing" });
}

/** @type {import("./elements.js").View} */
export function openDiagnosis(root, signal) {
  if (maySee("routing")) root.append(routing(signal));
  if (maySee("slowCommands")) root.append(slowCommands());
  if (maySee("hotKeys")) root.append(hotKeys(signal));
  if (maySee("memory")) root.append(memorySample(signal));
  if (maySee("clients")) root.append(clients());
  if (maySee("audit")) root.append(auditLog());
}
