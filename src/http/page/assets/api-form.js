// The form that tries an operation of the HTTP API, with its line for curl and its response.

import { typeOf } from "./api-reference.js";
import { curlLine, tryRequest } from "./api-requests.js";
import { shown } from "./bytes.js";
import { confirmed, element, field, fill, form, note, select, textArea, textInput } from "./elements.js";
import { indentedJson, SHOWN_BYTES_MAX } from "./reply-text.js";
import { Refusal, session } from "./requests.js";
import { duration, size } from "./units.js";

/**
 * @typedef {import("./api-reference.js").Operation} Operation
 * @typedef {import("./api-reference.js").Parameter} Parameter
 * @typedef {import("./api-requests.js").ApiRequest} ApiRequest
 */

/** @param {Operation} operation */
const onlyReads = ({ method, operationId }) => method === "GET" || ["readKeys", "search"].includes(operationId);

/** @param {Parameter} parameter */
function exampleOf({ name, required, example, schema }) {
  if (name === "db" && session.database !== 0) return String(session.database);
  return example ?? (required ? String(schema.examples?.[0] ?? "example") : "");
}

/** @param {Parameter} parameter */
function parameterControl(parameter) {
  const { name, schema, required = false } = parameter;
  const isList = schema.type === "array";
  const input = isList ? textArea("", 2) : textInput(exampleOf(parameter));
  const placeholder = isList ? "One on each line" : String(schema.default ?? (schema.type === "boolean" ? "true or false" : ""));
  Object.assign(input, { required, placeholder });
  const meaning = note([parameter.description, schema.description, `(${parameter.in}, ${typeOf(schema)})`].join(" "));
  const values = () => (input.value ? input.value.split("\n") : []);
  return { parameter, values, row: element("div", "parameter", field(name, input), meaning) };
}

/** @param {import("./api-reference.js").Bodies} bodies */
function bodyControls(bodies) {
  const [mediaType, text] = [select(Object.keys(bodies).map((it) => [it, it])), textArea()];
  function showExample() {
    const example = bodies[mediaType.value].schema?.examples?.[0] ?? {};
    text.value = mediaType.value.endsWith("json") ? JSON.stringify(example, null, 2) : "Any text";
    text.rows = Math.max(3, text.value.split("\n").length);
  }
  mediaType.addEventListener("input", showExample);
  showExample();
  return { mediaType, text, fields: [field("Content-Type", mediaType), field("Body", text)] };
}

/**
 * @param {Operation} operation
 * @param {ReturnType<typeof parameterControl>[]} controls
 * @param {ReturnType<typeof bodyControls>} [body]
 * @returns {ApiRequest}
 */
function requestOf({ method, path }, controls, body) {
  /** @type {Record<string, string>} */
  const headers = body ? { "Content-Type": body.mediaType.value } : {};
  const query = new URLSearchParams();
  for (const { parameter, values } of controls) {
    for (const value of values()) {
      if (parameter.in === "path") path = path.replace(`{${parameter.name}}`, encodeURIComponent(value));
      else if (parameter.in === "header") headers[parameter.name] = value;
      else query.append(parameter.name, value);
    }
  }
  return { method, target: query.size > 0 ? `${path}?${query}` : path, headers, body: body?.text.value };
}

/** @param {ApiRequest} request */
async function responseTo(request) {
  const start = performance.now();
  const { status, headers, body, isComplete } = await tryRequest(request).catch((error) => {
    const isClear = error instanceof Refusal || request.method === "GET";
    throw isClear ? error : new Error("No response arrived from this node. A write may still have taken effect.");
  });
  const extent = element("span", "quiet", ` ${size(body.length)} in ${duration((performance.now() - start) * 1e6)}`);
  return [
    element("p", "", element("b", parseInt(status) < 400 ? "good" : "bad", status), extent),
    isComplete ? "" : element("p", "warn", "The response was cut off: the console reads for 5 seconds, and at most 1 MiB."),
    element("pre", "data quiet", shown(headers.join("\n"), SHOWN_BYTES_MAX)),
    body.length > 0 ? element("pre", "data listing scrolls", indentedJson(body) ?? shown(body, SHOWN_BYTES_MAX)) : "",
  ];
}

/** @param {ReturnType<typeof parameterControl>[]} controls */
function parameterRows(controls) {
  const empty = controls.filter((it) => it.values().length === 0);
  const summary = element("summary", "", "Optional: ", element("span", "quiet", empty.map((it) => it.parameter.name).join(", ")));
  const folded = element("details", "", summary, element("div", "stack", ...empty.map((it) => it.row)));
  return [...controls.filter((it) => !empty.includes(it)).map((it) => it.row), empty.length > 0 ? folded : ""];
}

/** @param {Operation} operation */
export function operationForm(operation) {
  const controls = operation.parameters.map(parameterControl);
  const body = operation.requestBody && bodyControls(operation.requestBody.content);
  const curl = element("pre", "data listing curl");
  const response = Object.assign(element("div", "stack"), { role: "status", ariaLabel: "Response" });
  async function send() {
    const request = requestOf(operation, controls, body);
    const subject = shown(`${request.method} ${request.target}\n${request.body ?? ""}`);
    const question = "Send this request? It may delete or replace data.";
    if (!onlyReads(operation) && !(await confirmed(question, "Send", subject))) return;
    fill(response);
    fill(response, ...(await responseTo(request)));
  }
  const made = form("Send", send, ...parameterRows(controls), ...(body?.fields ?? []));
  if (!session.mayWrite && !onlyReads(operation)) {
    made.lastElementChild?.setAttribute("disabled", "");
    made.append(note("The console is read-only. To send this here, set 'console-writes yes' on this node."));
  }
  const showCurl = () => fill(curl, curlLine(requestOf(operation, controls, body)));
  made.addEventListener("input", showCurl);
  showCurl();
  const advice = session.apiPort
    ? "curl asks for the password. Leave out -u if none is set."
    : "'api-port' is off on this node. The console works without it, but other clients need it.";
  return [made, response, element("h3", "", "With curl"), curl, note(advice)];
}
