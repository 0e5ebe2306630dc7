// The audit log of all nodes: who has changed what, and why the leader has changed.

import { note, select, table } from "./elements.js";
import { leftOut, ofAllNodes, ROWS_MAX } from "./report.js";
import { ask } from "./requests.js";

/**
 * @typedef {{atMs: number, kind: string, message: string, reason: string | null, user: string | null,
 *   client: string | null, command: string | null, database: number | null, error: string | null}} AuditEvent
 * @typedef {{address: string, failure?: string, events?: AuditEvent[]}} Answer
 */

/** @type {[string, string][]} */
const KINDS = [
  ["", "All kinds"],
  ["leader", "Leaders"],
  ["cluster", "Members"],
  ["users", "Users"],
  ["settings", "Settings"],
  ["flush", "Flushes"],
  ["login", "Failed logins"],
];

/** @param {AuditEvent} event */
function describe({ message, command, reason, database, error }) {
  const details = [database === null ? "" : `database ${database} selected`, message.startsWith("a script") ? "in a script" : "", reason, error];
  const known = details.filter(Boolean).join(", ");
  return known ? `${command ?? message} (${known})` : (command ?? message);
}

export function auditLog() {
  const kind = Object.assign(select(KINDS), { ariaLabel: "Kind" });
  return ofAllNodes("Audit log", () => /** @type {Promise<Answer[]>} */ (ask("audit")), [kind], (answers) => {
    const all = answers.flatMap(({ address, events }) => (events ?? []).map((it) => ({ ...it, address })));
    const chosen = all.filter((it) => !kind.value || it.kind === kind.value).sort((a, b) => b.atMs - a.atMs);
    if (chosen.length === 0) return [note("There are none since the nodes started.")];
    const rows = chosen
      .slice(0, ROWS_MAX)
      .map((it) => [new Date(it.atMs).toLocaleString(), describe(it), it.user ?? "", it.client ?? "", it.address]);
    return [table(["Time", "Event", "User", "Client", "Node"], rows, ["quiet", "data wide", "data", "data"]), leftOut(chosen.length)];
  });
}
