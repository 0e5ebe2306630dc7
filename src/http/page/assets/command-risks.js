// Judges whether a command may destroy something, and whether a line may hold a password. In doubt, the answer is yes.

import { specOf, specs } from "./command-table.js";
import { split, upperCase } from "./command-words.js";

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
  // Whoever sets a string means to replace it.
  const replaces = has("OW") && !has("@string");
  return replaces || has("RM", "delete", "@dangerous") || DELETING.test(spec.name) ? DELETES : undefined;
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
