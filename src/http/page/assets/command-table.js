// The server's description of its commands, and the syntax, completions and help that follow from it.

import { pipeline } from "./requests.js";

/**
 * @typedef {import("./resp.js").Reply} Reply
 * @typedef {object} Spec
 * @property {string} name such as "CONFIG GET"
 * @property {string[]} flags its own, its ACL categories and those of its keys
 * @property {Reply | undefined} docs
 */

/**
 * Empty until it is loaded, and for a user who may not run `COMMAND`.
 * @type {Map<string, Spec>}
 */
export const specs = new Map();

/** @type {Promise<void> | undefined} */
let loading;

/** @param {Reply | undefined} list */
const texts = (list) => list?.items.map((it) => it.text) ?? [];

/** @param {Reply | undefined} docs of a command or an argument */
const argumentsOf = (docs) => docs?.get("arguments")?.items ?? [];

/**
 * @param {Reply} entries of `COMMAND`
 * @param {Reply | undefined} allDocs
 */
function register(entries, allDocs) {
  const docsByName = new Map(allDocs?.pairs.map(([name, docs]) => [name.text, docs]));
  for (const entry of entries.items) {
    const [id, , flags, , , , categories, , keys, subcommands] = entry.items;
    const [name, docs] = [id.text.replace("|", " ").toUpperCase(), docsByName.get(id.text)];
    specs.set(name, { name, docs, flags: [flags, categories, ...keys.items.map((it) => it.get("flags"))].flatMap(texts) });
    register(subcommands, docs?.get("subcommands"));
  }
}

/** Loads the table once. After a failure other than a lack of permission, the next call asks again. */
export function loadSpecs() {
  loading ??= pipeline([["COMMAND"], ["COMMAND", "DOCS"]])
    .then((replies) => {
      const [entries, docs] = replies.map((it) => (it.text.startsWith("NOPERM") ? it : it.checked()));
      register(entries, docs);
    })
    .catch(() => (loading = undefined));
  return loading;
}

export const WITHOUT_SPECS = "Completion and help need COMMAND and COMMAND DOCS, which this user could not run.";

/** @param {string[]} words in upper case */
export const specOf = (words) => specs.get(words.slice(0, 2).join(" ")) ?? specs.get(words[0]);

/** @param {Spec} spec */
export const summaryOf = (spec) => spec.docs?.get("summary")?.text ?? "";

/** @param {Spec} spec */
const groupOf = (spec) => `@${spec.docs?.get("group")?.text ?? "other"}`;

/** @param {Spec} spec */
const subcommandsOf = (spec) => [...specs.values()].filter((it) => it.name.startsWith(`${spec.name} `));

/**
 * @param {Reply} argument
 * @returns {string}
 */
function notation(argument) {
  const [name, type, token] = ["name", "type", "token"].map((it) => argument.get(it)?.text);
  const flags = texts(argument.get("flags"));
  const [isOptional, isMultiple] = [flags.includes("optional"), flags.includes("multiple")];
  let value = argumentsOf(argument).map(notation).join(type === "oneof" ? " | " : " ") || name;
  if (type === "oneof" && (token || isMultiple || !isOptional)) value = `<${value}>`;
  const once = [token, type === "pure-token" ? "" : value].filter(Boolean).join(" ");
  const all = isMultiple ? `${once} [${flags.includes("multiple_token") ? once : value} ...]` : once;
  return isOptional ? `[${all}]` : all;
}

/** @param {Spec} spec */
export const syntaxOf = (spec) => [spec.name, ...argumentsOf(spec.docs).map(notation)].join(" ");

/**
 * @param {Reply | undefined} docs
 * @returns {string[]}
 */
const tokensOf = (docs) => argumentsOf(docs).flatMap((it) => [it.get("token")?.text.toUpperCase() ?? [], tokensOf(it)].flat());

/**
 * @param {string[]} before
 * @param {string} begun
 * @returns {{word: string, summary: string}[]}
 */
function candidates(before, begun) {
  if (before[0] === "HELP") return candidates(before.slice(1), begun);
  const offer = (/** @type {Spec} */ it) => ({ word: it.name.split(" ")[before.length], summary: summaryOf(it) });
  if (before.length === 0) return begun ? [...specs.values()].filter((it) => !it.name.includes(" ")).map(offer) : [];
  const spec = specOf(before);
  if (!spec) return [];
  const subcommands = before.length === 1 ? subcommandsOf(spec) : [];
  if (subcommands.length > 0) return subcommands.map(offer);
  // The keys and values before the first option are the user's own words.
  const own = argumentsOf(spec.docs).findIndex((it) => ["token", "arguments", "flags"].some((name) => it.get(name)));
  if (!begun || before.length < spec.name.split(" ").length + own) return [];
  return [...new Set(tokensOf(spec.docs))].map((word) => ({ word, summary: "" }));
}

/**
 * @param {string[]} before the finished words, in upper case
 * @param {string} begun the beginning of the next one
 */
export const completions = (before, begun) =>
  candidates(before, begun)
    .filter((it) => it.word.startsWith(begun.toUpperCase()))
    .sort((a, b) => (a.word < b.word ? -1 : 1));

/** @param {Spec[]} listed */
const listing = (listed) => listed.map((it) => `${syntaxOf(it)}\n    ${summaryOf(it)}`).sort();

/** @param {string[]} topic a command or a group, in upper case */
export function help(topic) {
  const all = [...specs.values()].filter((it) => it.docs);
  if (all.length === 0) throw new Error(WITHOUT_SPECS);
  if (topic.length === 0) {
    const groups = [...new Set(all.map(groupOf))].sort().join(" ");
    return `HELP SET describes a command, and CLEAR empties this transcript.\nHELP @hash lists one of the groups: ${groups}`;
  }
  const spec = specOf(topic);
  if (!spec) {
    const group = all.filter((it) => groupOf(it).toUpperCase() === topic[0]);
    if (group.length === 0) throw new Error("There is no such command or group. HELP lists the groups.");
    return listing(group).join("\n");
  }
  const details = [
    ["Complexity", spec.docs?.get("complexity")?.text],
    ["Replaced by", spec.docs?.get("replaced_by")?.text],
    ["ACL categories", spec.flags.filter((it) => it.startsWith("@")).join(" ")],
  ];
  const lines = details.filter((it) => it[1]).map((it) => `    ${it.join(": ")}`);
  return [...listing([spec]), ...lines, ...listing(subcommandsOf(spec))].join("\n");
}
