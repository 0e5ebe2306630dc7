// The input of the command line: a combobox with completions, the history, and the syntax of the command being typed.

import { CommandHistory } from "./command-history.js";
import { completions, loadSpecs, specOf, specs, summaryOf, syntaxOf, WITHOUT_SPECS } from "./command-table.js";
import { hasSeveralCommands, split, upperCase } from "./command-words.js";
import { element, failure, fill, note, textInput, update } from "./elements.js";

const OFFERS_MAX = 50;
const KEYS = "Tab completes, ↑ and ↓ recall earlier lines, and HELP describes the commands.";

export class CommandInput {
  input = Object.assign(textInput(), { role: "combobox", ariaLabel: "Command", ariaAutoComplete: "list" });
  list = Object.assign(element("ul", ""), { id: "completions", role: "listbox", ariaLabel: "Completions", tabIndex: -1 });
  hint = Object.assign(element("div", ""), { id: "syntax" });
  #history = new CommandHistory();
  #advice = KEYS;
  /** @type {ReturnType<typeof completions>} */
  #offers = [];
  /** @type {number | undefined} */
  #active;

  constructor() {
    this.input.setAttribute("aria-controls", this.list.id);
    this.input.setAttribute("aria-describedby", this.hint.id);
    this.input.addEventListener("input", () => this.#suggest());
    this.input.addEventListener("keydown", (event) => this.#handle(event) && event.preventDefault());
    this.input.addEventListener("paste", (event) => this.#checkPaste(event));
    for (const type of ["blur", "click"]) this.input.addEventListener(type, () => this.#offer([]));
    // The focus stays in the input.
    this.list.addEventListener("mousedown", (event) => event.preventDefault());
    this.set("");
    loadSpecs().then(() => {
      if (specs.size === 0) this.#advice = WITHOUT_SPECS;
      this.#suggest();
    });
  }

  /** @param {string} line */
  set(line) {
    this.input.value = line;
    this.#offer([]);
    this.#describe();
  }

  /** Moves the line into the history, and returns it. */
  take() {
    const line = this.input.value;
    if (line.trim()) this.#history.add(line);
    this.set("");
    return line;
  }

  #describe() {
    const spec = specOf(upperCase(split(this.input.value).words.slice(0, 2)));
    if (spec?.docs) update(this.hint, element("p", "data", syntaxOf(spec)), note(summaryOf(spec)));
    else update(this.hint, note(this.#advice));
  }

  /** Returns the line before its last word, and that word. */
  #parts() {
    const start = this.input.value.lastIndexOf(" ") + 1;
    return [this.input.value.slice(0, start), this.input.value.slice(start)];
  }

  #suggest() {
    const [before, begun] = this.#parts();
    const { words, isComplete } = split(before);
    const isAtEnd = document.activeElement === this.input && this.input.selectionStart === this.input.value.length;
    this.#offer(isComplete && isAtEnd ? completions(upperCase(words), begun).slice(0, OFFERS_MAX) : []);
    this.#describe();
  }

  /** @param {ReturnType<typeof completions>} offers */
  #offer(offers) {
    [this.#offers, this.#active] = [offers, undefined];
    const options = offers.map(({ word, summary }, index) => {
      const option = element("li", "", element("span", "data", word), element("span", "quiet", summary));
      return Object.assign(option, { id: `completion-${index}`, role: "option", onclick: () => this.#accept(index) });
    });
    fill(this.list, ...options);
    this.list.hidden = offers.length === 0;
    this.input.ariaExpanded = String(!this.list.hidden);
    this.input.removeAttribute("aria-activedescendant");
  }

  /** @param {number} step */
  #move(step) {
    const options = [...this.list.children];
    this.#active = ((this.#active ?? (step > 0 ? -1 : 0)) + step + options.length) % options.length;
    for (const [index, option] of options.entries()) option.ariaSelected = String(index === this.#active);
    this.input.setAttribute("aria-activedescendant", options[this.#active].id);
    options[this.#active].scrollIntoView({ block: "nearest" });
  }

  /** @param {number} index */
  #accept(index) {
    this.input.value = `${this.#parts()[0]}${this.#offers[index].word} `;
    this.#suggest();
  }

  /**
   * Returns whether the key was used. Without a list, Tab moves the focus as it does everywhere.
   * @param {KeyboardEvent} event
   */
  #handle({ key, isComposing, shiftKey, ctrlKey, altKey, metaKey }) {
    if (["Escape", "ArrowLeft", "Home"].includes(key)) this.#offer([]);
    if (isComposing || shiftKey || ctrlKey || altKey || metaKey) return false;
    const [step, isOpen] = [{ ArrowUp: -1, ArrowDown: 1 }[key], !this.list.hidden];
    if (step && isOpen) this.#move(step);
    else if (step) this.set(this.#history.move(step, this.input.value));
    else if ((key === "Tab" && isOpen) || (key === "Enter" && this.#active !== undefined)) this.#accept(this.#active ?? 0);
    else return false;
    return true;
  }

  /**
   * The browser would join the lines, and so make the later commands arguments of the first.
   * @param {ClipboardEvent} event
   */
  #checkPaste(event) {
    const before = this.input.value.slice(0, this.input.selectionStart ?? 0);
    if (!hasSeveralCommands(before + (event.clipboardData?.getData("text") ?? ""))) return;
    event.preventDefault();
    fill(this.hint, failure("That text has several lines. Paste one command at a time."));
  }
}
