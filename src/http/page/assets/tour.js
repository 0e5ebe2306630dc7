// Offers sample data and a tour of the views: by itself on an empty server, and later by a button.

import { addressOf } from "./address.js";
import { toBase64 } from "./bytes.js";
import { button, byId, confirmed, element, failure, fill, inOneDatabase, note } from "./elements.js";
import { CONTINUATION, failoverTrial } from "./failover.js";
import { mayEdit, mayRun, run, session, whyReadOnly } from "./requests.js";
import { INDEX, PREFIX, addSample, hasSample, removeSample } from "./sample-data.js";

/** @type {{view: string, title: string, text: string, example?: {text: string, parameters: Record<string, string>}}[]} */
const STEPS = [
  {
    view: "data",
    title: "Browse the data",
    text: "Keys form a tree by their prefixes, and each type has a view of its own.",
    example: {
      text: "This product is a JSON document. Also try the stream of orders, and the time series of visitors.",
      parameters: { prefix: PREFIX, key: toBase64(`${PREFIX}product:1`) },
    },
  },
  {
    view: "commands",
    title: "Run a command",
    text: "The commands are those of Redis, with completion and help as you type.",
    example: { text: "Run this for the bestsellers.", parameters: { line: `ZRANGE ${PREFIX}bestsellers 0 4 REV WITHSCORES` } },
  },
  {
    view: "search",
    title: "Search",
    text: "An index finds hashes and JSON documents by text, tags, numbers or vectors.",
    example: {
      text: "Run this query for kitchen goods that cost up to 50.",
      parameters: { index: INDEX, query: "@category:{kitchen} @price:[0 50]" },
    },
  },
  {
    view: "diagnosis",
    title: "Find out why it is slow, or full",
    text: "Slow commands, hot keys and clients of all nodes are in one place. Press Analyze to see where the memory goes.",
  },
  { view: "overview", title: "Survive a failure", text: "When a cluster's leader stops, another node takes over." },
];

/**
 * Returns a stored value. A browser may refuse all storage, and then nothing is remembered.
 * @param {"localStorage" | "sessionStorage"} storage
 * @param {string} name
 */
function remembered(storage, name) {
  /** @param {(storage: Storage) => string | null | void} use */
  function attempt(use) {
    try {
      return use(window[storage]) ?? null;
    } catch {
      return null;
    }
  }
  return {
    get: () => attempt((it) => it.getItem(name)),
    set: (/** @type {string} */ value) => attempt((it) => it.setItem(name, value)),
    forget: () => attempt((it) => it.removeItem(name)),
  };
}

const [dismissal, currentStep] = [remembered("localStorage", "tour-dismissed"), remembered("sessionStorage", "tour-step")];

class Tour {
  /** Ends the work of what is shown. */
  #shown = new AbortController();
  opener = button("Tour", () => this.offer().then(() => this.aside.focus()), "plain");

  /**
   * @param {HTMLElement} aside
   * @param {() => void} reloadView
   * @param {AbortSignal} loggedIn
   */
  constructor(aside, reloadView, loggedIn) {
    loggedIn.addEventListener("abort", () => this.#shown.abort());
    this.aside = Object.assign(aside, { className: "card", tabIndex: -1 });
    this.reloadView = reloadView;
  }

  /** Returns whether there is sample data, and a signal that aborts when the user goes on. */
  async #begin() {
    this.#shown.abort();
    this.#shown = new AbortController();
    return { signal: this.#shown.signal, isLoaded: await hasSample().catch(() => false) };
  }

  /**
   * @param {string} title
   * @param {import("./elements.js").Content[]} content
   * @param {import("./elements.js").Content[]} buttons
   */
  #show(title, content, buttons) {
    if (this.aside.contains(document.activeElement)) this.aside.focus();
    fill(this.aside, element("div", "stack", element("h2", "", title), ...content), element("div", "row", ...buttons));
    this.aside.hidden = false;
  }

  async offer() {
    const { signal, isLoaded } = await this.#begin();
    if (signal.aborted) return;
    const mayLoad = mayEdit() && !isLoaded;
    const text = `Take a tour of five steps, with a small shop as sample data in the keys ${PREFIX}*`;
    const hint = mayEdit() ? "" : note(whyReadOnly());
    this.#show("Welcome to Coterie", [element("p", "", text), hint], [
      mayLoad ? button("Add sample data and start", () => inOneDatabase(addSample).then(() => this.go(0)), "primary") : "",
      button(mayLoad ? "Start without" : "Start the tour", () => this.go(0), mayLoad ? "" : "primary"),
      mayEdit() && isLoaded ? button("Remove sample data", () => this.#remove()) : "",
      button("Not now", () => this.#close()),
    ]);
  }

  /** @param {number} index of a step */
  async go(index, opensView = true) {
    const { signal, isLoaded } = await this.#begin();
    if (signal.aborted) return;
    const [step, isLast] = [STEPS[index], index === STEPS.length - 1];
    const example = isLoaded ? step.example : undefined;
    const trial = element("div", "stack");
    currentStep.set(step.view);
    const text = element("p", "", `${step.text} ${example?.text ?? ""}`);
    this.#show(`${index + 1} of ${STEPS.length}: ${step.title}`, [text, trial], [
      index > 0 ? button("Back", () => this.go(index - 1)) : "",
      isLast ? "" : button("Next", () => this.go(index + 1), "primary"),
      isLast && isLoaded && mayEdit() ? button("Remove sample data", () => this.#remove()) : "",
      button("End the tour", () => this.#close()),
    ]);
    if (opensView) this.#open(addressOf(step.view, example?.parameters));
    if (isLast) failoverTrial(signal).then((parts) => fill(trial, ...parts), (error) => fill(trial, failure(error)));
  }

  /** @param {string} hash */
  #open(hash) {
    if (location.hash === hash) this.reloadView();
    else location.hash = hash;
  }

  async #remove() {
    const subject = `Its keys under ${PREFIX} with your changes to them, and the index ${INDEX}. Other keys stay.`;
    if (!(await confirmed("Remove the sample data?", "Remove", subject))) return;
    await inOneDatabase(removeSample);
    this.#close();
    this.reloadView();
  }

  #close() {
    this.#shown.abort();
    dismissal.set("yes");
    currentStep.forget();
    this.aside.hidden = true;
    this.opener.focus();
  }
}

const isEmpty = async () => mayRun("dbsize") && run("DBSIZE").then((it) => it.number === 0, () => false);

/**
 * @param {HTMLElement} aside
 * @param {() => void} reloadView
 * @param {AbortSignal} loggedIn aborts at the logout
 */
export async function startTour(aside, reloadView, loggedIn) {
  const tour = new Tour(aside, reloadView, loggedIn);
  const step = location.hash === CONTINUATION ? STEPS.length - 1 : STEPS.findIndex((it) => it.view === currentStep.get());
  if (step >= 0) await tour.go(step, location.hash === CONTINUATION);
  else if (!dismissal.get() && !session.isStandby && !session.isFenced && (await isEmpty())) await tour.offer();
  if (!loggedIn.aborted) byId("session").append(tour.opener);
}
