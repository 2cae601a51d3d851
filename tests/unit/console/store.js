// An in-memory fake of range requests, and a seeded RNG.

import { isBefore } from "../../../kvstore/console/page/bytes.js";

export class Store {
  constructor(names) {
    this.keys = [...new Set(names)].sort().map((key, i) => ({ key, changed: i + 1 }));
    this.requests = 0;
  }

  inside(from, end) {
    return this.keys.filter(({ key }) => key >= from && isBefore(key, end));
  }

  range(from, end, limit) {
    this.requests += 1;
    const found = this.inside(from, end);
    return { keys: found.slice(0, limit), count: found.length, hasMore: found.length > limit };
  }

  count = (ranges) => ranges.map(({ from, end }) => this.inside(from, end).length);
}

/** Return a deterministic generator of integers in [0, below). */
export function seededRng(seed) {
  let state = seed;
  return (below) => {
    state = (Math.imul(state, 1103515245) + 12345) >>> 0;
    return (state >>> 8) % below;
  };
}
