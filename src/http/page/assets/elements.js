// Makes and replaces elements. Strings only ever become text, never markup.

import { addressOf } from "./address.js";

/**
 * @typedef {Node | string} Content
 * @typedef {(root: HTMLElement, signal: AbortSignal, parameters: URLSearchParams) => void} View
 *   Appends its elements to `root`, and works until the signal aborts. It changes nothing because of its parameters, since
 *   any site can link to it.
 */

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {string} className
 * @param {Content[]} children
 */
export function element(tag, className, ...children) {
  const made = document.createElement(tag);
  made.className = className;
  made.append(...children);
  return made;
}

/** @param {string} id */
export function byId(id) {
  const found = document.getElementById(id);
  if (!found) throw new Error(`the page has no #${id}`);
  return found;
}

let databaseHolds = 0;

/** Returns whether a change is being prepared or made, so that the database and the view must stay. */
export const isChanging = () => databaseHolds > 0 || document.querySelector("dialog") !== null;

/**
 * Lets no other database be selected during a change that takes several requests.
 * @template Result
 * @param {() => Promise<Result>} change
 */
export async function inOneDatabase(change) {
  const input = byId("database");
  const hold = (/** @type {number} */ step) => input.toggleAttribute("disabled", (databaseHolds += step) > 0);
  hold(1);
  try {
    return await change();
  } finally {
    hold(-1);
  }
}

/**
 * @param {Element} target
 * @param {Content[]} children
 */
export const fill = (target, ...children) => target.replaceChildren(...children);

/**
 * Replaces the content unless it looks the same: a selection stays, and screen readers stay silent. Listeners stay too,
 * so this is for content without any.
 * @param {Element} target
 * @param {Content[]} children
 */
export function update(target, ...children) {
  const next = /** @type {Element} */ (target.cloneNode(false));
  next.append(...children);
  if (!next.isEqualNode(target)) target.replaceChildren(...next.childNodes);
}

/**
 * @param {string} title
 * @param {Content[]} children
 */
export const card = (title, ...children) =>
  Object.assign(element("section", "card", element("h2", "", title), ...children), { ariaLabel: title });

/** @param {Content[]} children */
export const note = (...children) => element("p", "quiet", ...children);

/** @param {unknown} error */
export const failure = (error) =>
  Object.assign(element("p", "bad", error instanceof Error ? error.message : String(error)), { role: "alert" });

/**
 * @param {Content} text
 * @param {string} view
 * @param {Record<string, string>} [parameters]
 */
export const link = (text, view, parameters) => Object.assign(element("a", "", text), { href: addressOf(view, parameters) });

/**
 * @param {string} label
 * @param {HTMLElement} control
 */
export const field = (label, control) => element("label", "field", element("span", "", label), control);

/** Returns an input for keys, values or commands, which the browser must not correct. */
export const textInput = (value = "", placeholder = "") =>
  Object.assign(element("input", "data"), { value, placeholder, spellcheck: false, autocapitalize: "off", autocomplete: "off" });

export const textArea = (value = "", rows = 4) =>
  Object.assign(element("textarea", "data"), { value, rows, spellcheck: false, autocapitalize: "off" });

/** @param {[value: string, label: string][]} options */
export const select = (options) => element("select", "", ...options.map(([value, label]) => new Option(label, value)));

/**
 * Returns a listener that runs one action at a time, and shows its error behind the control.
 * @param {HTMLElement} control
 * @param {() => unknown} action
 */
function guarded(control, action) {
  /** @type {HTMLElement | undefined} */
  let shown;
  return async (/** @type {Event} */ event) => {
    event.preventDefault();
    if (control.ariaBusy) return;
    shown?.remove();
    control.ariaBusy = "true";
    try {
      await action();
    } catch (error) {
      shown = failure(error);
      control.after(shown);
    }
    control.ariaBusy = null;
  };
}

/**
 * @param {Content} text
 * @param {() => unknown} action
 */
export function button(text, action, className = "") {
  const made = Object.assign(element("button", className, text), { type: "button" });
  made.addEventListener("click", guarded(made, action));
  return made;
}

/**
 * @param {string} verb the text of its button
 * @param {() => unknown} action
 * @param {Content[]} fields
 */
export function form(verb, action, ...fields) {
  const made = element("form", "row", ...fields, element("button", "primary", verb));
  made.addEventListener("submit", guarded(made, action));
  return made;
}

/**
 * Asks before a destructive action. The focus begins on "Cancel".
 * @param {string} question
 * @param {string} verb
 * @param {string} [subject] the key or command concerned
 * @returns {Promise<boolean>}
 */
export function confirmed(question, verb, subject) {
  const dialog = element("dialog", "card", element("h2", "", question), subject ? element("p", "data scrolls", subject) : "");
  const cancel = Object.assign(button("Cancel", () => dialog.close()), { autofocus: true });
  dialog.append(element("div", "row", cancel, button(verb, () => dialog.close("yes"), "danger")));
  dialog.ariaLabel = question;
  document.body.append(dialog);
  dialog.showModal();
  return new Promise((resolve) =>
    dialog.addEventListener("close", () => {
      dialog.remove();
      resolve(dialog.returnValue === "yes");
    }),
  );
}

/**
 * @param {string[]} titles
 * @param {Content[][]} rows
 * @param {string[]} classes of the columns, such as "data" or "number"
 */
export function table(titles, rows, classes = []) {
  const head = element("tr", "", ...titles.map((title, column) => element("th", classes[column] === "number" ? "number" : "", title)));
  const body = rows.map((row) => element("tr", "", ...row.map((cell, column) => element("td", classes[column] ?? "", cell))));
  return element("div", "scrolls", element("table", "", element("thead", "", head), element("tbody", "", ...body)));
}

/** @param {[name: string, value: Content][]} rows */
export const facts = (rows) =>
  element("dl", "", ...rows.flatMap(([name, value]) => [element("dt", "quiet", name), element("dd", "", value)]));
