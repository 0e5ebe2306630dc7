// Finds large keys and the memory of each prefix in a sample. `MEMORY USAGE` and `TYPE` read no value, not even from disk.

import { decoded, fromBinary, shown, toBinary } from "./bytes.js";
import { typeName } from "./data-types.js";
import { button, element, failure, fill, link, note, select, table } from "./elements.js";
import { bar, keyLink, report } from "./report.js";
import { pipeline, pipelineIfPermitted, run } from "./requests.js";
import { counted, rounded, size } from "./units.js";

/**
 * Names have one character for each byte.
 * @typedef {object} Sample
 * @property {number} total the number of keys in the database
 * @property {boolean} isComplete
 * @property {Map<string, number>} sizes
 * @property {Map<string, string>} errors of the keys that could not be measured
 */

const [BATCH, ROWS_MAX] = [250, 20];
/** The first is the default. A few keys often hold most of the data, and only measuring all keys finds them. */
const LIMITS = [100_000, 10_000, 1000];

/**
 * Yields all keys, unless the database grows far beyond the limit meanwhile.
 * @param {number} limit
 */
async function* allKeys(limit) {
  let [cursor, count] = ["0", 0];
  do {
    const [next, keys] = (await run("SCAN", cursor, "COUNT", BATCH)).items;
    [cursor, count] = [next.text, count + keys.items.length];
    yield { keys: keys.items, isComplete: cursor === "0" };
  } while (cursor !== "0" && count <= 2 * limit);
}

/**
 * The beginning of a scan would be no fair sample: it covers few partitions, and hash tags put similar keys into one.
 * @param {number} limit
 */
async function* randomKeys(limit) {
  for (let count = 0; count < limit; count += BATCH) {
    const keys = await pipeline(Array(BATCH).fill(["RANDOMKEY"]));
    yield { keys: keys.filter((it) => !it.checked().isNull), isComplete: false };
  }
}

/**
 * @param {number} limit
 * @param {AbortSignal} signal
 * @param {(count: number) => void} showProgress
 */
async function takeSample(limit, signal, showProgress) {
  /** @type {Sample} */
  const sample = { total: (await run("DBSIZE")).number, isComplete: false, sizes: new Map(), errors: new Map() };
  for await (const { keys, isComplete } of sample.total <= limit ? allKeys(limit) : randomKeys(limit)) {
    signal.throwIfAborted();
    const replies = await pipelineIfPermitted(keys.map((key) => ["MEMORY", "USAGE", key.bytes]));
    for (const [index, reply] of replies.entries()) {
      const name = toBinary(keys[index].bytes);
      if (reply.isError) sample.errors.set(name, reply.text);
      else if (!reply.isNull) sample.sizes.set(name, reply.number);
    }
    sample.isComplete = isComplete;
    showProgress(sample.sizes.size);
  }
  return sample;
}

/** @param {Sample} sample */
function scope({ total, isComplete, sizes, errors }) {
  const count = sizes.size + errors.size;
  const extent = isComplete ? "The whole database: " : `A sample of ${count.toLocaleString()} of `;
  const caveat = "A sample misses rare large keys, so the totals may be far too low. 'coterie-ctl keys big' measures all keys.";
  const [reason] = errors.values();
  return [
    note(`${extent}${counted(isComplete ? count : total, "key")}. Sizes are those of one copy, and include what is on disk.`),
    isComplete ? "" : element("p", "warn", caveat),
    reason ? element("p", "warn", `${counted(errors.size, "key")} could not be measured: ${shown(reason)}`) : "",
  ];
}

/** @param {Uint8Array} prefix */
function prefixLink(prefix) {
  if (prefix.length === 0) return element("span", "quiet", "no prefix");
  const text = decoded(prefix);
  return text === null ? shown(prefix, 200) : link(shown(prefix, 200), "data", { prefix: text });
}

/**
 * @param {Sample} sample
 * @param {number} depth the highest number of colons in a prefix
 */
function byPrefix({ total, isComplete, sizes, errors }, depth) {
  /** @type {Map<string, {keys: number, bytes: number}>} */
  const groups = new Map();
  for (const [name, bytes] of sizes) {
    const prefix = [...name.split(":", depth + 1).slice(0, -1), ""].join(":");
    const group = groups.get(prefix) ?? { keys: 0, bytes: 0 };
    groups.set(prefix, { keys: group.keys + 1, bytes: group.bytes + bytes });
  }
  const [scale, about] = isComplete ? [1, ""] : [total / (sizes.size + errors.size), "≈ "];
  const top = [...groups].sort((a, b) => b[1].bytes - a[1].bytes).slice(0, ROWS_MAX);
  const rows = top.map(([prefix, { keys, bytes }]) => [
    prefixLink(fromBinary(prefix)),
    isComplete ? keys.toLocaleString() : `≈ ${rounded(Math.round(keys * scale))} (${keys.toLocaleString()} seen)`,
    bar(about + size(bytes * scale), bytes / top[0][1].bytes),
  ]);
  const rest = groups.size > ROWS_MAX ? note(`The largest ${ROWS_MAX} of ${groups.size.toLocaleString()} are listed.`) : "";
  return [table(["Prefix", "Keys", "Memory"], rows, ["data", "number", "number"]), rest];
}

/** @param {Sample} sample */
async function largest({ sizes, isComplete }) {
  const top = [...sizes].sort((a, b) => b[1] - a[1]).slice(0, ROWS_MAX);
  const types = await pipelineIfPermitted(top.map(([name]) => ["TYPE", fromBinary(name)]));
  const rows = top.map(([name, bytes], index) => [
    keyLink(fromBinary(name)),
    types[index].isError ? "–" : typeName(types[index].text),
    bar(size(bytes), bytes / top[0][1]),
  ]);
  return table([isComplete ? "Largest keys" : "Largest sampled keys", "Type", "Memory"], rows, ["data", "quiet", "number"]);
}

/** @param {AbortSignal} signal */
export function memorySample(signal) {
  const limit = Object.assign(select(LIMITS.map((it) => [`${it}`, `Up to ${counted(it, "key")}`])), { ariaLabel: "Sample size" });
  const depth = select([1, 2, 3].map((it) => [`${it}`, `Prefixes of ${counted(it, "part")}`]));
  depth.ariaLabel = "Length of prefixes";
  const body = element("div", "stack", note("Finds large keys and the memory of each prefix. A database with more keys is sampled."));
  async function analyze() {
    const showProgress = (/** @type {number} */ count) => fill(body, note(`${counted(count, "key")} measured…`));
    const sample = await takeSample(Number(limit.value), signal, showProgress);
    const prefixes = element("div", "stack");
    const group = () => fill(prefixes, ...byPrefix(sample, Number(depth.value)));
    depth.onchange = group;
    group();
    return [...scope(sample), sample.sizes.size > 0 ? element("div", "grid", prefixes, await largest(sample)) : ""];
  }
  const start = button("Analyze", async () => fill(body, ...(await analyze().catch((error) => [failure(error)]))));
  return report("Memory", [depth, limit, start], body);
}
