// The lines that the user has entered in this tab. Those that may hold a password stay in memory, and end with the page.

import { mayHoldPassword } from "./command-risks.js";
import { loadSpecs } from "./command-table.js";
import { session } from "./requests.js";

const [LINES_MAX, STORED_LENGTH_MAX] = [200, 4096];

export class CommandHistory {
  #key = `history of ${session.user}`;
  #lines = this.#stored();
  #position = this.#lines.length;
  #draft = "";

  #stored() {
    try {
      return sessionStorage.getItem(this.#key)?.split("\n") ?? [];
    } catch {
      return [];
    }
  }

  /** @param {string} line */
  async add(line) {
    const extended = (/** @type {string[]} */ lines) => [...lines.filter((it) => it !== line), line].slice(-LINES_MAX);
    this.#lines = extended(this.#lines);
    this.#position = this.#lines.length;
    await loadSpecs();
    if (line.length > STORED_LENGTH_MAX || mayHoldPassword(line)) return;
    try {
      sessionStorage.setItem(this.#key, extended(this.#stored()).join("\n"));
    } catch {
      // The browser's storage is off or full.
    }
  }

  /**
   * Returns an earlier or later line. After the last one comes the line that was being typed.
   * @param {number} step
   * @param {string} current
   */
  move(step, current) {
    if (this.#position === this.#lines.length) this.#draft = current;
    this.#position = Math.max(0, Math.min(this.#lines.length, this.#position + step));
    return this.#lines[this.#position] ?? this.#draft;
  }
}
