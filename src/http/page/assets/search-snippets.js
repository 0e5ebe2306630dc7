// Asks for marks around the words that match, and shows the fragments of a text around them.

import { decoded, shown } from "./bytes.js";
import { element } from "./elements.js";

/** A text that has these itself only gets wrong marks. */
const [OPEN, CLOSE] = ["⟦", "⟧"];
const MARKED = new RegExp(`${OPEN}(.*?)${CLOSE}`, "s");
/** The characters that are kept on each side of a mark, and those of a snippet after which no further mark is shown. */
const [CONTEXT, LENGTH] = [80, 240];

/**
 * Returns the options of `FT.SEARCH` for marks, if an index can have them. `SUMMARIZE` would not say where it has cut a text.
 * @param {import("./search-index.js").Index} index
 */
export function highlightOptions({ info, fields }) {
  const isRefused = info.get("index_options")?.items.some((it) => ["NOHL", "NOOFFSETS"].includes(it.text));
  return isRefused || !fields.some((it) => it.type === "TEXT") ? [] : ["HIGHLIGHT", "TAGS", OPEN, CLOSE];
}

/**
 * Returns the values of a JSON field with the marks of the first, which is the only one that the server marks.
 * @param {string} values
 */
export function withMarks(values, first = "") {
  const unmarked = first.split(MARKED).join("");
  return values.startsWith(unmarked) ? first + values.slice(unmarked.length) : values;
}

/** @param {string} text is cut between two words, or else between two characters */
const head = (text) => text.slice(0, CONTEXT).replace(/\s+\S{0,20}$|\p{Surrogate}$/u, "");

/** @param {string} text */
const tail = (text) => text.slice(-CONTEXT).replace(/^\S{0,20}\s+|^\p{Surrogate}/u, "");

/**
 * Returns nothing for a text without marks.
 * @param {Uint8Array} bytes
 */
export function snippet(bytes) {
  const [before, ...parts] = (decoded(bytes) ?? "").split(MARKED);
  if (parts.length === 0) return undefined;
  const made = element("span", "", shown(before.length > CONTEXT ? `… ${tail(before)}` : before));
  for (let at = 0; at < parts.length; at += 2) {
    const [word, after, isFinal] = [parts[at], parts[at + 1], at + 2 === parts.length];
    made.append(element("mark", "", shown(word, LENGTH)));
    if (isFinal || made.textContent.length >= LENGTH) {
      made.append(shown(isFinal && after.length <= CONTEXT ? after : `${head(after)} …`));
      break;
    }
    made.append(shown(after.length > 2 * CONTEXT ? `${head(after)} … ${tail(after)}` : after));
  }
  return made;
}
