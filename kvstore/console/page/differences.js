// Compares the keys of two revisions, and the lines of two values. Pure: the caller does the reads.

const CELLS_MAX = 1_000_000; // bounds the size of the LCS table

/**
 * Yield `{ key, before, after }` for each key that differs; a side is null if the key is absent.
 *
 * `read(revision, from)` returns `{ keys, hasMore }`, a page of keys without values.
 * `onPage(count)` reports progress.
 */
export async function* differences({ older, newer, from, read, onPage = () => {} }) {
  const left = pages(older, from, read, onPage);
  const right = pages(newer, from, read, () => {});
  let before = await left();
  let after = await right();
  while (before !== null || after !== null) {
    if (after === null || (before !== null && before.key < after.key)) {
      yield { key: before.key, before, after: null };
      before = await left();
    } else if (before === null || after.key < before.key) {
      yield { key: after.key, before: null, after };
      after = await right();
    } else {
      if (before.changed !== after.changed) yield { key: before.key, before, after };
      before = await left();
      after = await right();
    }
  }
}

/** Return an async function that yields the next key on each call, and null at the end. */
function pages(revision, start, read, onPage) {
  let from = start;
  let keys = [];
  let i = 0;
  let hasMore = true;
  return async () => {
    if (i === keys.length && hasMore) {
      ({ keys, hasMore } = await read(revision, from));
      i = 0;
      if (keys.length > 0) from = `${keys.at(-1).key}\0`;
      onPage(keys.length);
    }
    return i < keys.length ? keys[i++] : null;
  };
}

/** Diff two texts by line. Returns a list of `[" " | "-" | "+", line]`. */
export function compareLines(before, after) {
  const [left, right] = [before.split("\n"), after.split("\n")];
  let start = 0;
  while (start < left.length && start < right.length && left[start] === right[start]) start += 1;
  let end = 0;
  while (end < left.length - start && end < right.length - start && left.at(-1 - end) === right.at(-1 - end)) end += 1;
  const same = (line) => [" ", line];
  return [
    ...left.slice(0, start).map(same),
    ...compareMiddle(left.slice(start, left.length - end), right.slice(start, right.length - end)),
    ...left.slice(left.length - end).map(same),
  ];
}

function compareMiddle(left, right) {
  const removed = (line) => ["-", line];
  const added = (line) => ["+", line];
  const width = right.length + 1;
  if (left.length * right.length > CELLS_MAX) return [...left.map(removed), ...right.map(added)];
  // lengths[i * width + j] is the length of the longest common subsequence of left[i:] and
  // right[j:].
  const lengths = new Uint32Array((left.length + 1) * width);
  for (let i = left.length - 1; i >= 0; i--) {
    for (let j = right.length - 1; j >= 0; j--) {
      const at = i * width + j;
      lengths[at] = left[i] === right[j] ? lengths[at + width + 1] + 1 : Math.max(lengths[at + width], lengths[at + 1]);
    }
  }
  const lines = [];
  let [i, j] = [0, 0];
  while (i < left.length && j < right.length) {
    if (left[i] === right[j]) {
      lines.push([" ", left[i++]]);
      j += 1;
    } else if (lengths[(i + 1) * width + j] >= lengths[i * width + j + 1]) lines.push(removed(left[i++]));
    else lines.push(added(right[j++]));
  }
  return [...lines, ...left.slice(i).map(removed), ...right.slice(j).map(added)];
}
