// The search view: the indexes of the database, and a query of the chosen one.

import { addressOf, replaceAddress } from "./address.js";
import { shown } from "./bytes.js";
import { button, card, element, failure, fill, link, note, select } from "./elements.js";
import { run, session } from "./requests.js";
import { describeIndex, readIndex } from "./search-index.js";
import { queryForm } from "./search-query.js";
import { SearchResults } from "./search-results.js";

const FIRST_INDEX = "FT.CREATE products PREFIX 1 product: SCHEMA name TEXT color TAG price NUMERIC SORTABLE";

function withoutIndexes() {
  const next = session.mayWrite
    ? link("Edit it in the command line", "commands", { line: FIRST_INDEX })
    : "Run it with redis-cli, or set 'console-writes yes' on this node to run it here.";
  return card(
    "No indexes yet",
    note(`Database ${session.database} has none that this user may query.`),
    element("p", "", "An index finds hashes, JSON documents or items by their text, tags, numbers, places and vectors."),
    element("p", "", "This command indexes three fields of all hashes whose keys begin with product:, now and in the future."),
    element("pre", "data listing", FIRST_INDEX),
    element("p", "", next),
  );
}

/**
 * @param {unknown} error
 * @param {() => unknown} again
 */
const failed = (error, again) => [failure(error), element("div", "row", button("Try again", again))];

/**
 * @param {import("./resp.js").Reply[]} names
 * @param {URLSearchParams} parameters
 */
function workspace(names, parameters) {
  const picker = Object.assign(select(names.map((it, place) => [String(place), shown(it.bytes, 100)])), { ariaLabel: "Index" });
  const [details, main] = [element("div", "stack"), element("div", "stack")];
  let latest = 0;
  /** @type {(inputs: Record<string, string>, hasRun: boolean) => void} */
  const save = (inputs, hasRun) => replaceAddress(addressOf("search", { index: names[picker.selectedIndex].text, ...inputs }), { hasRun });
  /** @param {URLSearchParams} inputs */
  async function choose(inputs) {
    const turn = ++latest;
    fill(details, note("Loading…"));
    fill(main);
    try {
      const index = await readIndex(names[picker.selectedIndex].bytes);
      if (turn !== latest) return;
      const results = new SearchResults(index.source);
      const controls = queryForm(index, inputs, save, (query) => results.show(query));
      fill(details, ...describeIndex(index));
      fill(main, card("Find documents", ...controls), results.root);
      // A reload, or the way back from a document, leads to the same results. A link runs no query.
      if (main.isConnected && history.state?.hasRun) main.querySelector("form")?.requestSubmit();
    } catch (error) {
      if (turn === latest) fill(details, ...failed(error, () => choose(inputs)));
    }
  }
  picker.addEventListener("change", () => {
    save({}, false);
    choose(new URLSearchParams());
  });
  const wanted = parameters.get("index") ?? names[0].text;
  picker.selectedIndex = names.findIndex((it) => it.text === wanted);
  if (picker.selectedIndex < 0) fill(details, note(`This database has no index named ${shown(wanted, 100)}. Choose another.`));
  else choose(parameters);
  return element("div", "beside", card("Index", picker, details), main);
}

/** @type {import("./elements.js").View} */
export function openSearch(root, signal, parameters) {
  const content = root.appendChild(element("div", "", note("Loading…")));
  async function load() {
    try {
      const names = (await run("FT._LIST")).items.sort((a, b) => a.text.localeCompare(b.text));
      if (!signal.aborted) fill(content, names.length > 0 ? workspace(names, parameters) : withoutIndexes());
    } catch (error) {
      fill(content, card("The indexes can't be listed", ...failed(error, load)));
    }
  }
  load();
}
