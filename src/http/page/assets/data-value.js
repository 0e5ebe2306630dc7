// One key: its name, type, size and expiry, what can be done with any key, and the view of its type.

import { shown } from "./bytes.js";
import { edit, editExpiry, keyInput } from "./data-editor.js";
import { part, refill } from "./data-pages.js";
import { typeName, TYPES } from "./data-types.js";
import { changeButton, EXISTS, write } from "./data-writes.js";
import { button, confirmed, element, note } from "./elements.js";
import { describing } from "./keys.js";
import { pipelineIfPermitted, run, writing } from "./requests.js";
import { counted, period, size } from "./units.js";

/**
 * @param {Uint8Array} key
 * @param {import("./resp.js").Reply[]} replies to `describing`
 */
async function summary(key, [type, memory, ttl]) {
  const [command, noun = "", plural] = TYPES[type.text]?.length ?? [];
  const [length] = await pipelineIfPermitted(command ? [[command, key]] : []);
  const texts = [
    length && !length.isError && counted(length.number, noun, plural),
    !memory.isError && `${size(memory.number)} in memory`,
    !ttl.isError && (ttl.number < 0 ? "no expiry" : `expires in ${period(ttl.number)}`),
  ];
  return note(element("span", "badge", typeName(type.text)), " ", texts.filter(Boolean).join(" · "));
}

/**
 * @param {import("./data-pages.js").Subject} subject
 * @param {(key: Uint8Array) => void} choose
 */
function actions(subject, choose) {
  const { key } = subject;
  async function rename() {
    const name = keyInput("New name", key);
    if (await edit("Rename key", [name], (it) => write(["RENAMENX", key, it], EXISTS))) choose(name.read());
  }
  const expire = () => editExpiry(key, (ms) => (ms === null ? run("PERSIST", key) : write(["PEXPIRE", key, ms])));
  const remove = async () => (await confirmed("Delete this key?", "Delete", shown(key))) && writing(() => run("UNLINK", key));
  return Object.entries({ Rename: rename, Expiry: expire, Delete: remove }).map((it) => changeButton(subject, ...it));
}

/**
 * @param {Uint8Array} key
 * @param {import("./keys.js").KeyTree} tree
 * @param {(key: Uint8Array) => void} choose
 */
export function valuePane(key, tree, choose) {
  const subject = { key, refresh: () => void head.load() };
  const body = element("div", "stack part");
  /** @type {{type?: string, parts: import("./data-pages.js").Part[]}} It stays while the type does, and with it its pages. */
  let view = { parts: [] };
  const head = part(async (isLatest) => {
    const replies = await pipelineIfPermitted(describing(key));
    const type = replies[0].checked().text;
    if (!isLatest()) return [];
    if (type !== view.type) {
      view = { type, parts: TYPES[type]?.view(subject) ?? [] };
      refill(body, view.parts.map((it) => it.element));
    }
    if (type === "none") {
      tree.remove(key);
      return [note("This key does not exist. It may have expired, or been deleted or renamed.")];
    }
    tree.update(key, replies);
    for (const it of view.parts) it.load?.();
    return [element("div", "heading", await summary(key, replies), element("div", "row", ...actions(subject, choose)))];
  });
  subject.refresh();
  const title = element("h2", "data", shown(key) || "(empty)");
  return [element("div", "heading", title, button("Refresh", subject.refresh, "plain")), head.element, body];
}
