// Shows the view that the address names, such as `#data?prefix=user:`, and ends the work of the one before.

import { openApi } from "./api.js";
import { openCommandLine } from "./command-line.js";
import { openData } from "./data.js";
import { openDiagnosis } from "./diagnosis.js";
import { byId, element, failure, field, fill, link } from "./elements.js";
import { openOverview } from "./overview.js";
import { ask, mayEdit, session, whyReadOnly } from "./requests.js";
import { openSearch } from "./search.js";
import { startTour } from "./tour.js";

/** @type {{name: string, title: string, open: import("./elements.js").View}[]} */
const VIEWS = [
  { name: "overview", title: "Overview", open: openOverview },
  { name: "data", title: "Data", open: openData },
  { name: "commands", title: "Command line", open: openCommandLine },
  { name: "search", title: "Search", open: openSearch },
  { name: "diagnosis", title: "Diagnosis", open: openDiagnosis },
  { name: "api", title: "HTTP API", open: openApi },
];

let current = new AbortController();

function showView() {
  current.abort();
  current = new AbortController();
  const [name, query] = location.hash.slice(1).split(/\?(.*)/s);
  const view = VIEWS.find((it) => it.name === name) ?? VIEWS[0];
  for (const [index, tab] of [...byId("views").children].entries()) tab.ariaCurrent = VIEWS[index] === view ? "page" : null;
  document.title = `${view.title} · Coterie`;
  const root = element("div", `stack view-${view.name}`, element("h1", "unseen", view.title));
  byId("view").replaceChildren(root);
  view.open(root, current.signal, new URLSearchParams(query));
}

function databaseField() {
  const input = Object.assign(element("input", ""), { type: "number", min: 0, max: session.databases - 1, value: 0, required: true });
  input.addEventListener("change", () => {
    if (!input.validity.valid) {
      input.valueAsNumber = session.database;
      return;
    }
    session.database = input.valueAsNumber;
    showView();
  });
  return field("Database", Object.assign(input, { id: "database" }));
}

function readOnlyBadge() {
  return Object.assign(element("span", "badge", session.isStandby ? "standby" : "read-only"), { title: whyReadOnly() });
}

try {
  Object.assign(session, await ask("session"));
  fill(byId("views"), ...VIEWS.map((view) => link(view.title, view.name)));
  fill(byId("session"), databaseField(), element("span", "", `User ${session.user}`), mayEdit() ? "" : readOnlyBadge());
  addEventListener("hashchange", showView);
  showView();
  startTour(byId("tour"), showView);
} catch (error) {
  fill(byId("view"), failure(error));
}
