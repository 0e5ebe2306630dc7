// Writes amounts and times in units that people read at a glance.

/**
 * Returns an amount in the largest unit that fits, each a thousand times the one before.
 * @param {number} amount
 * @param {string[]} units
 * @returns {string}
 */
function scaled(amount, [unit, ...larger]) {
  const near = Number(amount.toPrecision(3));
  return Math.abs(near) >= 1000 && larger.length > 0 ? scaled(amount / 1000, larger) : `${near}${unit}`;
}

/** @param {number} nanoseconds */
export const duration = (nanoseconds) => scaled(nanoseconds, [" ns", " µs", " ms", " s"]);

/** @param {number} bytes */
export const size = (bytes) => scaled(bytes, [" B", " kB", " MB", " GB", " TB"]);

/** @param {number} count */
export const rounded = (count) => scaled(count, ["", "k", "M", "G"]);

/** @param {number} fraction */
export const percent = (fraction) => `${Number((100 * fraction).toFixed(1))}%`;

/** @param {number} milliseconds since 1970 */
export const timeOfDay = (milliseconds) => new Date(milliseconds).toLocaleTimeString();

/**
 * @param {number} count
 * @param {string} noun
 */
export const counted = (count, noun, plural = `${noun}s`) => `${count.toLocaleString()} ${count === 1 ? noun : plural}`;

/** The lengths of units of time in milliseconds, longest first. */
export const TIME_UNITS = Object.entries({ year: 31_536_000_000, day: 86_400_000, hour: 3_600_000, minute: 60_000, second: 1000 });

/**
 * Returns a time such as "30 days", in the longest unit of which it has at least two.
 * @param {number} milliseconds
 */
export function period(milliseconds) {
  const [name, length] = TIME_UNITS.find((unit) => milliseconds >= 2 * unit[1]) ?? ["second", 1000];
  return counted(Math.round(milliseconds / length), name);
}
