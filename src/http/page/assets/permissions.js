// The parts of the console that need permissions, and what a user who lacks some is told instead.

import { element, facts, link, note } from "./elements.js";
import { mayRun, session } from "./requests.js";

/** @typedef {keyof typeof PARTS} PartName */

const PARTS = {
  topology: { title: "Nodes, partitions and events", view: "overview", needs: ["coterie.topology"] },
  figures: { title: "Graphs and backups", view: "overview", needs: ["info"] },
  findings: { title: "Findings", view: "overview", needs: ["coterie.topology", "info", "config|get", "acl|getuser"] },
  values: { title: "Values", view: "data", needs: ["type"] },
  keys: { title: "The tree of keys", view: "data", needs: ["scan"] },
  changes: { title: "Live changes", view: "data", needs: ["coterie.watch"] },
  commands: { title: "Commands", view: "commands", needs: [] },
  search: { title: "Queries of indexes", view: "search", needs: ["ft._list", "ft.info", "ft.search"] },
  routing: { title: "Forwarded requests", view: "diagnosis", needs: ["info"] },
  slowCommands: { title: "Slow commands", view: "diagnosis", needs: ["slowlog|get"] },
  hotKeys: { title: "Hot keys", view: "diagnosis", needs: ["hotkeys|start", "hotkeys|get"] },
  memory: { title: "Memory by prefix", view: "diagnosis", needs: ["dbsize", "scan", "randomkey", "memory|usage"] },
  clients: { title: "Clients", view: "diagnosis", needs: ["client|list"] },
  audit: { title: "The audit log", view: "diagnosis", needs: ["acl|log", "acl|list", "config|get"] },
  requests: { title: "HTTP requests", view: "api", needs: [] },
};

/** @param {{needs: string[]}} part */
const lacking = ({ needs }) => needs.filter((it) => !mayRun(it));

/** @param {PartName} name */
export const maySee = (name) => lacking(PARTS[name]).length === 0;

/** @param {string} view */
export const mayOpen = (view) => Object.values(PARTS).some((it) => it.view === view && lacking(it).length === 0);

/**
 * Returns the rules that would show more of a view, if there are any.
 * @param {string} view
 */
export function hiddenParts(view) {
  const hidden = Object.values(PARTS).filter((it) => it.view === view && lacking(it).length > 0);
  if (hidden.length === 0) return "";
  const rules = facts(hidden.map((it) => [it.title, element("code", "data", lacking(it).map((name) => `+${name}`).join(" "))]));
  const summary = element("summary", "", `With more permissions, ${session.user} would see more here`);
  return Object.assign(element("details", "quiet", summary, rules), { id: "hidden-parts", open: !mayOpen(view) });
}

/**
 * Stands in for a view of which the user may see nothing.
 * @param {{name: string, title: string}[]} views
 */
export function allowedParts(views) {
  const items = views.filter((view) => mayOpen(view.name)).map(({ name, title }) => {
    const allowed = Object.values(PARTS).filter((it) => it.view === name && lacking(it).length === 0);
    return element("li", "", link(title, name), note(allowed.map((it) => it.title).join(" · ")));
  });
  const title = element("h2", "", `What ${session.user} can use`);
  return Object.assign(element("section", "card", title, element("ul", "stack", ...items)), { id: "allowed" });
}
