// Shows the work of the cluster and of this node: commands and their durations over time, and the slow ones.

import { duration, element, fill, rounded, table, timeOfDay } from "./elements.js";

/**
 * @typedef {{atMs: number, perSecond: number, medianNs: number | null, p99Ns: number | null}} Sample
 * @typedef {{at: number, microseconds: number, command: string, client: string}} SlowCommand
 */

const SVG = "http://www.w3.org/2000/svg";

/**
 * @param {string} place id of an element
 * @param {Sample[]} samples
 */
export function showLoad(place, samples) {
  const last = samples.at(-1);
  if (!last) {
    fill(place, element("p", "quiet", "The first sample is being taken."));
    return;
  }
  const now =
    last.p99Ns === null || last.medianNs === null
      ? "no commands"
      : `p99 ${duration(last.p99Ns)}, median (dashed) ${duration(last.medianNs)}`;
  fill(
    place,
    chart(`Commands per second: ${rounded(last.perSecond)}`, samples, ["perSecond"], rounded),
    chart(`Execution time: ${now}`, samples, ["p99Ns", "medianNs"], duration),
  );
}

/**
 * @param {string} caption
 * @param {Sample[]} samples at least one
 * @param {(keyof Sample)[]} figures a line for each
 * @param {(value: number) => string} format
 */
function chart(caption, samples, figures, format) {
  const lines = figures.map((figure) => samples.map((sample) => sample[figure]));
  const peak = Math.max(...lines.flat().map((value) => value ?? 0));
  const picture = document.createElementNS(SVG, "svg");
  picture.setAttribute("viewBox", `0 0 ${Math.max(samples.length - 1, 1)} 100`);
  picture.setAttribute("preserveAspectRatio", "none");
  picture.setAttribute("aria-hidden", "true");
  picture.append(...lines.map((values) => line(values, peak || 1)));
  const axis = [timeOfDay(samples[0].atMs), `0 to ${format(peak)}`, timeOfDay(samples[samples.length - 1].atMs)];
  return element(
    "figure",
    "",
    element("figcaption", "", caption),
    picture,
    element("div", "axis quiet", ...axis.map((text) => element("span", "", text))),
  );
}

/**
 * Returns a line with gaps where there are no values. A value between two gaps is a dot.
 * @param {(number | null)[]} values
 * @param {number} peak
 */
function line(values, peak) {
  const steps = values.map((value, x) => {
    if (value === null) return "";
    const point = `${x} ${(100 - (100 * value) / peak).toFixed(1)}`;
    return x === 0 || values[x - 1] === null ? `M${point}h0` : `L${point}`;
  });
  const path = document.createElementNS(SVG, "path");
  path.setAttribute("d", steps.join(""));
  return path;
}

/** @param {SlowCommand[]} commands */
export function showSlowLog(commands) {
  const rows = commands.map((it) => [timeOfDay(it.at * 1000), duration(it.microseconds * 1000), it.command, it.client]);
  const list = table(["Time", "Duration", "Command", "Client"], rows, (column) => column === 2);
  fill("slow-log", rows.length > 0 ? list : element("p", "quiet", "No command was slow."));
}
