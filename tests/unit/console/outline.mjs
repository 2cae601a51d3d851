import assert from "node:assert/strict";
import { test } from "node:test";

import { FOLDER, GAP, KEY, Outline } from "../../../kvstore/console/page/outline.js";
import { seededRng, Store } from "./store.js";

/** Fill a gap as the tree does: read its first keys, and count the last folder. */
function fill(outline, store, { part, level }, limit) {
  const open = outline.absorb(level, part.from, part.end, store.range(part.from, part.end, limit));
  if (open) outline.setCount(level, open, store.inside(open.from, open.end).length);
}

function fillAll(outline, store, limit) {
  for (let i = 0; i < 10_000; i++) {
    const gap = outline.rows(0, outline.size).find(({ part }) => part.kind === GAP);
    if (!gap) return;
    fill(outline, store, gap, limit);
  }
  assert.fail("the gaps never run out");
}

/** A reference model of the top level of the tree. */
function topOf(store) {
  const rows = new Map();
  for (const { key } of store.keys) {
    const cut = key.indexOf("/");
    const name = cut < 0 ? key : key.slice(0, cut + 1);
    rows.set(name, (rows.get(name) ?? 0) + (cut < 0 ? 0 : 1));
  }
  return [...rows];
}

const shown = (outline) => outline.rows(0, outline.size).map(({ part }) => [part.from, part.kind === KEY ? 0 : part.count]);

test("any page size yields the same tree", () => {
  for (let seed = 1; seed <= 60; seed++) {
    const draw = seededRng(seed);
    const names = Array.from({ length: 1 + draw(60) }, () => Array.from({ length: 1 + draw(5) }, () => "ab/c"[draw(4)]).join(""));
    const store = new Store(names);
    const outline = new Outline("", "/");
    fillAll(outline, store, 1 + draw(7));
    assert.deepEqual(shown(outline), topOf(store), `seed ${seed}`);
  }
});

test("the revalidation queries find changes to visible rows", () => {
  for (let seed = 1; seed <= 60; seed++) {
    const draw = seededRng(seed);
    const name = () => Array.from({ length: 1 + draw(4) }, () => "ab/c"[draw(4)]).join("");
    const store = new Store(Array.from({ length: 20 }, name));
    const outline = new Outline("", "/");
    fillAll(outline, store, 5);
    const later = new Store([...store.keys.filter(() => draw(3) > 0).map(({ key }) => key), ...Array.from({ length: 5 }, name)]);
    for (const { level, from, end, folder } of outline.queries(outline.rows(0, outline.size))) {
      if (folder) outline.setCount(level, folder, later.inside(from, end).length);
      else outline.absorb(level, from, end, later.range(from, end, 1000));
    }
    assert.deepEqual(shown(outline), topOf(later), `seed ${seed}`);
  }
});

test("a folder of a million keys costs one page and one count", () => {
  const store = new Store([...Array.from({ length: 5000 }, (_, i) => `big/${i}`), "small"]);
  const outline = new Outline("", "/");
  fill(outline, store, outline.rows(0, 1)[0], 10);
  fill(outline, store, outline.rows(1, 1)[0], 10);
  assert.deepEqual(shown(outline), [["big/", 5000], ["small", 0]]);
  assert.equal(store.requests, 2);
});

test("folders that were open are open again in another outline", () => {
  const first = new Outline("", "/");
  fillAll(first, new Store(["a/b/1", "c"]), 10);
  first.open(first.rows(0, 1)[0].part);
  const second = new Outline("", "/", first.opened);
  fillAll(second, new Store(["a/b/1", "a/2"]), 10);
  assert.deepEqual(shown(second).map(([from]) => from), ["a/", "a/2", "a/b/"]);
});

test("rows are found by their number inside open folders", () => {
  const store = new Store(["a/1", "a/2", "a/b/3", "c"]);
  const outline = new Outline("", "/");
  fillAll(outline, store, 10);
  outline.open(outline.rows(0, 1)[0].part);
  fillAll(outline, store, 10);
  assert.deepEqual(outline.rows(0, 9).map(({ part, depth }) => [part.from, depth]), [["a/", 0], ["a/1", 1], ["a/2", 1], ["a/b/", 1], ["c", 0]]);
  assert.equal(outline.rows(3, 1)[0].part.kind, FOLDER);
  assert.equal(outline.rowOf("c"), 4);
  assert.deepEqual(outline.spans(outline.rows(1, 2)), [{ from: "a/", end: "a/b/" }]);
});

test("an empty store is watched as a whole", () => {
  const outline = new Outline("", "/");
  fillAll(outline, new Store([]), 10);
  assert.equal(outline.size, 0);
  assert.equal(outline.spans([]).length, 1);
  const [{ level, from, end }] = outline.queries([]);
  outline.absorb(level, from, end, new Store(["a"]).range(from, end, 10));
  assert.deepEqual(shown(outline).map(([name]) => name), ["a"]);
});
