// Finds the keys that contain a text. Pure. etcd's API has only ranges, so this reads the keys'
// names page by page, and stops at a bound from which the user can continue.

import { readKey, shownKey } from "./bytes.js";

export const MATCHES_PER_RUN = 200;
export const KEYS_PER_RUN = 200_000;

export class Search {
  #ranges;
  #read;

  /** `read(from, end, signal)` returns a page of the keys in [from, end). Case is ignored. */
  constructor(text, ranges, read) {
    this.wanted = shownKey(readKey(text)).toLowerCase();
    this.searched = 0;
    this.#ranges = ranges.map((range) => ({ ...range }));
    this.#read = read;
  }

  get isComplete() {
    return this.#ranges.length === 0;
  }

  /** Yield the matching keys of each page, until a bound is reached or `signal` aborts. */
  async *run(signal) {
    const searchedMax = this.searched + KEYS_PER_RUN;
    let room = MATCHES_PER_RUN;
    while (!this.isComplete && room > 0 && this.searched < searchedMax) {
      const range = this.#ranges[0];
      const { keys, hasMore } = await this.#read(range.from, range.end, signal);
      if (signal.aborted) return;
      const matches = [];
      let used = 0;
      while (used < keys.length && matches.length < room) {
        const { key } = keys[used++];
        if (shownKey(key).toLowerCase().includes(this.wanted)) matches.push(key);
      }
      this.searched += used;
      room -= matches.length;
      if (used > 0 && (hasMore || used < keys.length)) range.from = `${keys[used - 1].key}\0`;
      else this.#ranges.shift();
      yield matches;
    }
  }
}
