// Runs the lines of the command line. It has no connection, so transactions and `SELECT` are the page's own work.

import { shown } from "./bytes.js";
import { overwrites, riskOf } from "./command-risks.js";
import { help, loadSpecs, specOf } from "./command-table.js";
import { lineOf, split, upperCase } from "./command-words.js";
import { byId, confirmed } from "./elements.js";
import { replyText } from "./reply-text.js";
import { mayEdit, pipeline, runOnNodes, session, transaction, writing } from "./requests.js";

/** @typedef {{text: string, tone?: "bad" | "quiet", milliseconds?: number}} Outcome */

const OTHER_DATABASE = "Not run, since another database was selected while this line waited.";

/**
 * The open transaction.
 * @type {{database: number, commands: Uint8Array[][]} | undefined}
 */
let queue;

export const promptText = () => `db${session.database}${queue ? "(TX)" : ""}>`;

/**
 * @param {string} name
 * @param {Uint8Array[][]} commands
 */
async function isWanted(name, commands) {
  const database = session.database;
  /** @type {(string | undefined)[]} */
  const risks = [];
  try {
    for (const words of commands) risks.push(riskOf(upperCase(words)) ?? (mayEdit() ? await overwrites(words) : undefined));
  } catch (error) {
    throw new Error(`Not run, since the value that it replaces can't be checked: ${/** @type {Error} */ (error).message}`, { cause: error });
  }
  if (database !== session.database) throw new Error(OTHER_DATABASE);
  const lines = commands.filter((_, index) => risks[index]).map((it) => shown(lineOf(it)));
  const reasons = [...new Set(risks.filter(Boolean))].join(" ");
  return lines.length === 0 || confirmed(`Run ${name}? ${reasons}`, "Run", lines.join("\n"));
}

/**
 * @param {() => Promise<import("./resp.js").Reply>} send
 * @returns {Promise<Outcome>}
 */
async function timed(send) {
  const start = performance.now();
  const reply = await writing(send);
  return { milliseconds: performance.now() - start, text: replyText(reply), tone: reply.isError ? "bad" : undefined };
}

/**
 * @param {string} name `MULTI`, `EXEC` or `DISCARD`
 * @param {number} selected the database
 * @returns {Promise<Outcome>}
 */
async function controlTransaction(name, selected) {
  if (name === "MULTI") {
    if (queue) throw new Error("ERR MULTI calls can not be nested");
    queue = { database: selected, commands: [] };
    return { text: "OK" };
  }
  if (!queue) throw new Error(`ERR ${name} without MULTI`);
  const { database, commands } = queue;
  if (name === "EXEC") {
    if (database !== session.database) throw new Error(`MULTI began in database ${database}. Choose that again, or DISCARD.`);
    if (!(await isWanted("this transaction", commands))) return { text: "Not run. MULTI is still open.", tone: "quiet" };
  }
  queue = undefined;
  if (name === "DISCARD") return { text: "OK" };
  return commands.length === 0 ? { text: "(empty array)" } : timed(() => transaction(commands));
}

/** @param {string} number */
function selectDatabase(number) {
  if (!/^\d+$/.test(number) || Number(number) >= session.databases) {
    throw new Error(`SELECT takes a number from 0 to ${session.databases - 1}.`);
  }
  if (session.deniedDatabases.includes(Number(number))) throw new Error(`This user has no permission for database ${number}.`);
  if (byId("database").hasAttribute("disabled")) throw new Error("Not run, since the console is still changing this database.");
  Object.assign(byId("database"), { value: number }).dispatchEvent(new Event("change"));
  return { text: "OK" };
}

/** @param {Uint8Array[]} words */
async function listClients(words) {
  const start = performance.now();
  const answers = await runOnNodes(words.map((it) => new TextDecoder().decode(it)));
  const milliseconds = performance.now() - start;
  const parts = answers.map((it) => `# ${it.address}\n${it.reply ? replyText(it.reply) || "(none)" : `(error) ${it.failure}`}`);
  return { text: parts.join("\n"), milliseconds };
}

/**
 * @param {string} line
 * @param {number} database that was selected when the line was entered
 * @returns {Promise<Outcome>}
 */
export async function runLine(line, database) {
  const { words, isComplete } = split(line);
  if (!isComplete) throw new Error("A quote is not closed, or not followed by a space.");
  await loadSpecs();
  const names = upperCase(words);
  const [name, ...rest] = names;
  if (name === "HELP") return { text: help(rest) };
  if (["MULTI", "EXEC", "DISCARD"].includes(name)) {
    if (rest.length > 0) throw new Error(`ERR wrong number of arguments for '${name.toLowerCase()}' command`);
    return controlTransaction(name, database);
  }
  if (queue) {
    queue.commands.push(words);
    return { text: "QUEUED" };
  }
  if (database !== session.database) throw new Error(OTHER_DATABASE);
  if (name === "SELECT") return selectDatabase(rest.join(" "));
  if (name === "CLIENT" && rest[0] === "LIST") return listClients(words);
  if (!(await isWanted(specOf(names)?.name ?? name, [words]))) return { text: "Not run.", tone: "quiet" };
  return timed(async () => (await pipeline([words]))[0]);
}
