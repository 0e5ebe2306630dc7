// Reads the server's OpenAPI document, and shows the bodies and responses of an operation.

import { tryRequest } from "./api-requests.js";
import { shown } from "./bytes.js";
import { card, element, note, table } from "./elements.js";

/**
 * @typedef {{type?: string | string[], description?: string, properties?: Record<string, Schema>, required?: string[],
 *   items?: Schema, oneOf?: Schema[], enum?: unknown[], const?: unknown, default?: unknown, examples?: unknown[]}} Schema
 * @typedef {Record<string, {schema?: Schema}>} Bodies by their media type
 * @typedef {{name: string, in: string, required?: boolean, description?: string, example?: string, schema: Schema}} Parameter
 * @typedef {{description: string, content?: Bodies, headers?: Record<string, {description?: string}>}} ApiResponse
 * @typedef {{method: string, path: string, tag: string, operationId: string, summary: string, description?: string,
 *   parameters: Parameter[], requestBody?: {content: Bodies}, responses: Record<string, ApiResponse>}} Operation
 */

/** For operations without a tag, by their path. */
const TAGS = Object.entries({ Keys: /\/(kv|keys|watch)/, Items: /\/(item|batch)/, Functions: /\/functions/, Indexes: /\/index/ });

/**
 * Replaces each `$ref` by what it refers to. The document has no cycles.
 * @param {any} part
 * @param {any} whole
 * @returns {any}
 */
function resolved(part, whole) {
  if (Array.isArray(part)) return part.map((it) => resolved(it, whole));
  if (typeof part !== "object" || part === null) return part;
  const { $ref, ...own } = part;
  const target = $ref && String($ref).split("/").slice(1).reduce((parent, name) => parent[name], whole);
  const entries = Object.entries(own).map(([name, value]) => [name, resolved(value, whole)]);
  return { ...resolved(target, whole), ...Object.fromEntries(entries) };
}

/** @returns {Promise<Operation[]>} */
export async function readOperations() {
  const { status, body, isComplete } = await tryRequest({ method: "GET", target: "/openapi.json", headers: {} });
  if (!status.startsWith("200")) throw new Error(`${status}: ${shown(body)}`);
  if (!isComplete) throw new Error("The description was cut off.");
  const whole = JSON.parse(new TextDecoder().decode(body));
  return Object.entries(resolved(whole.paths, whole)).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, operation]) => {
      const tag = operation.tags?.[0] ?? TAGS.find((it) => it[1].test(path))?.[0] ?? "Server";
      return { parameters: [], ...operation, method: method.toUpperCase(), path, tag };
    }),
  );
}

/**
 * @param {Schema} schema
 * @returns {string}
 */
export function typeOf(schema) {
  const values = "const" in schema ? [schema.const] : schema.enum;
  if (values) return values.map((it) => JSON.stringify(it)).join(" | ");
  return schema.type === "array" ? `array of ${typeOf(schema.items ?? {})}` : [schema.type ?? "any"].flat().join(" | ");
}

/**
 * Returns a row for each property, and for those within it.
 * @param {Schema} schema
 * @returns {string[][]}
 */
function propertyRows(schema, path = "") {
  if (schema.items) return propertyRows(schema.items, `${path}[]`);
  if (!schema.properties) return schema.oneOf?.flatMap((it) => propertyRows({ ...it, required: [] }, path)) ?? [];
  return Object.entries(schema.properties).flatMap(([name, property]) => {
    const inner = path ? `${path}.${name}` : name;
    const type = typeOf(property) + (schema.required?.includes(name) ? ", required" : "");
    return [[inner, type, property.description ?? property.items?.description ?? ""], ...propertyRows(property, inner)];
  });
}

/** @param {Bodies} bodies */
const describeBodies = (bodies) =>
  Object.entries(bodies).flatMap(([mediaType, { schema = {} }]) =>
    (schema.properties || !schema.oneOf ? [schema] : schema.oneOf).flatMap((variant, place) => {
      const rows = propertyRows(variant);
      const title = note(place > 0 ? "or " : "", element("span", "badge", mediaType), ` ${variant.description ?? ""}`);
      return rows.length > 0 ? [title, table(["Property", "Type", "Meaning"], rows, ["data", "quiet"])] : [title];
    }),
  );

/** @param {[status: string, response: ApiResponse]} entry */
function describeResponse([status, { description, content = {}, headers = {} }]) {
  const named = Object.entries(headers).map(([name, header]) => note(`Header ${name}: ${header.description ?? ""}`));
  const parts = [...named, ...describeBodies(content)];
  const summary = element("summary", "", element("b", "data", status), ` ${description}`);
  return element("details", "", summary, element("div", "stack", ...(parts.length > 0 ? parts : [note("It has no body.")])));
}

/** @param {Operation} operation */
export const describeOperation = ({ requestBody, responses }) => [
  requestBody ? card("Request body", ...describeBodies(requestBody.content)) : "",
  card("Responses", ...Object.entries(responses).sort((a, b) => a[0].localeCompare(b[0])).map(describeResponse)),
];
