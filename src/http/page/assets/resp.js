// Decodes replies in RESP3 (https://redis.io/docs/latest/develop/reference/protocol-spec/).

/** One reply. Numbers keep their digits, since a 64-bit integer does not fit into a JavaScript number. */
export class Reply {
  /**
   * @param {string} kind its first byte, such as `$` for a string or `%` for a map
   * @param {Uint8Array} bytes the content of a string, number or error
   * @param {Reply[]} items the elements of a collection; names and values in turn for a map
   */
  constructor(kind, bytes, items) {
    this.kind = kind;
    this.bytes = bytes;
    this.items = items;
  }

  get text() {
    return new TextDecoder().decode(this.bytes);
  }

  get number() {
    return Number(this.text.replace("inf", "Infinity"));
  }

  get isNull() {
    return this.kind === "_";
  }

  get isError() {
    return this.kind === "-" || this.kind === "!";
  }

  /** @returns {[Reply, Reply][]} */
  get pairs() {
    return Array.from({ length: this.items.length >> 1 }, (_, index) => [this.items[2 * index], this.items[2 * index + 1]]);
  }

  /** @param {string} name */
  get(name) {
    return this.pairs.find((pair) => pair[0].text === name)?.[1];
  }

  /** Throws if this is an error. */
  checked() {
    if (this.isError) throw new Error(this.text);
    return this;
  }
}

const [CARRIAGE_RETURN, EMPTY] = [13, new Uint8Array()];

/** @param {Uint8Array} bytes whole replies */
export function decode(bytes) {
  let at = 0;
  /** @param {number} end */
  function take(end) {
    if (!(end >= at && end + 2 <= bytes.length)) throw new Error("The reply is incomplete.");
    const taken = bytes.subarray(at, end);
    at = end + 2;
    return taken;
  }
  /** @returns {Reply} */
  function next() {
    const kind = String.fromCharCode(bytes[at++]);
    const line = new Reply(kind, take(bytes.indexOf(CARRIAGE_RETURN, at)), []);
    if (!"$=!*~>%|".includes(kind)) return line;
    const length = line.number;
    if (length < 0) return new Reply("_", EMPTY, []);
    // A verbatim string begins with its format, such as "txt:".
    if ("$=!".includes(kind)) return new Reply(kind, take(at + length).subarray(kind === "=" ? 4 : 0), []);
    const items = Array.from({ length: "%|".includes(kind) ? 2 * length : length }, next);
    // An attribute precedes the reply that it describes.
    return kind === "|" ? next() : new Reply(kind, EMPTY, items);
  }
  const replies = [];
  while (at < bytes.length) replies.push(next());
  return replies;
}
