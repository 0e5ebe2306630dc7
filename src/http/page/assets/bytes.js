// Converts between the bytes of keys and values, and text that can be shown or put into an address.

/** @typedef {Uint8Array | string | number | bigint} Argument */

const STRICT = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
/** Characters that are invisible or turn the text around, apart from line breaks and tabs. */
const DECEPTIVE = /[^\P{Cc}\n\t]|[\u200b\u200e\u200f\ufeff\u061c\u202a-\u202e\u2066-\u2069]/gu;

/** @param {Argument} argument */
export const bytesOf = (argument) => (argument instanceof Uint8Array ? argument : new TextEncoder().encode(String(argument)));

/**
 * Returns a string with one character for each byte, which suits maps and comparisons.
 * @param {Uint8Array} bytes
 */
export const toBinary = (bytes) => Array.from(bytes, (byte) => String.fromCharCode(byte)).join("");

/** @param {string} binary */
export const fromBinary = (binary) => Uint8Array.from(binary, (character) => character.charCodeAt(0));

/** @param {Argument} argument */
export const toBase64 = (argument) => btoa(toBinary(bytesOf(argument)));

/** @param {string} base64 */
export const fromBase64 = (base64) => fromBinary(atob(base64));

/** @param {number} byte */
export const hex = (byte) => byte.toString(16).padStart(2, "0");

/**
 * Returns `null` unless the bytes are UTF-8.
 * @param {Uint8Array} bytes
 */
export function decoded(bytes) {
  try {
    return STRICT.decode(bytes);
  } catch {
    return null;
  }
}

/**
 * Returns whether bytes survive being edited as text.
 * @param {Uint8Array} bytes
 */
export const isText = (bytes) => decoded(bytes)?.search(DECEPTIVE) === -1;

/** @param {Uint8Array} bytes */
const escaped = (bytes) => Array.from(bytes, (byte) => `\\x${hex(byte)}`).join("");

/**
 * Returns the beginning of a key or value as text, in which binary and deceptive parts are written as `\xNN`.
 * @param {Argument} argument
 */
export function shown(argument, limit = 1024) {
  const bytes = bytesOf(argument);
  let end = Math.min(limit, bytes.length);
  while (end > limit - 3 && (bytes[end] & 0xc0) === 0x80) end--;
  const head = bytes.subarray(0, end);
  const text = decoded(head) ?? toBinary(head).replace(/[^ -~]/g, (it) => escaped(fromBinary(it)));
  const rest = end < bytes.length ? `… (${(bytes.length - end).toLocaleString()} more bytes)` : "";
  return text.replace(DECEPTIVE, (it) => escaped(bytesOf(it))) + rest;
}
