import assert from "node:assert/strict";
import { test } from "node:test";

import { decode, encode, prefixEnd, readKey, shownKey } from "../../../kvstore/console/page/bytes.js";
import { compareLines, differences } from "../../../kvstore/console/page/differences.js";
import { asHex, formatsOf, jsonLines, readHex, yamlOf } from "../../../kvstore/console/page/formats.js";
import { lockNames, lockQueue, lockState } from "../../../kvstore/console/page/locks.js";
import { seededRng, Store } from "./store.js";

test("a key of any bytes is shown on one line, and read back", () => {
  const draw = seededRng(3);
  const parts = ["a", "/", "\\", "\\x41", "\n", "\0", "\xff", encode("é"), encode("\u202e"), encode("漢"), encode("😀"), "\xf0\x9f"];
  for (let i = 0; i < 500; i++) {
    const key = Array.from({ length: 1 + draw(6) }, () => parts[draw(parts.length)]).join("");
    const shown = shownKey(key);
    assert.equal(readKey(shown), key);
    assert.doesNotMatch(shown, /[\u0000-\u001f\u202e]/);
  }
});

test("the end of a prefix comes after all keys that begin with it", () => {
  assert.equal(prefixEnd("a/"), "a0");
  assert.equal(prefixEnd("a\xff"), "b");
  assert.equal(prefixEnd("\xff"), null);
  assert.equal(prefixEnd(""), null);
});

test("JSON keeps every digit and every name", () => {
  const text = '{"id":12345678901234567890,"a":[],"b":{},"c":[1,{"d":"x: y"}]}';
  assert.equal(jsonLines(text), '{\n  "id": 12345678901234567890,\n  "a": [],\n  "b": {},\n  "c": [\n    1,\n    {\n      "d": "x: y"\n    }\n  ]\n}');
  assert.equal(yamlOf(text), 'id: 12345678901234567890\na: []\nb: {}\nc:\n- 1\n- d: "x: y"\n');
});

test("binary values are shown and edited as hex", () => {
  assert.deepEqual(formatsOf("\x00\xfe"), ["hex"]);
  assert.equal(formatsOf('{"a":1}')[0], "json");
  assert.equal(formatsOf("{not json")[0], "text");
  assert.equal(readHex(asHex("\x00\xfe abc")), "\x00\xfe abc");
  assert.equal(readHex("0"), null);
});

test("the differences between two lists do not depend on the page size", async () => {
  for (let seed = 1; seed <= 60; seed++) {
    const draw = seededRng(seed);
    const names = () => Array.from({ length: draw(30) }, () => `k${draw(30)}`);
    const stores = { 1: new Store(names()), 2: new Store(names()) };
    const read = (revision, from) => stores[revision].range(from, null, 1 + draw(5));
    const found = [];
    for await (const { key, before, after } of differences({ older: 1, newer: 2, from: "", read })) found.push([key, before?.changed ?? 0, after?.changed ?? 0]);
    const [old, now] = [1, 2].map((one) => new Map(stores[one].keys.map(({ key, changed }) => [key, changed])));
    const all = [...new Set([...old.keys(), ...now.keys()])].sort();
    assert.deepEqual(found, all.filter((key) => old.get(key) !== now.get(key)).map((key) => [key, old.get(key) ?? 0, now.get(key) ?? 0]));
  }
});

test("a line diff reproduces both texts", () => {
  const draw = seededRng(5);
  for (let i = 0; i < 300; i++) {
    const [before, after] = [0, 1].map(() => Array.from({ length: 1 + draw(8) }, () => "abc"[draw(3)]).join("\n"));
    const lines = compareLines(before, after);
    const side = (sign) => lines.filter(([one]) => one !== sign).map(([, line]) => line).join("\n");
    assert.equal(side("+"), before);
    assert.equal(side("-"), after);
  }
});

test("the marks of the recipes tell holders from waiters", () => {
  const state = (...values) => {
    const { kind, holders, waiters } = lockState(values.map((value) => ({ value: value.replace("#", "kvstore:"), lease: "1" })));
    return [kind, holders.length, waiters.length];
  };
  assert.deepEqual(state("", "#lock:waiting"), ["lock", 1, 1]);
  assert.deepEqual(state("#lock:read", "#lock:read", "", "#lock:read"), ["read-write lock", 2, 2]);
  assert.deepEqual(state("#lock:held", "#lock:read"), ["read-write lock", 1, 1]);
  assert.deepEqual(state("#semaphore:2:held", "#semaphore:2:held", "#semaphore:2:waiting"), ["semaphore of 2", 2, 1]);
  assert.deepEqual(state("#barrier:passed:0", "#barrier:withdrawn", "#barrier:3:waiting"), ["barrier", 0, 1]);
  assert.deepEqual(state("#gate:held", "#gate:held"), ["gate", 2, 0]);
  assert.deepEqual(state("node1", "node2"), ["election", 1, 1]);
});

test("the oldest key of a lock holds it", () => {
  const leases = [{ id: "255", keys: ["jobs/nightly/ff", "other"] }, { id: "16", keys: ["jobs/nightly/10"] }];
  assert.deepEqual(lockNames(leases), ["jobs/nightly"]);
  const keys = [{ key: "n/10", created: 9 }, { key: "n/ff", created: 3 }, { key: "n/note", created: 1 }];
  assert.deepEqual(lockQueue("n", keys).map(({ key }) => key), ["n/ff", "n/10"]);
  assert.equal(decode(encode("é")), "é");
});
