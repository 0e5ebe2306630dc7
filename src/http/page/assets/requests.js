// Asks the node that served the console, and runs commands there as the user who logged in.

import { bytesOf, fromBase64, toBase64 } from "./bytes.js";
import { decode, Reply } from "./resp.js";

/** @typedef {import("./bytes.js").Argument[]} Command */

/** Longer than the node itself waits for a command. */
const ANSWERED_WITHIN_MS = 15_000;

/** The answer of `/api/session`, and the selected database. */
export const session = {
  user: "",
  hasLoggedIn: false,
  deniedCommands: /** @type {string[]} */ ([]),
  deniedDatabases: /** @type {number[]} */ ([]),
  isUnrestricted: false,
  hasWriteCommands: false,
  mayWrite: false,
  isStandby: false,
  isFenced: false,
  databases: 1,
  apiHasTls: false,
  partitions: 256,
  apiPort: /** @type {number | null} */ (null),
  database: 0,
};

/** Aborts at a logout, and when the node no longer accepts the login. */
export const loggedIn = new AbortController();

/** @param {string} command such as "config|get". The user's rules may still refuse its keys. */
export const mayRun = (command) => !session.deniedCommands.includes(command);

export const mayEdit = () => session.mayWrite && session.hasWriteCommands && !session.isStandby && !session.isFenced;

export function whyReadOnly() {
  if (session.isStandby) return "This is a standby. To change data, open the console of its primary.";
  if (session.isFenced) return "This region's standby was promoted. To change data, open the console of the new primary.";
  if (!session.hasWriteCommands) return `The user ${session.user} has no permission to change data.`;
  return "The console is read-only. To change data, set 'console-writes yes' on this node.";
}

/** The node has refused a request, with its own sentence. */
export class Refusal extends Error {
  /**
   * @param {number} status
   * @param {string} message
   */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

export class NoAnswer extends Error {
  message = "This node does not answer.";
}

/** A write has failed in a way that does not say whether it was executed. */
export class UnknownOutcome extends Error {}

/**
 * `fetch` refuses an address with a password in it, which that of the page may have.
 * @param {string} path
 */
export const routeAddress = (path) => new URL(`api/${path}`, location.origin + location.pathname);

/** @returns {never} */
function unanswered() {
  throw new NoAnswer();
}

/**
 * Returns the body of the answer.
 * @param {string} path
 * @param {{method?: string, headers?: Record<string, string>, body?: string}} [options]
 */
async function send(path, options) {
  // Without this header, a refused login would make the browser ask for another, and leave the data in view meanwhile.
  const headers = { ...options?.headers, ...(session.hasLoggedIn && { "X-Requested-With": "console" }) };
  const signal = AbortSignal.timeout(ANSWERED_WITHIN_MS);
  const response = await fetch(routeAddress(path), { ...options, headers, signal }).catch(unanswered);
  if (response.status === 401) loggedIn.abort();
  const body = new Response(await response.arrayBuffer().catch(unanswered));
  if (!response.ok) throw new Refusal(response.status, (await body.text()).trim() || response.statusText);
  return body;
}

/**
 * Runs a write, and turns the errors after which it may have taken effect into `UnknownOutcome`.
 * @template Result
 * @param {() => Promise<Result>} write
 */
export async function writing(write) {
  try {
    return await write();
  } catch (error) {
    // A proxy answers 502 or 504 for a reply that it has lost.
    const isLost = error instanceof NoAnswer || (error instanceof Refusal && [502, 504].includes(error.status));
    if (!isLost && !(error instanceof Error && error.message.startsWith("NOQUORUM"))) throw error;
    const reason = isLost ? "No reply arrived from this node." : "Too few replicas have answered.";
    throw new UnknownOutcome(`${reason} A write may still have taken effect.`, { cause: error });
  }
}

/**
 * @param {string} name
 * @param {Record<string, string>} parameters
 */
export const ask = async (name, parameters = {}) => (await send(`${name}?${new URLSearchParams(parameters)}`)).json();

/**
 * @param {string} name
 * @param {object} body
 */
export const post = (name, body) => send(name, { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) });

/** @param {Command[]} commands */
const encoded = (commands) => ({ db: session.database, commands: commands.map((it) => it.map(toBase64)) });

/**
 * @param {Command[]} commands
 * @param {boolean} isAtomic
 */
async function execute(commands, isAtomic) {
  const response = await post("commands", { ...encoded(commands), isAtomic });
  return decode(new Uint8Array(await response.arrayBuffer()));
}

/**
 * Runs up to 2,000 commands in their order. Their errors are among the replies.
 * @param {Command[]} commands
 */
export const pipeline = async (commands) => (commands.length > 0 ? execute(commands, false) : []);

/** The reply of `pipelineIfPermitted` for a command that it has left out. */
export const NOT_PERMITTED = new Reply("-", bytesOf("This user lacks the permission."), []);

/**
 * Runs those commands that the user may. This is for the console's own reads, whose refusals would flood `ACL LOG`.
 * @param {Command[]} commands
 */
export async function pipelineIfPermitted(commands) {
  if (session.isUnrestricted || commands.length === 0) return pipeline(commands);
  /** @type {boolean[]} */
  const isPermitted = await (await post("permitted", encoded(commands))).json();
  const replies = (await pipeline(commands.filter((_, index) => isPermitted[index]))).values();
  return isPermitted.map((it) => (it && replies.next().value) || NOT_PERMITTED);
}

/**
 * Runs commands atomically, and returns the reply of `EXEC`.
 * @param {Command[]} commands
 */
export const transaction = async (commands) => (await execute(commands, true))[0];

/**
 * Runs a command, and throws if its reply is an error.
 * @param {Command} command
 */
export const run = async (...command) => (await pipeline([command]))[0].checked();

/**
 * Runs a command that concerns a single node, such as `SLOWLOG GET`, on all of them or on one.
 * @param {string[]} command
 * @param {string} [node] its id
 */
export async function runOnNodes(command, node) {
  /** @type {{id: string, address: string, reply?: string, failure?: string}[]} */
  const answers = await (await post("node-command", { command, node })).json();
  return answers.map(({ id, address, reply, failure }) => {
    const decoded = reply ? decode(fromBase64(reply))[0] : undefined;
    return decoded?.isError ? { id, address, failure: decoded.text } : { id, address, reply: decoded, failure };
  });
}

/** @param {number} milliseconds */
export const pause = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

/**
 * Repeats some work while the page is visible. It ends when a permission is lacking, since each refusal enters `ACL LOG`.
 * @param {AbortSignal} signal
 * @param {number} intervalMs
 * @param {() => Promise<unknown>} work
 * @param {(error: unknown) => void} report
 */
export async function poll(signal, intervalMs, work, report) {
  while (!signal.aborted) {
    try {
      await work();
    } catch (error) {
      report(error);
      const isDenied = error instanceof Refusal ? [401, 403].includes(error.status) : String(error).includes("NOPERM");
      if (isDenied) return;
    }
    await pause(intervalMs);
    if (document.hidden) await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
  }
}
