// The live changes of a prefix, from the change log. Its cursor outlasts a failover.

import { shown } from "./bytes.js";
import { isTooLarge, refill } from "./data-pages.js";
import { button, card, confirmed, element, failure, field, fill, form, note, table, textInput, update } from "./elements.js";
import { mayRun, pause, poll, run, session } from "./requests.js";
import { timeOfDay } from "./units.js";

/** @typedef {import("./resp.js").Reply} Reply */

const [INTERVAL_MS, ROWS] = [1000, 200];
/** The servers get a rest after a flood, and when nothing has changed for a while. */
const [REST_MS, QUIET_AFTER_MS] = [4000, 30_000];
/** A tab that was hidden for longer does not have the log read from where it left. */
const ABSENT_MS_MAX = 60_000;
/** A page comes from one leader, so a step reads several. After some steps in a row that don't catch up, it skips ahead. */
const [PAGES_MAX, STEPS_BEHIND_MAX] = [6, 5];
const TURN_ON = ["CONFIG", "SET", "change-log-size", "256mb"];

/** A place in the change log, which skips ahead where following would be costly. */
class Watch {
  cursor = "now";
  #askedMs = Date.now();
  #stepsBehind = 0;

  /** @param {string} prefix */
  constructor(prefix) {
    this.selection = prefix ? ["PREFIX", prefix] : [];
  }

  /** @returns {Promise<{events: Reply[], skipped?: string}>} the next changes, and the reason if some after them are skipped */
  async next() {
    try {
      if (Date.now() - this.#askedMs > ABSENT_MS_MAX) return this.#skip("this tab was in the background");
      return await this.#read();
    } catch (error) {
      if (isTooLarge(error)) return this.#skip("a change is too large to show");
      throw error;
    } finally {
      this.#askedMs = Date.now();
    }
  }

  /** The cursor moves only at the end, so that an error loses no changes. */
  async #read() {
    let [cursor, events, isCaughtUp] = [this.cursor, /** @type {Reply[]} */ ([]), false];
    for (let page = 0; page < PAGES_MAX && !isCaughtUp && events.length < ROWS; page++) {
      const [next, { items }] = (await run("COTERIE.WATCH", cursor, ...this.selection)).items;
      // A snapshot of all keys would follow.
      if (items.some((it) => it.get("type")?.text === "reset")) return this.#skip("the change log has a gap", events);
      [cursor, events, isCaughtUp] = [next.text, events.concat(items), items.length === 0];
    }
    this.cursor = cursor;
    this.#stepsBehind = isCaughtUp ? 0 : this.#stepsBehind + 1;
    const keepsUp = events.length < ROWS && this.#stepsBehind < STEPS_BEHIND_MAX;
    return keepsUp ? { events } : this.#skip("there are too many changes to show", events);
  }

  /**
   * @param {string} reason
   * @param {Reply[]} events
   */
  #skip(reason, events = []) {
    this.cursor = "now";
    this.#stepsBehind = 0;
    return { events: events.slice(-ROWS), skipped: reason };
  }
}

/** @param {[Reply, Reply]} pair */
function detail([{ text: name }, value]) {
  if (name === "expires_at_ms") return `expires ${new Date(value.number).toLocaleString()}`;
  const texts = (value.items.length > 0 ? value.items : [value]).slice(0, 10).map((it) => shown(it.bytes, 100));
  return `${name === "value" ? "" : `${name}=`}${texts.join(" ")}${value.items.length > texts.length ? " …" : ""}`;
}

/**
 * @param {Reply} event
 * @param {(key: Uint8Array) => void} choose
 */
function eventRow(event, choose) {
  // A copy, so that a row does not keep its whole page in memory.
  const [key, time] = [event.get("key")?.bytes.slice(), event.get("time_ms")];
  const rest = event.pairs.filter(([name]) => !["type", "key", "slot", "last_slot", "time_ms"].includes(name.text));
  return element(
    "tr",
    "",
    element("td", "index", time ? timeOfDay(time.number) : ""),
    element("td", "", element("span", "badge", event.get("type")?.text ?? "")),
    element("td", "data", key ? button(shown(key, 100), () => choose(key), "plain") : ""),
    element("td", "data", rest.map(detail).join("  ")),
  );
}

/** @param {() => void} start */
function logIsOff(start) {
  async function turnOn() {
    if (!(await confirmed("Keep up to 256 MiB of changes on the disk of every node?", "Turn on", TURN_ON.join(" ")))) return;
    await run(...TURN_ON);
    start();
  }
  const text = note(`Live changes come from the change log, which is off. '${TURN_ON.join(" ")}' turns it on.`);
  return element("div", "heading", text, session.mayWrite && mayRun("config|set") ? button("Turn on the change log", turnOn) : "");
}

/**
 * @param {HTMLElement} list
 * @param {HTMLElement[]} rows oldest first
 */
function prepend(list, rows) {
  const [body, hadFocus] = [list.getElementsByTagName("tbody")[0], list.contains(document.activeElement)];
  body.prepend(...rows.toReversed());
  while (body.rows.length > ROWS) body.deleteRow(-1);
  list.hidden = body.rows.length === 0;
  if (hadFocus && !list.contains(document.activeElement)) list.focus();
}

/** @param {string} reason */
const gapRow = (reason) =>
  element("tr", "", Object.assign(element("td", "warn", `Skipped ahead, since ${reason}.`), { colSpan: 4 }));

/**
 * @param {string} prefix
 * @param {(key: Uint8Array) => void} choose
 * @param {AbortSignal} signal
 */
export function liveChanges(prefix, choose, signal) {
  const input = textInput(prefix, "all keys");
  const state = Object.assign(element("div", "part", note("See the writes of all clients as they happen.")), { role: "status" });
  const list = Object.assign(table(["Time", "Change", "Key", "Details"], []), { hidden: true, tabIndex: 0 });
  const stopper = Object.assign(button("Stop", () => stop(note("Stopped."))), { hidden: true });
  const offer = logIsOff(start);
  let current = new AbortController();

  /** @param {HTMLElement} reason */
  function stop(reason) {
    current.abort();
    if (document.activeElement === stopper) input.focus();
    stopper.hidden = true;
    refill(state, [reason]);
  }

  function start() {
    stop(note("Starting …"));
    fill(list.getElementsByTagName("tbody")[0]);
    current = new AbortController();
    stopper.hidden = false;
    const [own, watch] = [AbortSignal.any([signal, current.signal]), new Watch(input.value)];
    const watching = `Watching ${input.value ? `${shown(input.value)}*` : "all keys"}. The latest ${ROWS} changes are kept.`;
    let changedMs = Date.now();
    async function step() {
      const { events, skipped } = await watch.next();
      if (own.aborted) return;
      prepend(list, [...events.map((it) => eventRow(it, choose)), ...(skipped ? [gapRow(skipped)] : [])]);
      update(state, note(skipped ? "Resuming in a moment …" : watching));
      if (events.length > 0) changedMs = Date.now();
      if (skipped || Date.now() - changedMs > QUIET_AFTER_MS) await pause(REST_MS);
    }
    poll(own, INTERVAL_MS, step, (error) => {
      if (own.aborted) return;
      if (!String(error).includes("no change history")) update(state, failure(error));
      else if (!offer.isConnected) refill(state, [offer]);
    });
  }

  const controls = form("Watch", start, field("Prefix", input));
  controls.append(stopper);
  return Object.assign(card("Live changes", controls, state, list), { id: "changes" });
}
