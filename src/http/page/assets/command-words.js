// Splits a line into arguments by the rules of redis-cli, and writes arguments so that they can be typed again.

import { bytesOf, fromBinary, shown, toBinary } from "./bytes.js";

/** @type {Record<string, string>} */
const ESCAPES = { n: "\n", r: "\r", t: "\t", b: "\b", a: "\x07" };
/** A word may end with a part in quotes. `\s` would also match a byte of a longer character. */
const WORD = /(?=[^ \t\r\n])([^ \t\r\n"']*)(?:"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\'|\\(?!'))*)')?(?:[ \t\r\n]+|$)/gsy;

/** @param {string} binary */
const unescaped = (binary) =>
  binary.replace(/\\(?:x([0-9a-fA-F]{2})|(.))/gs, (_, digits, character) =>
    digits ? String.fromCharCode(parseInt(digits, 16)) : (ESCAPES[character] ?? character),
  );

/** @param {string} line */
function scan(line) {
  const binary = toBinary(bytesOf(line.trimStart()));
  const matches = [...binary.matchAll(WORD)];
  return { matches, isComplete: matches.reduce((length, it) => length + it[0].length, 0) === binary.length };
}

/**
 * Returns the words up to the first whose quotes are not closed, or not followed by a space.
 * @param {string} line
 */
export function split(line) {
  const { matches, isComplete } = scan(line);
  const words = matches.map(([, bare, double = "", single = ""]) => bare + unescaped(double) + single.replaceAll("\\'", "'"));
  return { words: words.map(fromBinary), isComplete };
}

/** @param {string} text */
export const hasSeveralCommands = (text) => scan(text.trimEnd()).matches.some((it) => /[\r\n][ \t]*$/.test(it[0]));

/**
 * Returns words in the form in which names and options are compared.
 * @param {Uint8Array[]} words
 */
export const upperCase = (words) => words.map((word) => shown(word, 64).toUpperCase());

/** @param {Uint8Array} bytes */
export function quoted(bytes) {
  const escaped = toBinary(bytes).replace(/["\\\n\r\t]/g, (it) => JSON.stringify(it).slice(1, -1));
  return `"${shown(fromBinary(escaped), Infinity)}"`;
}

/** @param {import("./requests.js").Command} command */
export const lineOf = (command) => command.map((it) => quoted(bytesOf(it)).replace(/^"([^\s"'\\]+)"$/, "$1")).join(" ");
