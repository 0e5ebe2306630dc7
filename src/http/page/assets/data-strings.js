// Strings, and the long or binary elements of other types, in pages of text or hex, or as indented JSON.

import { hex, isText, shown, toBinary } from "./bytes.js";
import { edit, EDITED_BYTES_MAX, showParts, valueInput } from "./data-editor.js";
import { paged, toolbar } from "./data-pages.js";
import { changeButton, write, writeIf } from "./data-writes.js";
import { button, element, field, note, select } from "./elements.js";
import { indentedJson, SHOWN_BYTES_MAX } from "./reply-text.js";
import { run } from "./requests.js";
import { size } from "./units.js";

const [PAGE_BYTES, LINE_BYTES, CELL_BYTES] = [8192, 16, 200];

/**
 * Carriage returns can't be edited as text, but don't make it binary.
 * @param {Uint8Array} bytes
 */
const isReadable = (bytes) => isText(bytes.filter((it) => it !== 13));

/**
 * @param {Uint8Array} bytes
 * @param {number} offset
 */
function dump(bytes, offset) {
  const lines = Array.from({ length: Math.ceil(bytes.length / LINE_BYTES) }, (_, index) => {
    const line = bytes.subarray(index * LINE_BYTES, (index + 1) * LINE_BYTES);
    const address = (offset + index * LINE_BYTES).toString(16).padStart(8, "0");
    return `${address}  ${Array.from(line, hex).join(" ").padEnd(3 * LINE_BYTES)} ${toBinary(line).replace(/[^ -~]/g, ".")}`;
  });
  return lines.join("\n");
}

/**
 * Returns the whole value indented, if it is a JSON object or array that is short enough for one page.
 * @param {Uint8Array} head the bytes of the first page, and one more if there is one
 * @param {(first: number, last: number) => Promise<Uint8Array>} read
 */
async function asJson(head, read) {
  if (!/^\s*[[{]/.test(toBinary(head))) return undefined;
  return indentedJson(head.length > PAGE_BYTES ? await read(0, SHOWN_BYTES_MAX) : head);
}

/**
 * @param {(first: number, last: number) => Promise<Uint8Array>} read
 * @param {(page: Uint8Array, offset: number) => import("./elements.js").Content} [action]
 */
function bytePages(read, action) {
  const format = select([["", "automatic"], ["text", "text"], ["hex", "hex"]]);
  const start = Object.assign(element("input", ""), { type: "number", min: 0, placeholder: "0" });
  const pages = paged(async (position = Math.max(Math.floor(Number(start.value)), 0)) => {
    const offset = Number(position);
    const bytes = await read(offset, offset + PAGE_BYTES);
    const json = !format.value && offset === 0 ? await asJson(bytes, read) : undefined;
    if (json) {
      const remark = note('This JSON is indented for reading. "Show as text" has the stored white space.');
      const buttons = toolbar(action?.(bytes.subarray(0, PAGE_BYTES), 0) ?? "").element;
      return { content: element("div", "stack", element("pre", "data scrolls", json), remark, buttons) };
    }
    // A page of text ends between two characters.
    let end = PAGE_BYTES;
    while (end > PAGE_BYTES - 3 && (bytes[end] & 0xc0) === 0x80) end--;
    const isHex = format.value ? format.value === "hex" : !isReadable(bytes.subarray(0, end));
    const page = bytes.subarray(0, isHex ? PAGE_BYTES : end);
    const text = element("pre", `data scrolls ${isHex ? "dump" : ""}`, isHex ? dump(page, offset) : shown(page, PAGE_BYTES));
    const buttons = toolbar(action?.(page, offset) ?? "").element;
    const content = element("div", "stack", page.length > 0 ? text : note("No bytes."), buttons);
    return { content, next: page.length < bytes.length ? offset + page.length : undefined };
  });
  format.addEventListener("change", () => (format.value ? pages.load() : pages.restart()));
  start.addEventListener("change", pages.restart);
  return [toolbar(field("Show as", format), field("From byte", start)), pages];
}

/**
 * Returns a button that shows a whole element.
 * @param {number} length
 * @param {() => Promise<Uint8Array>} read
 */
export function showButton(length, read) {
  async function show() {
    const bytes = await read();
    await showParts("Value", bytePages(async (first, last) => bytes.subarray(first, last + 1)));
  }
  return button(`Show ${size(length)}`, show, "plain");
}

/**
 * Returns an element for a table.
 * @param {Uint8Array} bytes
 */
export function cell(bytes) {
  const isWhole = bytes.length <= CELL_BYTES && isReadable(bytes);
  return element("span", "", shown(bytes, CELL_BYTES), isWhole ? "" : showButton(bytes.length, async () => bytes));
}

/**
 * Edits the whole string, or one page of a string that is too long for that.
 * @param {Uint8Array} key
 * @param {Uint8Array} page
 * @param {number} offset
 */
async function editString(key, page, offset) {
  const { bytes } = await run("GETRANGE", key, 0, EDITED_BYTES_MAX);
  if (bytes.length <= EDITED_BYTES_MAX) {
    return edit("Edit string", [valueInput(bytes)], (value) => write(["SET", key, value, "IFEQ", bytes, "KEEPTTL"]));
  }
  const last = offset + page.length - 1;
  return edit(`Overwrite bytes ${offset} to ${last}`, [valueInput(page)], (value) => {
    if (value.length !== page.length) throw new Error(`This page must keep its ${page.length} bytes, but has ${value.length}.`);
    return writeIf({ read: ["GETRANGE", key, offset, last], expected: page }, ["SETRANGE", key, offset, value]);
  });
}

/** @type {import("./data-types.js").Type} */
export const STRING = {
  name: "string",
  length: ["STRLEN", "byte"],
  inputs: () => [valueInput()],
  create: (key, value) => ["SET", key, value, "NX"],
  onlyCreates: true,
  view: (subject) =>
    bytePages(
      async (first, last) => (await run("GETRANGE", subject.key, first, last)).bytes,
      (page, offset) => changeButton(subject, "Edit", () => editString(subject.key, page, offset)),
    ),
};
