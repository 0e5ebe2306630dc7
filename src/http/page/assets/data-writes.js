// Writes that overwrite nothing which the user has not seen, and the buttons that lead to them.

import { shown } from "./bytes.js";
import { button, confirmed, inOneDatabase } from "./elements.js";
import { mayEdit, pipeline, run, writing } from "./requests.js";

/**
 * @typedef {import("./requests.js").Command} Command
 * @typedef {import("./bytes.js").Argument} Argument
 * @typedef {object} Condition
 * @property {Command} read a command whose first argument is the key
 * @property {Argument | null} expected its reply, or the last value within that
 * @property {boolean} [isDigest] whether `expected` is the reply to `digestOf(read)` instead
 * @property {string} [otherwise] the error
 */

export const CHANGED = "Another client has changed or removed this meanwhile. Nothing was written.";
export const EXISTS = "This exists already. Nothing was written.";
export const GONE = "This key has expired or was deleted meanwhile. Nothing was written.";

/** A write was not made, since the data is not as the user has seen it. */
export class Conflict extends Error {}

/** `WATCH` would need a connection that outlasts a request. The permissions come first, so that no write is half done. */
const COMPARE_AND_WRITE = `
local conditions, commands, at = tonumber(ARGV[1]), {}, 2 * ARGV[1] + 2
while ARGV[at] do
  local command = {unpack(ARGV, at + 1, at + ARGV[at])}
  if not redis.acl_check_cmd(unpack(command)) then return redis.call(unpack(command)) end
  commands[#commands + 1], at = command, at + #command + 1
end
redis.setresp(3)
for index = 1, conditions do
  local test, found = ARGV[2 * index], redis.call(unpack(commands[index]))
  local expected = test ~= 'missing' and ARGV[2 * index + 1]
  while type(found) == 'table' do found = found.double or found[#found] end
  if found ~= found then found = 'nan' elseif type(found) == 'number' then expected = tonumber(expected) end
  if found and test == 'digest' then found = redis.sha1hex(found) end
  if (found or false) ~= expected then return index end
end
local reply
for index = conditions + 1, #commands do reply = redis.call(unpack(commands[index])) end
return {reply or false}`;

/**
 * Returns a command that replies with the digest of another's reply.
 * @param {Command} read
 */
export const digestOf = (read) =>
  ["EVAL", "#!lua flags=no-writes\nreturn redis.sha1hex(redis.call(unpack(ARGV)) or '')", 1, read[1], ...read];

/**
 * Throws if a reply says that its command has done nothing.
 * @param {import("./resp.js").Reply} reply
 */
export function checkDone(reply, otherwise = CHANGED) {
  const { kind, text } = (reply.kind === "*" ? reply.items[0] : reply)?.checked() ?? reply;
  // Null, no match of a path, zero, false, and the reply for a missing field of a hash.
  if (["_", "*", ":0", "#f", ":-2"].includes(kind + text)) throw new Conflict(otherwise);
}

/**
 * Runs a command that has a condition of its own.
 * @param {Command} command
 */
export const write = async (command, otherwise = CHANGED) => checkDone(await run(...command), otherwise);

/**
 * Checks conditions on one key and runs some commands in one atomic step. Returns the reply of the last.
 * @param {Condition | Condition[]} conditions
 * @param {Command[]} commands
 */
export async function writeIf(conditions, ...commands) {
  const all = [conditions].flat();
  const tests = all.flatMap((it) => (it.expected === null ? ["missing", ""] : [it.isDigest ? "digest" : "equal", it.expected]));
  const words = [...all.map((it) => it.read), ...commands].flatMap((it) => [it.length, ...it]);
  const [reply] = await pipeline([["EVAL", COMPARE_AND_WRITE, 1, all[0].read[1], all.length, ...tests, ...words]]);
  if (reply.isError && /^NOPERM.*'eval'/.test(reply.text)) {
    throw new Error(`${reply.text}. The console needs it to protect the changes of other clients.`);
  }
  // The user has written no script.
  if (reply.isError) throw new Error(reply.text.replace(/ script: \w+, on @user_script:\d+\.$/, ""));
  if (reply.kind !== "*") throw new Conflict(all[reply.number - 1].otherwise ?? CHANGED);
  return reply.items[0];
}

/**
 * Runs a command that would create its key anew, without the other elements and the expiry, only if that still exists.
 * @param {Command} command
 * @param {Condition[]} conditions
 */
export const addTo = (command, ...conditions) =>
  writeIf([{ read: ["EXISTS", command[1]], expected: 1, otherwise: GONE }, ...conditions], command);

/**
 * Returns a button that changes the key and then shows it again, or nothing if the console is read-only.
 * @param {import("./data-pages.js").Subject} subject
 * @param {string} text
 * @param {() => Promise<unknown>} action
 * @param {Argument} [row] the name of the row that it is in
 */
export function changeButton({ refresh }, text, action, row) {
  if (!mayEdit()) return "";
  const made = button(text, () => inOneDatabase(action).then(refresh), row === undefined ? "" : "plain");
  made.classList.toggle("bad", text === "Delete");
  if (row !== undefined) made.ariaLabel = `${text} ${shown(row, 200)}`;
  return made;
}

/**
 * @param {import("./data-pages.js").Subject} subject
 * @param {string} what
 * @param {Argument} row
 * @param {() => Promise<unknown>} remove
 */
export const deleteButton = (subject, what, row, remove) =>
  changeButton(subject, "Delete", async () => (await confirmed(`Delete this ${what}?`, "Delete", shown(row))) && writing(remove), row);
