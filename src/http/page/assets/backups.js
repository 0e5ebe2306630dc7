// Says how old the last good backup is.

import { element } from "./elements.js";
import { period } from "./units.js";

/** As in the alert `CoterieBackupTooOld`, which suits daily backups. */
const OVERDUE_MS = 26 * 3_600_000;

/** @param {import("./cluster.js").FiguresById} figures */
export function lastBackup(figures) {
  const [latest] = Object.values(figures).flatMap((it) => it ?? []).sort((a, b) => b.lastBackupMs - a.lastBackupMs);
  if (!latest) return [];
  if (latest.lastBackupMs === 0) {
    return [element("b", "", "No backup is recorded."), " To take one, run ", element("code", "data", "coterie-ctl backup DIRECTORY"), "."];
  }
  const isOverdue = latest.lastBackupAgeMs > OVERDUE_MS;
  const age = element("b", isOverdue ? "warn" : "", `The last good backup is ${period(latest.lastBackupAgeMs)} old.`);
  const advice = isOverdue ? " Check that coterie-ctl backup still runs, and read its output." : "";
  return [age, ` It reaches up to ${new Date(latest.lastBackupMs).toLocaleString()}.${advice}`];
}
