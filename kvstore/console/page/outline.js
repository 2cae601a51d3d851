// The model of the partially loaded key tree. Pure: the caller sends requests and passes in
// responses.
//
// A level is a sorted list of parts: keys, folders, and gaps, which are ranges that are not loaded
// and have only a key count. A part covers the range [from, end).

import { isBefore, prefixEnd } from "./bytes.js";

export const KEY = "key";
export const FOLDER = "folder";
export const GAP = "gap";

export class Outline {
  /**
   * `prefix` limits the tree to keys that start with it, and `separator` delimits folders.
   *
   * `opened` is the set of open folders, which the outline keeps up to date.
   */
  constructor(prefix, separator, opened = new Set()) {
    this.separator = separator;
    this.opened = opened;
    const cut = separator ? prefix.lastIndexOf(separator) : -1;
    this.top = newLevel(prefix, prefixEnd(prefix), cut < 0 ? "" : prefix.slice(0, cut + separator.length));
  }

  /** Build a tree with one folder per range, for a user who may read only those ranges. */
  static ofRanges(ranges, separator) {
    const outline = new Outline("", separator);
    outline.top.parts = ranges.map(({ from, end }) => {
      const folder = newFolder(from, end, 0);
      folder.level = newLevel(from, end, from.slice(0, from.lastIndexOf(separator) + 1));
      folder.isOpen = true;
      folder.isRange = true;
      return folder;
    });
    return outline;
  }

  get size() {
    return sizeOf(this.top);
  }

  /** Return `count` rows starting at `first`. A row in a gap has its offset in the gap. */
  rows(first, count) {
    const rows = [];
    let skipped = 0;
    const walk = (level, depth) => {
      for (const [index, part] of level.parts.entries()) {
        if (rows.length >= count) return;
        const length = part.kind === GAP ? part.count : 1;
        const skip = Math.min(length, first - skipped);
        skipped += skip;
        for (let i = skip; i < length && rows.length < count; i++) {
          rows.push({ part, level, index, depth, offset: i });
        }
        if (part.isOpen) {
          const inside = sizeOf(part.level);
          if (skipped + inside <= first) skipped += inside;
          else walk(part.level, depth + 1);
        }
      }
    };
    walk(this.top, 0);
    return rows;
  }

  /** Return the row index of a key or folder; -1 if it is not loaded. */
  rowOf(key) {
    let row = 0;
    const walk = (level) => {
      for (const part of level.parts) {
        if (part.kind !== GAP && part.from === key) return true;
        row += part.kind === GAP ? part.count : 1;
        if (part.isOpen) {
          if (part.from <= key && isBefore(key, part.end)) return walk(part.level);
          row += sizeOf(part.level);
        }
      }
      return false;
    };
    return walk(this.top) ? row : -1;
  }

  /** Return the deepest part that covers `key`, with its level; null if there is none. */
  around(key) {
    let level = this.top;
    let place = null;
    while (level !== null) {
      const part = level.parts.find(({ from, end }) => from <= key && isBefore(key, end));
      if (part === undefined) break;
      place = { part, level, offset: 0 };
      level = part.isOpen ? part.level : null;
    }
    return place;
  }

  open(folder) {
    folder.level ??= newLevel(folder.from, folder.end, folder.from, folder.count);
    folder.isOpen = true;
    this.opened.add(folder.from);
  }

  close(folder) {
    this.opened.delete(folder.from);
    folder.isOpen = false;
    folder.level = null; // reloaded when it is reopened, since it may have changed
  }

  /** Return the key at which to read a gap to reach `key`. Folders are read from their start. */
  startOf(key, level, gap) {
    const cut = this.separator ? key.indexOf(this.separator, level.base.length) : -1;
    const start = cut < 0 ? key : key.slice(0, cut + this.separator.length);
    return start < gap.from ? gap.from : start;
  }

  /**
   * Merge the response to a range request for [from, end) into `level`.
   *
   * Returns the last folder if the response ended inside it; the caller must then call `setCount`.
   * `place` is the row of the gap at which the response starts. `now` is stored as the change time
   * of new and modified parts.
   */
  absorb(level, from, end, response, { place = null, now = 0 } = {}) {
    const loaded = this.#grouped(level, response.keys);
    const last = loaded.at(-1);
    const covered = response.hasMore && last ? last.end : end;
    const old = new Map();
    const before = [];
    const after = [];
    for (const part of level.parts) {
      if (part.end !== null && part.end <= from) before.push(part);
      else if (end !== null && part.from >= end) after.push(part);
      else if (part.kind !== GAP) old.set(part.from, part);
      else {
        if (part.from < from) {
          before.push(newGap(part.from, from, place ?? Math.max(1, part.count - response.count)));
        }
        if (end !== null && isBefore(end, part.end)) after.unshift(newGap(end, part.end, part.count));
      }
    }
    if (last?.kind === FOLDER) last.isPartial = response.hasMore;
    for (const part of loaded) {
      keep(old.get(part.from), part, now);
      if (part.kind === FOLDER && !part.isOpen && this.opened.has(part.from)) this.open(part);
    }
    const rest = response.count - response.keys.length;
    if (isBefore(covered, end) && covered !== end && rest > 0) after.unshift(newGap(covered, end, rest));
    level.parts = [...before, ...loaded, ...after];
    return response.hasMore && last?.kind === FOLDER ? last : null;
  }

  /** Set a folder's key count, removing the folder if it is empty. */
  setCount(level, folder, count, now = 0) {
    const next = level.parts[level.parts.indexOf(folder) + 1];
    if (folder.isPartial && next?.kind === GAP) {
      next.count -= count - folder.count;
      if (next.count <= 0) level.parts.splice(level.parts.indexOf(next), 1);
    }
    if (!folder.isPartial && folder.count !== count) folder.changedAt = now;
    folder.isPartial = false;
    folder.count = count;
    if (count === 0 && !folder.isRange) level.parts.splice(level.parts.indexOf(folder), 1);
  }

  /** Return the queries that revalidate `rows`: key ranges to read, and folders to count. */
  queries(rows) {
    if (this.top.parts.length === 0) return [this.#everything()];
    const seen = new Map();
    for (const { level, index } of rows) {
      const span = seen.get(level);
      if (span === undefined) seen.set(level, [index, index]);
      else span[1] = index;
    }
    const queries = [];
    for (const [level, [first, last]] of seen) {
      let cursor = first === 0 ? level.from : level.parts[first].from;
      const addQuery = (end) => {
        if (cursor !== null && cursor !== end && isBefore(cursor, end)) queries.push({ level, from: cursor, end });
      };
      for (const part of level.parts.slice(first, last + 1)) {
        if (part.kind === KEY) continue;
        if (!level.parts[0]?.isRange) addQuery(part.from);
        if (part.kind === FOLDER) queries.push({ level, from: part.from, end: part.end, folder: part });
        cursor = part.end;
      }
      if (!level.parts[0]?.isRange) addQuery(level.parts[last + 1]?.from ?? level.end);
    }
    return queries;
  }

  /** Return the fewest key ranges that cover `rows`. */
  spans(rows) {
    if (this.top.parts.length === 0) return [this.#everything()];
    const spans = new Map();
    for (const { level, index } of rows) {
      const isWhole = level.parts[0].isRange;
      const from = index === 0 && !isWhole ? level.from : level.parts[index].from;
      const end = isWhole ? level.parts[index].end : (level.parts[index + 1]?.from ?? level.end);
      const span = spans.get(level);
      if (span === undefined || isWhole) spans.set(isWhole ? level.parts[index] : level, { from, end });
      else span.end = end;
    }
    const merged = [];
    for (const span of [...spans.values()].sort((a, b) => (a.from < b.from ? -1 : 1))) {
      const last = merged.at(-1);
      if (last && (last.end === null || span.from <= last.end)) {
        if (last.end !== null && !isBefore(span.end, last.end)) last.end = span.end;
      } else merged.push(span);
    }
    return merged;
  }

  /** The range of the whole tree, which is watched while the tree is empty. */
  #everything() {
    return { level: this.top, from: this.top.from, end: this.top.end };
  }

  #grouped(level, keys) {
    const parts = [];
    for (const kv of keys) {
      const last = parts.at(-1);
      if (last?.kind === FOLDER && isBefore(kv.key, last.end)) {
        last.count += 1;
        continue;
      }
      const cut = this.separator ? kv.key.indexOf(this.separator, level.base.length) : -1;
      if (cut < 0) {
        parts.push({ kind: KEY, from: kv.key, end: `${kv.key}\0`, kv });
      } else {
        const name = kv.key.slice(0, cut + this.separator.length);
        parts.push(newFolder(name, prefixEnd(name), 1));
      }
    }
    return parts;
  }
}

function keep(old, part, now) {
  if (!old || old.kind !== part.kind) {
    part.changedAt = now;
    return;
  }
  const isSame = part.kind === FOLDER || old.kv.changed === part.kv.changed;
  part.changedAt = isSame ? old.changedAt : now;
  if (old.isOpen) {
    part.isOpen = true;
    part.level = old.level;
  }
}

function newLevel(from, end, base, count = 1) {
  return { from, end, base, parts: [newGap(from, end, Math.max(1, count))] };
}

const newGap = (from, end, count) => ({ kind: GAP, from, end, count });

const newFolder = (from, end, count) => ({ kind: FOLDER, from, end, count, isOpen: false, level: null });

function sizeOf(level) {
  let size = 0;
  for (const part of level.parts) {
    size += part.kind === GAP ? part.count : 1;
    if (part.isOpen) size += sizeOf(part.level);
  }
  return size;
}
