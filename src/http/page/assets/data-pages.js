// The parts of a value's view, which load and fail by themselves, and those among them that have pages.

import { button, element, failure, fill, note } from "./elements.js";

/**
 * @typedef {import("./elements.js").Content} Content
 * @typedef {{element: HTMLElement, load?: () => Promise<void>}} Part
 * @typedef {{key: Uint8Array, refresh: () => void}} Subject the key that is shown, and the way to load all its parts again
 * @typedef {(subject: Subject) => Part[]} ValueView
 * @typedef {import("./bytes.js").Argument} Position an index, a cursor or the bound of a range
 */

export const ROWS = 50;

/** @param {unknown} error */
export const isTooLarge = (error) => String(error).includes("The reply exceeds");

/**
 * Repeats a read with fewer rows until its reply is small enough.
 * @template T
 * @param {number} count
 * @param {(count: number) => Promise<T>} read
 * @returns {Promise<T>}
 */
export async function fitting(count, read) {
  try {
    return await read(count);
  } catch (error) {
    if (count === 1 || !isTooLarge(error)) throw error;
    return fitting(Math.ceil(count / 8), read);
  }
}

/**
 * Replaces some content, and passes the focus on to the control of the same name.
 * @param {HTMLElement} target
 * @param {Content[]} content
 */
export function refill(target, content) {
  const name = (/** @type {Element} */ it) => it.ariaLabel ?? it.textContent;
  const focused = target.contains(document.activeElement) ? document.activeElement : null;
  fill(target, ...content);
  target.tabIndex = -1;
  const controls = [...target.querySelectorAll("button"), ...target.querySelectorAll("input")];
  if (focused) (controls.find((it) => name(it) === name(focused)) ?? target).focus();
}

/**
 * Returns a part that shows the outcome of its latest read.
 * @param {(isLatest: () => boolean) => Promise<Content[]>} read
 * @returns {Required<Part>}
 */
export function part(read) {
  const made = element("div", "stack part");
  let loads = 0;
  async function load() {
    const own = ++loads;
    made.ariaBusy = "true";
    const content = await read(() => own === loads).catch((error) => [failure(error)]);
    if (own !== loads) return;
    refill(made, content);
    made.ariaBusy = null;
  }
  return { element: made, load };
}

/**
 * @param {string} text
 * @param {(() => unknown) | false} previous
 * @param {(() => unknown) | false} next
 */
export function pager(text, previous, next, of = "") {
  if (!previous && !next) return "";
  const buttons = Object.entries({ Previous: previous, Next: next }).map(([name, turn]) =>
    Object.assign(button(name, () => turn && turn(), "plain"), { ariaDisabled: String(!turn), ariaLabel: `${name} page${of}` }),
  );
  return element("div", "pager", buttons[0], note(text), buttons[1]);
}

/**
 * Returns a part with one page at a time. The first has no position, and the last no next one.
 * @param {(position: Position | undefined, count: number) => Promise<{content: Content, next?: Position}>} read
 */
export function paged(read) {
  /** @type {Position[]} those of the second to the present page */
  let trail = [];
  const pages = part(async () => {
    const own = trail;
    const reading = fitting(ROWS, (count) => read(own.at(-1), count));
    const { content, next } = await reading.catch((error) => ({ content: failure(error), next: undefined }));
    const back = own.length > 0 && turning(own.slice(0, -1));
    return [pager(`Page ${own.length + 1}`, back, next !== undefined && turning([...own, next])), content];
  });
  /** @param {Position[]} positions */
  const turning = (positions) => () => {
    trail = positions;
    pages.load();
  };
  return { ...pages, restart: turning([]) };
}

/**
 * Returns pages of something that the server only returns whole.
 * @template T
 * @param {() => Promise<T[]>} read
 * @param {(items: T[]) => Content} show
 */
export const sliced = (read, show) =>
  paged(async (at = 0, count) => {
    const [items, end] = [await read(), Number(at) + count];
    return { content: show(items.slice(Number(at), end)), next: end < items.length ? end : undefined };
  });

/** @param {Content[]} controls */
export const toolbar = (...controls) => ({ element: element("div", "row toolbar", ...controls.filter(Boolean)) });
