// Suggestions for autocompletion: the best ones for a prefix, and a form to add one.

import { bytesInput, edit, numberInput } from "./data-editor.js";
import { part, toolbar } from "./data-pages.js";
import { cell } from "./data-strings.js";
import { addTo, changeButton } from "./data-writes.js";
import { form, table } from "./elements.js";
import { run } from "./requests.js";

const SHOWN_MAX = 50;

const inputs = () => [bytesInput("Suggestion"), numberInput("Score", "1")];

/** @type {import("./data-types.js").Type} */
export const SUGGESTIONS = {
  name: "suggestions",
  length: ["FT.SUGLEN", "suggestion"],
  inputs,
  create: (key, text, score) => ["FT.SUGADD", key, text, score],
  view(subject) {
    const [{ key }, prefix, title] = [subject, bytesInput("Starts with"), "Add suggestion"];
    const best = part(async () => {
      const { items } = await run("FT.SUGGET", key, prefix.read(), "MAX", SHOWN_MAX, "WITHPAYLOADS");
      const rows = items.flatMap((text, at) => (at % 2 === 0 ? [[cell(text.bytes), cell(items[at + 1].bytes)]] : []));
      return [table(["Best suggestions", "Payload"], rows, ["data", "data"])];
    });
    const adding = () => edit(title, inputs(), (text, score) => addTo(["FT.SUGADD", key, text, score]));
    return [toolbar(form("Complete", () => best.load(), prefix.element), changeButton(subject, title, adding)), best];
  },
};
