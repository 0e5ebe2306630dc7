// The command line: a transcript above an input. Both outlast a change of view.

import { addressOf, replaceAddress } from "./address.js";
import { shown } from "./bytes.js";
import { CommandInput } from "./command-input.js";
import { promptText, runLine } from "./command-runner.js";
import { button, byId, element, fill, form, note } from "./elements.js";
import { session } from "./requests.js";
import { duration } from "./units.js";

const ENTRIES_MAX = 100;
const EXAMPLES = ["SCAN 0 COUNT 20", "INFO keyspace", "CLIENT LIST", "HELP SET", "HELP @hash"];

class Terminal {
  editor = new CommandInput();
  #log = Object.assign(element("div", "transcript"), { role: "log", ariaLabel: "Transcript", tabIndex: 0 });
  #prompt = element("span", "data prompt");
  /** Lines run in the order in which they were entered. */
  #previous = Promise.resolve();

  constructor() {
    const { input, list, hint } = this.editor;
    const line = form("Run", () => this.#enter(this.editor.take()), this.#prompt, element("div", "combobox", input, list));
    const examples = EXAMPLES.map((example) => button(example, () => this.#enter(example), "data"));
    const invitation = element("p", "", "Type commands as in redis-cli, or try one of these.");
    const welcome = element("div", "stack welcome", invitation, element("div", "row", ...examples));
    this.root = element("div", "card terminal", this.#log, welcome, line, hint);
  }

  refresh() {
    fill(this.#prompt, promptText());
    // A long reply is read from its beginning.
    const last = this.#log.lastElementChild;
    if (last instanceof HTMLElement) this.#log.scrollTop = last.offsetTop;
  }

  /** @param {string} line */
  #enter(line) {
    this.editor.input.focus();
    // The line of a link must not come back when the view is opened anew.
    replaceAddress(addressOf("commands"));
    if (line.trim().toUpperCase() === "CLEAR") fill(this.#log);
    else if (line.trim()) this.#run(line, session.database);
  }

  /**
   * @param {string} line
   * @param {number} database
   */
  #run(line, database) {
    const head = element("header", "", element("span", "data prompt", promptText()), element("b", "data", shown(line)));
    const entry = Object.assign(element("article", "", head), { ariaBusy: /** @type {string | null} */ ("true") });
    this.#log.append(entry);
    if (this.#log.childElementCount > ENTRIES_MAX) this.#log.firstElementChild?.remove();
    this.refresh();
    this.#previous = this.#previous.then(async () => {
      /** @type {import("./command-runner.js").Outcome} */
      const outcome = await runLine(line, database).catch((error) => ({ text: `(error) ${shown(error.message)}`, tone: "bad" }));
      if (outcome.milliseconds !== undefined) {
        const time = element("span", "quiet number", duration(outcome.milliseconds * 1e6));
        head.append(Object.assign(time, { title: "From this browser to the server and back" }));
      }
      entry.append(element("pre", `data ${outcome.tone ?? ""}`, outcome.text));
      entry.ariaBusy = null;
      this.refresh();
    });
  }
}

/** @type {Terminal | undefined} */
let terminal;

/** @type {import("./elements.js").View} */
export function openCommandLine(root, _signal, parameters) {
  terminal ??= new Terminal();
  if (!session.mayWrite) root.append(note("Only reads are run. For other commands, set 'console-writes yes' on this node."));
  root.append(terminal.root);
  terminal.refresh();
  const line = parameters.get("line");
  // A linked line gets no focus: another site could open the link while the user presses Enter.
  if (line !== null) terminal.editor.set(shown(line, Infinity));
  else if (document.activeElement !== byId("database")) terminal.editor.input.focus();
}
