// The view of the data: the tree of keys, the chosen value beside it, and the live changes.

import { addressOf, replaceAddress } from "./address.js";
import { fromBase64, toBase64 } from "./bytes.js";
import { liveChanges } from "./data-changes.js";
import { createKey } from "./data-types.js";
import { valuePane } from "./data-value.js";
import { button, card, element, failure, fill, note } from "./elements.js";
import { keyByName, keySearch } from "./key-search.js";
import { KeyTree } from "./keys.js";
import { maySee } from "./permissions.js";
import { mayEdit, whyReadOnly } from "./requests.js";

/** @type {import("./elements.js").View} */
export function openData(root, signal, parameters) {
  const prefix = parameters.get("prefix") ?? "";
  const pane = Object.assign(card("Value", note("Choose a key to see its value.")), { id: "value", tabIndex: -1 });
  const tree = new KeyTree(choose, signal);

  /** @param {Uint8Array} key */
  function choose(key) {
    if (signal.aborted) return;
    parameters.set("key", toBase64(key));
    replaceAddress(addressOf("data", parameters));
    tree.select(key);
    if (pane.contains(document.activeElement)) pane.focus();
    fill(pane, ...valuePane(key, tree, choose));
    pane.firstElementChild?.scrollIntoView({ block: "nearest" });
  }

  const create = mayEdit() ? button("New key", () => createKey(choose)) : "";
  const keys = element("section", "card", element("div", "heading", element("h2", "", "Keys"), create));
  Object.assign(keys, { id: "keys", ariaLabel: "Keys" }).append(...(maySee("keys") ? keySearch(tree, parameters, signal) : [keyByName(choose)]), tree.element);
  const beside = element("div", "stack", pane, maySee("changes") ? liveChanges(prefix, choose, signal) : "");
  root.append(mayEdit() ? "" : note(whyReadOnly()), element("div", "panes", keys, beside));
  try {
    const linked = parameters.get("key");
    // In a link that was not escaped, each plus sign has become a space.
    if (linked !== null) choose(fromBase64(linked.replaceAll(" ", "+")));
  } catch {
    pane.append(failure("The key in this link is not Base64."));
  }
}
