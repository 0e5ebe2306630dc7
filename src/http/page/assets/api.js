// The view of the HTTP API: its operations by their tags, and the form and the reference of the chosen one.

import { operationForm } from "./api-form.js";
import { describeOperation, readOperations } from "./api-reference.js";
import { button, card, element, failure, fill, note } from "./elements.js";

/** @typedef {import("./api-reference.js").Operation} Operation */

/** @type {Operation[] | undefined} */
let operations;
/** Outlasts a change of view or database. The first one works without any data, and in a read-only console. */
let chosenId = "listKeys";

/** @param {Operation} operation */
const route = ({ method, path }) => element("span", "data route", element("b", method.toLowerCase(), method), ` ${path}`);

/** @param {Operation[]} all */
function reference(all) {
  const main = Object.assign(element("div", "stack operation"), { tabIndex: -1 });
  /** @param {Operation} operation */
  function choose(operation) {
    chosenId = operation.operationId;
    for (const [place, entry] of entries.entries()) entry.ariaCurrent = all[place] === operation ? "true" : null;
    const description = operation.description ? element("p", "", operation.description) : "";
    const trial = card(operation.summary, route(operation), description, ...operationForm(operation));
    fill(main, trial, ...describeOperation(operation));
  }
  const entries = all.map((operation) => {
    const entry = button(route(operation), () => {
      choose(operation);
      main.focus({ preventScroll: true });
      main.querySelector("h2")?.scrollIntoView({ block: "nearest" });
    });
    return Object.assign(entry, { title: operation.summary });
  });
  const tags = [...new Set(all.map((it) => it.tag))];
  const groups = tags.map((tag) => element("div", "", element("h2", "", tag), ...entries.filter((_, at) => all[at].tag === tag)));
  choose(all.find((it) => it.operationId === chosenId) ?? all[0]);
  return element("div", "beside", Object.assign(element("nav", "card", ...groups), { ariaLabel: "Operations" }), main);
}

/** @type {import("./elements.js").View} */
export function openApi(root) {
  const content = root.appendChild(element("div", "", note("Loading…")));
  async function load() {
    try {
      operations ??= await readOperations();
      fill(content, reference(operations));
    } catch (error) {
      fill(content, card("The reference can't be read", failure(error), element("div", "row", button("Try again", load))));
    }
  }
  load();
}
