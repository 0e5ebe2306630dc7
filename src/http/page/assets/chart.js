// Draws values over time, with axes, marks for events, and the values at the pointer or the arrow keys.

import { element, fill } from "./elements.js";

/**
 * @typedef {{name: string, values: (number | null)[]}} Line
 * @typedef {object} Plot
 * @property {number[]} times ascending, in milliseconds since 1970
 * @property {Line[]} lines
 * @property {[number, number]} [range] of the time axis; by default that of `times`
 * @property {number} [gapMs] the distance beyond which two points are not connected
 * @property {{atMs: number, text: string}[]} [marks]
 */

const DAY_MS = 86_400_000;

/**
 * @param {string} tag
 * @param {Record<string, string>} attributes
 */
function shape(tag, attributes) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  return made;
}

/**
 * Returns round numbers at equal distances that enclose the values, highest first.
 * @param {number[]} values
 */
function levels(values) {
  const [low, high] = values.length > 0 ? [Math.min(...values), Math.max(...values)] : [0, 0];
  const rough = Math.max(high / 4 - low / 4, Math.abs(high) * 1e-9) || 1;
  const power = 10 ** Math.floor(Math.log10(rough));
  const step = power * ([1, 2, 5].find((it) => it * power >= rough) ?? 10);
  const first = Math.floor(low / step);
  const count = Math.max(Math.ceil(high / step) - first, 1);
  return Array.from({ length: count + 1 }, (_, index) => Number(((first + count - index) * step).toPrecision(12)));
}

/**
 * @param {number} atMs
 * @param {number} spanMs the length of the axis
 */
function timeLabel(atMs, spanMs) {
  if (spanMs > 3 * DAY_MS) return new Date(atMs).toLocaleDateString();
  return new Date(atMs).toLocaleTimeString([], { timeStyle: spanMs < 300_000 ? "medium" : "short", hourCycle: "h23" });
}

export class Chart {
  /** @type {Plot} */
  #plot = { times: [], lines: [] };
  /** @type {number | null} the time that the user points at */
  #pointedMs = null;
  #legend = element("span", "legend");
  #levels = element("div", "levels quiet");
  #times = element("div", "times quiet");
  #picture = shape("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" });
  #cursor = element("div", "cursor");
  #tooltip = Object.assign(element("div", "tooltip"), { role: "status" });

  /**
   * @param {string} title
   * @param {(value: number) => string} format adds the unit
   */
  constructor(title, format, beginsAtZero = true) {
    this.format = format;
    this.beginsAtZero = beginsAtZero;
    const area = element("div", "plot", this.#picture, this.#cursor, this.#tooltip);
    Object.assign(area, { tabIndex: 0, role: "group", ariaLabel: `${title}. The arrow keys show its values.` });
    const follow = (/** @type {PointerEvent} */ event) => {
      const [box, [from, to]] = [area.getBoundingClientRect(), this.#range];
      this.#point(from + ((event.clientX - box.left) / box.width) * (to - from));
    };
    area.addEventListener("pointermove", follow);
    area.addEventListener("pointerdown", (event) => {
      area.focus({ preventScroll: true });
      follow(event);
    });
    area.addEventListener("keydown", (event) => this.#press(event));
    // A finger leaves as soon as it is lifted, so its values stay until the focus moves on.
    area.addEventListener("pointerleave", (event) => event.pointerType === "touch" || this.#point(null));
    for (const name of ["pointercancel", "blur"]) area.addEventListener(name, () => this.#point(null));
    const caption = element("figcaption", "", element("h3", "", title), this.#legend);
    this.element = element("figure", "chart", caption, this.#levels, area, this.#times);
    this.#point(null);
  }

  /** @param {Plot} plot */
  show(plot) {
    this.#plot = plot;
    const values = plot.lines.flatMap((line) => line.values.map((it) => it ?? NaN)).filter(Number.isFinite);
    const [ticks, [from, to]] = [levels(this.beginsAtZero ? [0, ...values] : values), this.#range];
    /** @param {number} value */
    const y = (value) => (100 * (ticks[0] - value)) / (ticks[0] - ticks[ticks.length - 1]);
    const marks = (plot.marks ?? []).filter((mark) => mark.atMs >= from && mark.atMs <= to);
    fill(
      this.#picture,
      shape("path", { class: "rule", d: ticks.map((tick) => `M0 ${y(tick)}H100`).join("") }),
      ...marks.map((mark) => shape("path", { class: "mark", d: `M${this.#x(mark.atMs)} 0V100` })),
      ...plot.lines.map((line, index) => shape("path", { class: `line tone-${index}`, d: this.#path(line, y) })),
    );
    fill(this.#levels, ...ticks.map((tick) => element("span", "", this.format(tick))));
    fill(this.#times, ...[from, (from + to) / 2, to].map((atMs) => element("span", "", timeLabel(atMs, to - from))));
    const isCurrent = to - (plot.times.at(-1) ?? 0) <= (plot.gapMs ?? Infinity);
    fill(this.#legend, ...(isCurrent ? this.#valuesAt(plot.times.length - 1) : ["no current value"]));
    this.#point(this.#pointedMs);
  }

  get #range() {
    return this.#plot.range ?? [this.#plot.times[0] ?? 0, this.#plot.times.at(-1) ?? 0];
  }

  /** @param {number} atMs */
  #x(atMs) {
    const [from, to] = this.#range;
    return to > from ? Math.max((100 * (atMs - from)) / (to - from), 0) : 50;
  }

  /**
   * A value between two gaps becomes a dot.
   * @param {Line} line
   * @param {(value: number) => number} y
   */
  #path({ values }, y) {
    const { times, gapMs = Infinity } = this.#plot;
    const steps = values.map((value, index) => {
      if (value === null || !Number.isFinite(value)) return "";
      const point = `${this.#x(times[index]).toFixed(2)} ${y(value).toFixed(2)}`;
      return Number.isFinite(values[index - 1]) && times[index] - times[index - 1] <= gapMs ? `L${point}` : `M${point}h0`;
    });
    return steps.join("");
  }

  /** @param {number} index */
  #valuesAt(index) {
    return this.#plot.lines.map(({ name, values }, tone) => {
      const value = values[index] ?? null;
      return element("span", `tone-${tone}`, `${name} `, element("b", "", value === null ? "–" : this.format(value)));
    });
  }

  /** @param {number} atMs */
  #nearest(atMs) {
    const distances = this.#plot.times.map((it) => Math.abs(it - atMs));
    return distances.indexOf(Math.min(...distances));
  }

  /** @param {KeyboardEvent} event */
  #press(event) {
    const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (!step) return;
    event.preventDefault();
    const { times } = this.#plot;
    this.#point((this.#pointedMs === null ? times.at(-1) : times[this.#nearest(this.#pointedMs) + step]) ?? this.#pointedMs);
  }

  /** @param {number | null} atMs */
  #point(atMs) {
    const { times, marks = [] } = this.#plot;
    this.#pointedMs = atMs;
    this.#cursor.hidden = this.#tooltip.hidden = atMs === null || times.length === 0;
    if (atMs === null || times.length === 0) return;
    const index = this.#nearest(atMs);
    const x = this.#x(times[index]);
    const near = marks.filter((mark) => Math.abs(this.#x(mark.atMs) - x) < 2).map((mark) => element("span", "warn", mark.text));
    this.#cursor.style.left = `${x}%`;
    this.#tooltip.classList.toggle("left", x > 50);
    fill(this.#tooltip, element("span", "quiet", new Date(times[index]).toLocaleString()), ...this.#valuesAt(index), ...near);
  }
}
