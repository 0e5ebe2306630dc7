// Writes that overwrite nothing which the user has not seen, and the buttons that lead to them.

import { shown } from "./bytes.js";
import { button, confirmed, inOneDatabase } from "./elements.js";
import { pipeline, run, session } from "./requests.js";

/**
 * @typedef {import("./requests.js").Command} Command
 * @typedef {import("./bytes.js").Argument} Argument
 * @typedef {object} Condition
 * @property {Command} read a command whose first argument is the key
 * @property {Argument | null} expected its reply, or the last value within that
 * @property {string} [otherwise] the error
 */

export const CHANGED = "Another client has changed or removed this meanwhile. Nothing was written.";
export const EXISTS = "This exists already. Nothing was written.";

/** `WATCH` would need a connection that outlasts a request. The permissions come first, so that no write is half done. */
const COMPARE_AND_WRITE = `
local expected, commands, at = ARGV[1] == 'equal' and ARGV[2], {}, 3
while ARGV[at] do
  local command = {unpack(ARGV, at + 1, at + ARGV[at])}
  if not redis.acl_check_cmd(unpack(command)) then return redis.call(unpack(command)) end
  commands[#commands + 1], at = command, at + #command + 1
end
redis.setresp(3)
local found = redis.call(unpack(commands[1]))
while type(found) == 'table' do found = found.double or found[#found] end
if found ~= found then found = 'nan' elseif type(found) == 'number' then expected = tonumber(expected) end
if (found or false) ~= expected then return 0 end
local reply
for index = 2, #commands do reply = redis.call(unpack(commands[index])) end
return {reply or false}`;

/**
 * Throws if a reply says that its command has done nothing.
 * @param {import("./resp.js").Reply} reply
 */
export function checkDone(reply, otherwise = CHANGED) {
  const { kind, text } = (reply.kind === "*" ? reply.items[0] : reply)?.checked() ?? reply;
  // Null, no match of a path, zero, false, and the reply for a missing field of a hash.
  if (["_", "*", ":0", "#f", ":-2"].includes(kind + text)) throw new Error(otherwise);
}

/**
 * Runs a command that has a condition of its own.
 * @param {Command} command
 */
export const write = async (command, otherwise = CHANGED) => checkDone(await run(...command), otherwise);

/**
 * Checks a condition and runs some commands in one atomic step. Returns the reply of the last.
 * @param {Condition} condition
 * @param {Command[]} commands
 */
export async function writeIf({ read, expected, otherwise = CHANGED }, ...commands) {
  const words = [read, ...commands].flatMap((it) => [it.length, ...it]);
  const test = expected === null ? ["missing", ""] : ["equal", expected];
  const [reply] = await pipeline([["EVAL", COMPARE_AND_WRITE, 1, read[1], ...test, ...words]]);
  if (reply.isError && /^NOPERM.*'eval'/.test(reply.text)) {
    throw new Error(`${reply.text}. The console needs it to protect the changes of other clients.`);
  }
  if (reply.checked().kind !== "*") throw new Error(otherwise);
  return reply.items[0];
}

/**
 * Returns a button that changes the key and then shows it again, or nothing if the console is read-only.
 * @param {import("./data-pages.js").Subject} subject
 * @param {string} text
 * @param {() => Promise<unknown>} action
 * @param {Argument} [row] the name of the row that it is in
 */
export function changeButton({ refresh }, text, action, row) {
  if (!session.mayWrite) return "";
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
  changeButton(subject, "Delete", async () => (await confirmed(`Delete this ${what}?`, "Delete", shown(row))) && remove(), row);
