// Asks for the fragments of texts around the words that match, and shows them as text with those words marked.

import { shown } from "./bytes.js";
import { element } from "./elements.js";

/** A text that has these itself only gets wrong marks. */
const [OPEN, CLOSE, SEPARATOR] = ["⟦", "⟧", " … "];
const SNIPPET_BYTES = 400;

/**
 * Returns the options of `FT.SEARCH` for snippets, if an index can have them. Those of JSON would lose all values but the first.
 * @param {import("./search-index.js").Index} index
 */
export function snippetOptions({ info, source, fields }) {
  const isRefused = info.get("index_options")?.items.some((it) => ["NOHL", "NOOFFSETS"].includes(it.text));
  if (source !== "HASH" || isRefused || !fields.some((it) => it.type === "TEXT")) return [];
  return ["HIGHLIGHT", "TAGS", OPEN, CLOSE, "SUMMARIZE", "FRAGS", 2, "SEPARATOR", SEPARATOR];
}

/** @param {Uint8Array} bytes */
export function snippet(bytes) {
  // The last separator stays, since the reply does not say whether the text goes on.
  const parts = shown(bytes, SNIPPET_BYTES).split(new RegExp(`${OPEN}(.*?)${CLOSE}`));
  return element("span", "", ...parts.map((part, place) => (place % 2 === 1 ? element("mark", "", part) : part)));
}
