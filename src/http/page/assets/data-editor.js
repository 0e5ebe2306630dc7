// The dialog in which data is entered. No byte is lost between the server and its inputs.

import { bytesOf, decoded, hex, isText, shown } from "./bytes.js";
import { button, element, field, form, select, textArea, textInput } from "./elements.js";
import { size, TIME_UNITS } from "./units.js";

/** @typedef {{element: HTMLElement, read: () => Uint8Array}} Input */

/** A request must hold both the old and the new value. */
export const EDITED_BYTES_MAX = 1_000_000;

/** @param {number} length */
export function checkEditable(length) {
  if (length > EDITED_BYTES_MAX) throw new Error(`The console edits values of up to ${size(EDITED_BYTES_MAX)}.`);
}

/** @param {string} text */
function fromHex(text) {
  const pairs = text.match(/\S\S?/g) ?? [];
  if (!pairs.every((it) => /^[\da-f]{2}$/i.test(it))) throw new Error("Hex needs two of the digits 0-9 and a-f for each byte.");
  return Uint8Array.from(pairs, (it) => parseInt(it, 16));
}

/**
 * Returns an input for any bytes, as text or as hex.
 * @param {string} label
 * @param {Uint8Array} bytes
 * @returns {Input}
 */
export function bytesInput(label, bytes = new Uint8Array(), rows = 1) {
  checkEditable(bytes.length);
  const control = rows > 1 ? textArea("", rows) : textInput();
  // An input of one line drops line breaks.
  const survives = (/** @type {Uint8Array} */ it) => isText(it) && (rows > 1 || !it.includes(10));
  let isHex = false;
  const read = () => (isHex ? fromHex(control.value) : bytesOf(control.value));
  const toggle = Object.assign(button("Hex", () => write(read(), !isHex), "plain"), { ariaLabel: `${label} as hex` });
  /**
   * @param {Uint8Array} value
   * @param {boolean} asHex
   */
  function write(value, asHex) {
    if (!asHex && !survives(value)) throw new Error("These bytes can only be edited as hex.");
    control.value = asHex ? Array.from(value, hex).join(" ") : (decoded(value) ?? "");
    isHex = asHex;
    toggle.ariaPressed = String(asHex);
  }
  write(bytes, !survives(bytes));
  return { element: element("div", "bytes", field(label, control), toggle), read };
}

/** @param {Uint8Array} [bytes] */
export const valueInput = (bytes) => bytesInput("Value", bytes, 8);

/**
 * Returns an input for a number or other text that the server parses.
 * @param {string} label
 * @returns {Input}
 */
export function plainInput(label, text = "", rows = 1) {
  const control = rows > 1 ? textArea(text, rows) : textInput(text);
  return { element: field(label, control), read: () => bytesOf(control.value) };
}

/**
 * Shows a dialog until it is closed.
 * @param {string} title
 * @param {(close: () => void) => import("./elements.js").Content[]} content
 */
async function showDialog(title, content) {
  const dialog = Object.assign(element("dialog", "card editor", element("h2", "", title)), { ariaLabel: title });
  dialog.append(...content(() => dialog.close()));
  document.body.append(dialog);
  dialog.showModal();
  await new Promise((resolve) => dialog.addEventListener("close", resolve));
  dialog.remove();
}

/**
 * @param {string} title
 * @param {import("./data-pages.js").Part[]} parts
 */
export function showParts(title, parts) {
  for (const it of parts) it.load?.();
  return showDialog(title, (close) => [...parts.map((it) => it.element), element("div", "row", button("Close", close))]);
}

/**
 * Shows a form until it is saved or cancelled, and returns whether it was saved. After an error, it keeps what was typed.
 * @param {string} title
 * @param {import("./elements.js").Content[]} fields
 * @param {() => Promise<unknown>} save
 */
export async function showForm(title, fields, save) {
  let isSaved = Promise.resolve(false);
  await showDialog(title, (close) => {
    async function submit() {
      try {
        await (isSaved = save().then(() => true));
        close();
      } catch (error) {
        isSaved = Promise.resolve(false);
        throw error;
      }
    }
    return [form("Save", submit, element("div", "stack", ...fields), button("Cancel", close))];
  });
  // If the dialog was closed while it saved, an error goes to the caller.
  return isSaved;
}

/**
 * @param {string} title
 * @param {Input[]} inputs
 * @param {(...values: Uint8Array[]) => Promise<unknown>} save
 */
export const edit = (title, inputs, save) =>
  showForm(title, inputs.map((it) => it.element), () => save(...inputs.map((it) => it.read())));

/**
 * @param {Uint8Array} name of a key or field
 * @param {(milliseconds: number | null) => Promise<unknown>} save
 */
export function editExpiry(name, save) {
  // Zero would delete it without asking.
  const amount = Object.assign(element("input", ""), { type: "number", min: 1, step: "any", required: true });
  const unit = select(TIME_UNITS.map(([word, length]) => [String(length), `${word}s`]));
  unit.value = String(Object.fromEntries(TIME_UNITS).day);
  unit.append(new Option("never", ""));
  unit.addEventListener("change", () => (amount.disabled = !unit.value));
  const fields = [element("div", "row", field("Expires in", amount), field("Unit", unit))];
  const read = () => (unit.value ? Math.round(amount.valueAsNumber * Number(unit.value)) : null);
  return showForm(`Expiry of ${shown(name, 60)}`, fields, () => save(read()));
}
