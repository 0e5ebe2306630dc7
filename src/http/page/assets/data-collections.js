// Hashes, lists, sets, sorted sets and arrays: the commands that read and change their rows.

import { bytesOf, shown, toBinary } from "./bytes.js";
import { bytesInput, checkEditable, edit, editExpiry, integerInput, numberInput, valueInput } from "./data-editor.js";
import { rowParts } from "./data-rows.js";
import { showButton } from "./data-strings.js";
import { addTo, checkDone, EXISTS, GONE, write, writeIf } from "./data-writes.js";
import { pipeline, run } from "./requests.js";
import { period } from "./units.js";

/** @typedef {import("./data-types.js").Type} Type */

const SCAN_STEPS = 20;
/** Larger values of fields are read only on request, since a cursor can't step over one that exceeds a reply. */
const FETCHED_BYTES_MAX = 16_384;
const LAST_ARRAY_INDEX = 2n ** 64n - 2n;

/**
 * @param {import("./data-rows.js").Rows & Omit<Type, "view">} type
 * @returns {Type}
 */
const collection = (type) => ({ ...type, view: (subject) => rowParts(subject, type) });

/** @param {import("./requests.js").Command} command which replies 0 if the element exists */
const addNew = async (command) => checkDone(await addTo(command), EXISTS);

/**
 * Returns the next names that match, in a bounded number of steps. A name without wildcards is looked up instead.
 * @param {string[]} words the commands that test and scan, and the options of the latter
 * @param {Uint8Array} key
 * @param {import("./data-rows.js").Page} page
 */
async function scan([test, command, ...options], key, { search, at = 0, count }) {
  if (!/[\\*?[]/.test(search)) return { names: (await run(test, key, search)).number ? [bytesOf(search)] : [] };
  for (let step = 1; ; step++) {
    const [cursor, { items }] = (await run(command, key, at, "MATCH", search, "COUNT", count * step, ...options)).items;
    at = cursor.text;
    if (at === "0" || items.length > 0 || step === SCAN_STEPS) {
      return { names: items.map((it) => it.bytes), next: at === "0" ? undefined : at };
    }
  }
}

/**
 * Returns a page by indexes, of which negative ones count from the end.
 * @param {string[]} words the commands for the length and a range, and the options of the latter
 * @param {Uint8Array} key
 * @param {import("./data-rows.js").Page} page
 */
async function range([measure, command, ...options], key, { search, at = search, count }) {
  const [index, length] = [Number(at), (await run(measure, key)).number];
  const first = index < 0 ? Math.max(length + index, 0) : index;
  const { items } = await run(command, key, first, first + count - 1, ...options);
  return { first, items, next: first + count < length ? first + count : undefined };
}

/**
 * @param {Uint8Array} key
 * @param {Uint8Array} name
 * @param {{value?: Uint8Array, length: number, ttl?: number}} field
 */
function fieldRow(key, name, { value, length, ttl }) {
  const [read, only] = [["HGET", key, name], ["FIELDS", 1, name]];
  const whole = async () => value ?? (await run(...read)).bytes;
  async function change() {
    checkEditable(length);
    const expected = await whole();
    await edit(`Edit ${shown(name, 60)}`, [valueInput(expected)], (it) =>
      writeIf({ read, expected }, ["HSETEX", key, "KEEPTTL", ...only, it]),
    );
  }
  const expire = () => editExpiry(name, (ms) => write(ms === null ? ["HPERSIST", key, ...only] : ["HPEXPIRE", key, ms, ...only]));
  const expiry = ttl === undefined ? "unknown" : ttl >= 0 ? period(ttl) : "";
  const cells = [name, value ?? showButton(length, whole), expiry];
  return { name, cells, changes: { Edit: change, Expiry: expire }, remove: () => run("HDEL", key, name) };
}

export const HASH = collection({
  name: "hash",
  noun: "field",
  length: ["HLEN", "field"],
  columns: { Field: "data", Value: "data", "Expires in": "number" },
  search: ["Field or pattern", "*"],
  inputs: () => [bytesInput("Field"), valueInput()],
  create: (key, name, value) => ["HSET", key, name, value],
  add: { "Add field": (key, name, value) => addNew(["HSETNX", key, name, value]) },
  async read(key, page) {
    const { names, next } = await scan(["HEXISTS", "HSCAN", "NOVALUES"], key, page);
    if (names.length === 0) return { rows: [], next };
    const [ttls, ...lengths] = await pipeline([
      ["HPTTL", key, "FIELDS", names.length, ...names],
      ...names.map((name) => ["HSTRLEN", key, name]),
    ]);
    const small = names.filter((_, index) => lengths[index].checked().number <= FETCHED_BYTES_MAX);
    const values = small.length > 0 ? (await run("HMGET", key, ...small)).items : [];
    const rows = names.flatMap((name, index) => {
      const [value, ttl] = [values[small.indexOf(name)], ttls.items[index]?.number];
      return value?.isNull ? [] : fieldRow(key, name, { value: value?.bytes, length: lengths[index].number, ttl });
    });
    return { rows, next };
  },
});

/**
 * Returns the row of an element whose index may be another's by the time that it is changed.
 * @param {string[]} commands that get and set it
 * @param {[key: Uint8Array, index: string]} place
 * @param {Uint8Array} expected
 * @param {import("./requests.js").Command[]} removal
 */
function indexedRow([get, set], [key, index], expected, removal) {
  const unchanged = { read: [get, key, index], expected };
  const change = () => edit(`Edit element ${index}`, [valueInput(expected)], (it) => writeIf(unchanged, [set, key, index, it]));
  return { name: index, cells: [index, expected], changes: { Edit: change }, remove: () => writeIf(unchanged, ...removal) };
}

export const LIST = collection({
  name: "list",
  noun: "element",
  length: ["LLEN", "element"],
  columns: { Index: "index", Value: "data" },
  search: ["From index", "0"],
  inputs: () => [valueInput()],
  create: (key, value) => ["RPUSH", key, value],
  add: { Prepend: (key, value) => write(["LPUSHX", key, value], GONE), Append: (key, value) => write(["RPUSHX", key, value], GONE) },
  async read(key, page) {
    const { first, items, next } = await range(["LLEN", "LRANGE"], key, page);
    // Lists remove only by value, so the element first gets one that no other has.
    const mark = `deleted-${crypto.getRandomValues(new Uint32Array(4)).join("-")}`;
    const rows = items.map(({ bytes }, offset) => {
      const index = String(first + offset);
      return indexedRow(["LINDEX", "LSET"], [key, index], bytes, [["LSET", key, index, mark], ["LREM", key, 1, mark]]);
    });
    return { rows, next };
  },
});

export const ARRAY = collection({
  name: "array",
  noun: "element",
  length: ["ARCOUNT", "element"],
  columns: { Index: "index", Value: "data" },
  search: ["From index", "0"],
  inputs: () => [integerInput("Index", "0"), valueInput()],
  create: (key, index, value) => ["ARSET", key, index, value],
  add: {
    "Add element": (key, index, value) =>
      addTo(["ARSET", key, index, value], { read: ["ARGET", key, index], expected: null, otherwise: EXISTS }),
  },
  async read(key, { search, at = search, count }) {
    const { items } = await run("ARSCAN", key, at, LAST_ARRAY_INDEX, "LIMIT", count);
    const rows = items.map(({ items: [{ text }, { bytes }] }) =>
      indexedRow(["ARGET", "ARSET"], [key, text], bytes, [["ARDEL", key, text]]),
    );
    const last = BigInt(rows[count - 1]?.name ?? LAST_ARRAY_INDEX);
    return { rows, next: last < LAST_ARRAY_INDEX ? last + 1n : undefined };
  },
});

/**
 * @param {Uint8Array} key
 * @param {Uint8Array} old
 * @param {Uint8Array} member
 */
async function replaceMember(key, old, member) {
  if (toBinary(old) === toBinary(member)) return;
  const isNew = { read: ["SISMEMBER", key, member], expected: 0, otherwise: EXISTS };
  // In this order, a set of one member keeps its expiry.
  await writeIf([{ read: ["SISMEMBER", key, old], expected: 1 }, isNew], ["SADD", key, member], ["SREM", key, old]);
}

export const SET = collection({
  name: "set",
  noun: "member",
  length: ["SCARD", "member"],
  columns: { Member: "data" },
  search: ["Member or pattern", "*"],
  inputs: () => [bytesInput("Member")],
  create: (key, member) => ["SADD", key, member],
  add: { "Add member": (key, member) => addNew(["SADD", key, member]) },
  async read(key, page) {
    const { names, next } = await scan(["SISMEMBER", "SSCAN"], key, page);
    const rows = names.map((name) => {
      const change = () => edit("Edit member", [bytesInput("Member", name, 4)], (it) => replaceMember(key, name, it));
      return { name, cells: [name], changes: { Edit: change }, remove: () => run("SREM", key, name) };
    });
    return { rows, next };
  },
});

export const SORTED_SET = collection({
  name: "sorted set",
  noun: "member",
  length: ["ZCARD", "member"],
  columns: { Rank: "index", Member: "data", Score: "number" },
  search: ["From member", ""],
  // A member may be a number too.
  start: "From rank",
  inputs: () => [bytesInput("Member"), numberInput("Score", "0")],
  create: (key, member, score) => ["ZADD", key, score, member],
  add: { "Add member": (key, member, score) => addNew(["ZADD", key, "NX", score, member]) },
  async read(key, page) {
    const rank = page.at !== undefined || page.search === "" ? undefined : await run("ZRANK", key, page.search);
    if (rank?.isNull) return { rows: [] };
    const { first, items, next } = await range(["ZCARD", "ZRANGE", "WITHSCORES"], key, { ...page, at: rank?.text ?? page.at ?? 0 });
    const rows = items.map(({ items: [{ bytes: name }, { text: score }] }, offset) => {
      const change = () =>
        edit(`Edit ${shown(name, 60)}`, [numberInput("Score", score)], (it) =>
          writeIf({ read: ["ZSCORE", key, name], expected: score }, ["ZADD", key, it, name]),
        );
      const cells = [String(first + offset), name, score];
      return { name, cells, changes: { Edit: change }, remove: () => run("ZREM", key, name) };
    });
    return { rows, next };
  },
});
