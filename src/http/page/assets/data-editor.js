// The dialog in which data is entered. No byte is lost between the server and its inputs.

import { bytesOf, decoded, hex, isText, shown, toBinary } from "./bytes.js";
import { Conflict } from "./data-writes.js";
import { button, confirmed, element, field, form, select, textArea, textInput } from "./elements.js";
import { UnknownOutcome, writing } from "./requests.js";
import { size, TIME_UNITS } from "./units.js";

/** @typedef {{element: HTMLElement, read: () => Uint8Array}} Input */

/** A request must hold both the old and the new value. */
export const EDITED_BYTES_MAX = 1_000_000;

const MAYBE_SAVED = "This has changed meanwhile, perhaps by your earlier save. Cancel to see it.";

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
 * Returns an input that refuses some values, since the server's error would not say which input is wrong, or why.
 * @param {Input} input
 * @param {(bytes: Uint8Array) => boolean} isValid
 * @param {string} complaint
 * @returns {Input}
 */
function validated(input, isValid, complaint) {
  function read() {
    const bytes = input.read();
    if (!isValid(bytes)) throw new Error(complaint);
    return bytes;
  }
  return { ...input, read };
}

/**
 * @param {string} label
 * @param {Uint8Array} [key]
 */
export const keyInput = (label, key) => validated(bytesInput(label, key), (it) => it.length > 0, "The key needs a name.");

/** @param {string} label */
export function numberInput(label, text = "", allowsNaN = false) {
  const number = /^[+-]?((\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?|inf(inity)?)$/i;
  const isValid = (/** @type {string} */ it) => number.test(it) || (allowsNaN && it.toLowerCase() === "nan");
  return validated(plainInput(label, text), (it) => isValid(toBinary(it)), `${label} must be a number, such as 3 or -1.5.`);
}

/** @param {string} label */
export const integerInput = (label, text = "") =>
  validated(plainInput(label, text), (it) => /^\d+$/.test(toBinary(it)), `${label} must be a whole number, such as 0 or 25.`);

/** @param {Uint8Array} bytes */
function isJson(bytes) {
  try {
    JSON.parse(decoded(bytes) ?? "");
    return true;
  } catch {
    return false;
  }
}

/** @param {Input} input */
export const asJsonInput = (input, mayBeEmpty = false) =>
  validated(
    input,
    (it) => isJson(it) || (mayBeEmpty && it.length === 0),
    'This is not valid JSON. Texts and names need double quotes, as in "tea" or {"count": 2}.',
  );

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
  let isInDoubt = false;
  await showDialog(title, (close) => {
    async function submit() {
      if (isInDoubt && !(await confirmed("Your earlier save may have taken effect. Save again?", "Save again"))) return;
      try {
        await (isSaved = writing(save).then(() => true));
        close();
      } catch (error) {
        isSaved = Promise.resolve(false);
        isInDoubt ||= error instanceof UnknownOutcome;
        throw isInDoubt && error instanceof Conflict ? new Error(MAYBE_SAVED) : error;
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
