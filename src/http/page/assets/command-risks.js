// Judges whether a command may destroy something, and whether a line may hold a password. In doubt, the answer is yes.

import { specOf, specs } from "./command-table.js";
import { split, upperCase } from "./command-words.js";
import { typeName } from "./data-types.js";
import { mayRun, pipeline } from "./requests.js";

/** Spares a user who may not read the command table a question before each of the common reads. */
const COMMON_READS = `DBSIZE ECHO EXISTS FT.INFO FT.SEARCH GET HGET HGETALL HLEN HMGET HSCAN INFO JSON.GET LLEN LRANGE MGET PING
  PTTL SCAN SCARD SISMEMBER SMEMBERS SSCAN STRLEN TS.GET TS.RANGE TTL TYPE XLEN XRANGE ZCARD ZRANGE ZSCAN ZSCORE`.split(/\s+/);
/** The table does not tell which administrative commands only report. */
const REPORTING = /^(ROLE|FT\._LIST|LASTSAVE|LATENCY (?!RESET).*)$| (GET|GETUSER|USERS|DRYRUN|LIST|LEN|STATUS|HELP)$/;
/** Commands that delete or replace, although they have no keys or the flags of their keys only say "update". */
const DELETING = /DEL|DROP|FLUSH|TRIM|POP|CLEAR|FORGET|SETID|RESET|EXPIRE|RESTORE|LOADCHUNK|\.MERGE|^(VREM|MOVE|ARRING|ITEM\.BATCH)$/;
/**
 * Options that make a command delete or replace.
 * @type {[command: RegExp, options: string[]][]}
 */
const DELETING_OPTIONS = [
  [/^XADD$/, ["MAXLEN", "MINID"]],
  [/^H?GETEX$/, ["EX", "PX", "EXAT", "PXAT"]],
  [/^(SORT|GEORADIUS|GEORADIUSBYMEMBER)$/, ["STORE", "STOREDIST"]],
  [/^(COPY|FUNCTION LOAD)$/, ["REPLACE"]],
  [/^ACL LOG$/, ["RESET"]],
  [/^TS\.ALTER$/, ["RETENTION"]],
  [/^FT\._?CREATE/, ["TEMPORARY"]],
];
const [DELETES, ADMINISTERS] = ["It may delete or replace data.", "It may change the server or the cluster."];

/**
 * Returns why to ask before a command, if there is a reason.
 * @param {string[]} words in upper case
 */
export function riskOf(words) {
  if (specs.size === 0) return COMMON_READS.includes(words[0]) ? undefined : "Without COMMAND, its effect is unknown.";
  const spec = specOf(words);
  // The server refuses what its table lacks.
  if (!spec || REPORTING.test(spec.name)) return undefined;
  const has = (/** @type {string[]} */ ...flags) => flags.some((it) => spec.flags.includes(it));
  const options = DELETING_OPTIONS.find(([command]) => command.test(spec.name))?.[1];
  if (options) return options.some((it) => words.includes(it)) ? DELETES : undefined;
  if (/^(EVAL|EVALSHA|FCALL|ITEM\.CALL)$/.test(spec.name)) return "A script may change or delete data.";
  if (has("admin", "@admin") || / (SET|KILL|FLUSH)$/.test(spec.name)) return ADMINISTERS;
  if (!has("write", "@write")) return undefined;
  // Whoever sets a string means to replace it, unless `overwrites` finds another type.
  const replaces = has("OW") && !has("@string");
  return replaces || has("RM", "delete", "@dangerous") || DELETING.test(spec.name) ? DELETES : undefined;
}

/** A request has room for as many. */
const PROBES_MAX = 2000;
const UNKNOWN_TARGET = "It may replace a value of another type.";

/**
 * Returns the commands that tell the types of the values which a command replaces.
 * @param {Uint8Array[]} words
 * @returns {import("./requests.js").Command[]}
 */
function probesOf(words) {
  const [[name, ...names], rest] = [upperCase(words), words.slice(1)];
  const types = (/** @type {Uint8Array[]} */ pairs) => pairs.filter((_, at) => at % 2 === 0).map((key) => ["TYPE", key]);
  // With NX nothing is replaced, and with GET only a string.
  if (name === "SET") return names.slice(2).some((it) => it === "NX" || it === "GET") ? [] : types(rest.slice(0, 1));
  if (name === "SETEX" || name === "PSETEX") return types(rest.slice(0, 1));
  if (name === "MSET") return types(rest);
  if (name === "MSETEX") return types(rest.slice(1, 1 + 2 * Number(names[0])));
  if (name === "JSON.SET") return rest.length < 3 || names.slice(3).includes("NX") ? [] : [["JSON.TYPE", rest[0], rest[1]]];
  if (name === "JSON.MSET") return rest.flatMap((path, at) => (at % 3 === 1 ? [["JSON.TYPE", rest[at - 1], path]] : []));
  return [];
}

/**
 * @param {import("./resp.js").Reply} reply
 * @returns {string[]}
 */
const leaves = (reply) => (reply.kind === "*" ? reply.items.flatMap(leaves) : [reply.text]);

/**
 * Returns why to ask before a command that replaces more than a string or a single JSON value, as the data is now.
 * @param {Uint8Array[]} words
 */
export async function overwrites(words) {
  const probes = probesOf(words);
  if (probes.length === 0) return undefined;
  const isJson = probes[0][0] === "JSON.TYPE";
  if (probes.length > PROBES_MAX || !mayRun(isJson ? "json.type" : "type")) return UNKNOWN_TARGET;
  const replies = await pipeline(probes);
  if (replies.some((it) => it.isError && it.text.startsWith("NOPERM"))) return UNKNOWN_TARGET;
  // The write itself finds a wrong type or path.
  const types = replies.filter((it) => !it.isError || !/^(ERR|WRONGTYPE|Existing key)/.test(it.text)).flatMap((it) => leaves(it.checked()));
  const lost = types.find((it) => (isJson ? ["object", "array"].includes(it) : !["none", "string"].includes(it)));
  return lost && `It replaces a whole ${isJson ? `JSON ${lost}` : `value of the type ${typeName(lost)}`}.`;
}

/**
 * A line that is not understood may be a mistyped `AUTH`, or a password by itself.
 * @param {string} line
 */
export function mayHoldPassword(line) {
  const { words, isComplete } = split(line);
  if (!isComplete || /pass|pwd|secret|token|auth2?\b|:\/\/\S*@/i.test(line)) return true;
  const names = upperCase(words);
  const spec = specOf(names);
  if (!spec) return ![...COMMON_READS, "HELP"].includes(names[0]);
  if (REPORTING.test(spec.name) && names[0] !== "ACL") return false;
  const isAdministrative = spec.flags.includes("admin") || spec.flags.includes("no_auth");
  return isAdministrative || /^(ACL|CONFIG|MIGRATE|MODULE|SENTINEL|COTERIE\.)/.test(spec.name);
}
