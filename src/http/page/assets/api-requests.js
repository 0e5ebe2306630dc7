// Sends a request to the HTTP API by way of `/api/try`, and writes the same request as a line for curl.

import { fromBinary } from "./bytes.js";
import { post, session, writing } from "./requests.js";

/** @typedef {{method: string, target: string, headers: Record<string, string>, body?: string}} ApiRequest */

/** @param {ApiRequest} request */
export async function tryRequest(request) {
  const send = () => post("try", request);
  /** @type {{response: string, isComplete: boolean}} */
  const { response, isComplete } = await (await (request.method === "GET" ? send() : writing(send))).json();
  const [head, body = ""] = atob(response).split(/\r\n\r\n(.*)/s);
  const [first, ...headers] = head.split("\r\n");
  return { status: first.replace(/^\S+ /, ""), headers, body: fromBinary(body), isComplete };
}

/** @param {string} word */
const shellQuoted = (word) => (/^[\w./:-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

/** @param {ApiRequest} request */
export function curlLine({ method, target, headers, body }) {
  const words = ["curl", "-u", session.user];
  if (method !== "GET") words.push("-X", method);
  // Otherwise curl would resolve a key named `..`, and so address something else.
  if (/\/\.\.?([/?]|$)/.test(target)) words.push("--path-as-is");
  words.push(`${session.apiHasTls ? "https" : "http"}://${location.hostname}:${session.apiPort ?? "API_PORT"}${target}`);
  for (const [name, value] of Object.entries(headers)) words.push("-H", `${name}: ${value}`);
  // With `-d`, a body that begins with `@` would name a file.
  if (body !== undefined) words.push("--data-raw", body);
  return words.map(shellQuoted).join(" ");
}
