// Turns typed numbers into the bytes of a vector.

import { shown } from "./bytes.js";
import { counted } from "./units.js";

/**
 * Returns the bits of a 16-bit float, which not all browsers can write.
 * @param {number} number
 * @param {number} fractionBits
 */
function shortFloat(number, fractionBits) {
  const lowest = 2 - 2 ** (14 - fractionBits);
  const exponent = Math.max(Math.floor(Math.log2(Math.abs(number))), lowest);
  const magnitude = Math.round((exponent - lowest + Math.abs(number) / 2 ** exponent) * 2 ** fractionBits);
  return (number < 0 ? 0x8000 : 0) | magnitude;
}

/** @type {Record<string, {fits: (number: number) => boolean, encode: (numbers: number[]) => ArrayBufferView}>} */
const TYPES = {
  FLOAT64: { fits: Number.isFinite, encode: (all) => Float64Array.from(all) },
  FLOAT32: { fits: (it) => Number.isFinite(Math.fround(it)), encode: (all) => Float32Array.from(all) },
  FLOAT16: { fits: (it) => Math.abs(it) <= 65504, encode: (all) => Uint16Array.from(all, (it) => shortFloat(it, 10)) },
  BFLOAT16: { fits: (it) => Math.abs(it) <= 3.39e38, encode: (all) => Uint16Array.from(all, (it) => shortFloat(it, 7)) },
  INT8: { fits: (it) => Int8Array.of(it)[0] === it, encode: (all) => Int8Array.from(all) },
  UINT8: { fits: (it) => Uint8Array.of(it)[0] === it, encode: (all) => Uint8Array.from(all) },
};

/**
 * @param {string} text numbers between spaces or commas, or a JSON array
 * @param {{type: string, dimensions: number}} vector
 */
export function vectorBytes(text, { type, dimensions }) {
  const words = text.split(/[\s,[\]]+/).filter(Boolean);
  if (words.length !== dimensions) throw new Error(`The vector needs ${counted(dimensions, "number")}, not ${words.length}.`);
  const misfit = words.find((it) => !TYPES[type].fits(Number(it)));
  if (misfit) throw new Error(`${shown(misfit, 40)} is not a number of the type ${type}.`);
  return new Uint8Array(TYPES[type].encode(words.map(Number)).buffer);
}
