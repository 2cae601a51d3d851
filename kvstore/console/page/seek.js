// Finds the key at an index without reading the keys before it. etcd's API has no offset, but it
// can count ranges. So each step splits the range on its next differing byte, counts the parts in
// one transaction, and descends into the part that contains the index. Pure.

import { isBefore } from "./bytes.js";

const PARTS = 90; // below the limit of 128 operations per transaction
const STEPS = 60;

/**
 * Return a start key for index `wanted` of [from, end), at most `slack` keys early.
 *
 * `count(ranges)` returns the number of keys in each range.
 */
export async function seek({ from, end, wanted, slack, count }) {
  let [low, high] = [from, end];
  let place = 0;
  for (let step = 0; step < STEPS && wanted - place > slack; step++) {
    const cuts = cutsBetween(low, high);
    if (cuts.length === 0) break;
    const edges = [low, ...cuts, high];
    const ranges = edges.slice(1).map((edge, i) => ({ from: edges[i], end: edge }));
    const counts = await count(ranges);
    let chosen = 0;
    while (chosen < counts.length - 1 && place + counts[chosen] <= wanted) {
      place += counts[chosen];
      chosen += 1;
    }
    ({ from: low, end: high } = ranges[chosen]);
  }
  return { key: low, place };
}

/** Return split points between two keys, on the first byte in which keys between them can differ. */
export function cutsBetween(low, high) {
  let length = 0;
  while (high !== null && length < low.length && low[length] === high[length]) length += 1;
  for (; length <= low.length; length++) {
    const head = low.slice(0, length);
    const cuts = [];
    for (let byte = low.charCodeAt(length) || 0; byte < 256; byte++) {
      const cut = head + String.fromCharCode(byte);
      if (cut > low && isBefore(cut, high)) cuts.push(cut);
    }
    const step = Math.ceil(cuts.length / PARTS);
    if (cuts.length > 0) return cuts.filter((_, i) => i % step === 0);
  }
  return [];
}
