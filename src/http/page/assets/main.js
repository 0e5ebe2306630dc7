// Shows the view that the address names, and ends the work of the one before.

import { addressOf, dropPassword, pushAddress, readAddress } from "./address.js";
import { openApi } from "./api.js";
import { openCommandLine } from "./command-line.js";
import { openData } from "./data.js";
import { openDiagnosis } from "./diagnosis.js";
import { button, byId, element, failure, field, fill, isChanging, link } from "./elements.js";
import { clearWhenLoginEnds, logOut } from "./logout.js";
import { openOverview } from "./overview.js";
import { allowedParts, hiddenParts, mayOpen } from "./permissions.js";
import { ask, loggedIn, mayEdit, poll, Refusal, session, whyReadOnly } from "./requests.js";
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

/** A promotion, or a change of the user's rules, shows within this time. */
const SESSION_INTERVAL_MS = 5000;

let current = new AbortController();
const databaseInput = Object.assign(element("input", ""), { id: "database", type: "number", min: "0", required: true });
const databaseField = field("Database", databaseInput);
const identity = element("span", "row");

/**
 * Returns nothing for a database that the server lacks.
 * @param {URLSearchParams} parameters
 */
function databaseOf(parameters) {
  const text = parameters.get("db") ?? "0";
  return /^\d+$/.test(text) && Number(text) < session.databases ? Number(text) : undefined;
}

/** @param {typeof VIEWS[number]} view */
function showTabs(view) {
  const tabs = VIEWS.filter((it) => mayOpen(it.name));
  const nav = byId("views");
  // Tabs that stay keep the focus.
  if (nav.textContent !== tabs.map((it) => it.title).join("")) fill(nav, ...tabs.map((it) => link(it.title, it.name)));
  for (const [index, tab] of tabs.entries()) {
    Object.assign(nav.children[index], { href: addressOf(tab.name), ariaCurrent: tab === view ? "page" : null });
  }
  byId("home").setAttribute("href", addressOf(VIEWS[0].name));
}

/** @param {number} database */
const isDenied = (database) => session.deniedDatabases.includes(database);

function showView() {
  current.abort();
  current = new AbortController();
  const { name, parameters } = readAddress();
  const [view, database] = [VIEWS.find((it) => it.name === name) ?? VIEWS[0], databaseOf(parameters)];
  if (database !== undefined) session.database = isDenied(database) ? 0 : database;
  databaseInput.value = database === undefined ? "" : String(database);
  showTabs(view);
  document.title = `${view.title} · Coterie`;
  const root = element("div", `stack view-${view.name}`, element("h1", "unseen", view.title));
  byId("view").replaceChildren(root);
  if (database === undefined) root.append(failure(`The database in this address is not one of 0 to ${session.databases - 1}.`));
  else if (isDenied(database)) root.append(failure(`The user ${session.user} has no permission for database ${database}.`));
  else if (mayOpen(view.name)) view.open(root, AbortSignal.any([current.signal, loggedIn.signal]), parameters);
  else root.append(allowedParts(VIEWS));
  root.append(hiddenParts(view.name));
}

/**
 * The browser's Back button works even behind a dialog, and must not move its write to another database.
 * @param {HashChangeEvent} event
 */
function followAddress(event) {
  if (isChanging() && databaseOf(readAddress().parameters) !== session.database) pushAddress(new URL(event.oldURL).hash);
  else showView();
}

function selectDatabase() {
  if (!databaseInput.validity.valid) {
    databaseInput.valueAsNumber = session.database;
    return;
  }
  const { name, parameters } = readAddress();
  pushAddress(addressOf(name || VIEWS[0].name, parameters, databaseInput.valueAsNumber));
  showView();
}

function showIdentity() {
  const badge = Object.assign(element("span", "badge", session.isStandby ? "standby" : "read-only"), { title: whyReadOnly() });
  const exit = session.hasLoggedIn ? button("Log out", logOut, "plain") : "";
  fill(identity, element("span", "", `User ${session.user}`), mayEdit() ? "" : badge, exit);
  databaseField.hidden = session.deniedDatabases.length === session.databases - 1;
  databaseInput.max = String(session.databases - 1);
}

async function refreshSession() {
  const latest = { ...(await ask("session")), database: session.database };
  if (JSON.stringify({ ...session, ...latest }) === JSON.stringify(session) || isChanging() || loggedIn.signal.aborted) return;
  Object.assign(session, latest);
  showIdentity();
  showView();
}

/**
 * The views report a node that does not answer.
 * @param {unknown} error
 */
function leaveIfForbidden(error) {
  if (error instanceof Refusal && error.status === 403) loggedIn.abort();
}

dropPassword();
try {
  Object.assign(session, await ask("session"));
  clearWhenLoginEnds();
  databaseInput.addEventListener("change", selectDatabase);
  fill(byId("session"), databaseField, identity);
  addEventListener("hashchange", followAddress, { signal: loggedIn.signal });
  showIdentity();
  showView();
  startTour(byId("tour"), showView, loggedIn.signal);
  setTimeout(() => poll(loggedIn.signal, SESSION_INTERVAL_MS, refreshSession, leaveIfForbidden), SESSION_INTERVAL_MS);
} catch (error) {
  fill(byId("view"), failure(error));
}
