// Writes replies much as redis-cli does, with JSON indented and a limit on their length.

import { decoded, shown } from "./bytes.js";
import { quoted } from "./command-words.js";
import { counted } from "./units.js";

/** @typedef {import("./resp.js").Reply} Reply */

export const SHOWN_BYTES_MAX = 128 << 10;
const [ELEMENTS_MAX, DEPTH_MAX] = [1000, 16];
/** @type {Record<string, string>} */
const COLLECTIONS = { "*": "array", ">": "array", "~": "set", "%": "map" };
/** @type {Record<string, string>} */
const LABELS = { ":": "(integer) ", ",": "(double) ", "(": "(big number) ", "-": "(error) ", "!": "(error) " };

/**
 * Indents a JSON object or array, and returns nothing for other bytes. Only white space changes, so numbers keep their digits.
 * @param {Uint8Array} bytes
 */
export function indentedJson(bytes) {
  const text = bytes.length <= SHOWN_BYTES_MAX ? decoded(bytes) : null;
  if (!text || !/^\s*[[{]/.test(text)) return undefined;
  try {
    JSON.parse(text);
  } catch {
    return undefined;
  }
  let depth = 0;
  const newLine = (/** @type {number} */ step) => `\n${"  ".repeat(Math.min((depth += step), DEPTH_MAX))}`;
  const indented = text.replace(/"(?:[^"\\]|\\.)*"|\[\]|\{\}|[[\]{},:]|\s+/g, (token) => {
    if (token === "{" || token === "[") return token + newLine(1);
    if (token === "}" || token === "]") return newLine(-1) + token;
    if (token === ",") return token + newLine(0);
    return token === ":" ? ": " : token.trim();
  });
  return shown(indented, Infinity);
}

/** @param {Uint8Array} bytes */
function stringText(bytes) {
  if (bytes.length <= SHOWN_BYTES_MAX) return indentedJson(bytes) ?? quoted(bytes);
  // A cut within a character would make all of the text look binary.
  const heads = [0, 1, 2, 3].map((less) => bytes.subarray(0, SHOWN_BYTES_MAX - less));
  const head = heads.find(decoded) ?? heads[0];
  return `${quoted(head)}… (${counted(bytes.length - head.length, "more byte")})`;
}

/** @param {Reply} reply */
function scalarText(reply) {
  if (reply.isNull) return "(nil)";
  if (reply.kind === "#") return reply.text === "t" ? "(true)" : "(false)";
  if (reply.kind === "$") return stringText(reply.bytes);
  const lines = decoded(reply.bytes)?.replaceAll("\r\n", "\n").trimEnd();
  return (LABELS[reply.kind] ?? "") + shown(lines ?? reply.bytes, SHOWN_BYTES_MAX);
}

/**
 * @param {string} label
 * @param {string} text
 */
const hanging = (label, text) => label + text.replaceAll("\n", `\n${" ".repeat(label.length)}`);

/**
 * @param {Reply} reply
 * @param {{elements: number, characters: number}} room that is left in the whole reply
 * @returns {string}
 */
export function replyText(reply, room = { elements: ELEMENTS_MAX, characters: SHOWN_BYTES_MAX }, depth = 0) {
  if (!COLLECTIONS[reply.kind]) {
    const text = scalarText(reply);
    room.characters -= text.length;
    return text;
  }
  const [width, mark] = reply.kind === "%" ? [2, "#"] : [1, reply.kind === "~" ? "~" : ")"];
  const count = reply.items.length / width;
  const digits = String(Math.min(count, ELEMENTS_MAX)).length;
  const lines = [];
  for (let index = 0; index < count && depth < DEPTH_MAX && room.characters > 0 && room.elements-- > 0; index++) {
    const parts = reply.items.slice(index * width, (index + 1) * width).map((it) => replyText(it, room, depth + 1));
    lines.push(hanging(`${String(index + 1).padStart(digits)}${mark} `, parts.join(parts[1]?.includes("\n") ? " =>\n" : " => ")));
  }
  if (lines.length < count) lines.push(`… (${counted(count - lines.length, "more element")})`);
  return lines.join("\n") || `(empty ${COLLECTIONS[reply.kind]})`;
}
