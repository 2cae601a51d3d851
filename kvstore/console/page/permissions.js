// What a user may read and write, so that the UI offers only that. Pure. The server enforces it.

import { fromBase64, isBefore } from "./bytes.js";

export class Permissions {
  /** `grants` are the `perm` entries of the user's roles; null allows everything. */
  constructor(grants) {
    const ranges = (without) => (grants === null ? [{ from: "", end: null }] : merged(grants.filter(({ permType = "READ" }) => permType !== without).map(rangeOf)));
    /** Sorted, disjoint ranges [from, end). */
    this.readable = ranges("WRITE");
    this.writable = ranges("READ");
  }

  /** Whether all of [from, end) may be written; by default, the one key `from`. */
  mayWrite(from, end = `${from}\0`) {
    return this.writable.some((range) => range.from <= from && (range.end === null || (end !== null && end <= range.end)));
  }
}

function rangeOf(grant) {
  const [from, end] = [fromBase64(grant.key), fromBase64(grant.range_end)];
  if (!end) return { from, end: `${from}\0` };
  return { from: from === "\0" ? "" : from, end: end === "\0" ? null : end };
}

function merged(ranges) {
  const joined = [];
  for (const range of ranges.sort((a, b) => (a.from < b.from ? -1 : 1))) {
    const last = joined.at(-1);
    if (!last || (last.end !== null && last.end < range.from)) joined.push(range);
    else if (last.end !== null && !isBefore(range.end, last.end)) last.end = range.end;
  }
  return joined;
}
