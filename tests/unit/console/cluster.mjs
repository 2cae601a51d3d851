import assert from "node:assert/strict";
import { test } from "node:test";

import { healthOf, repairsIn } from "../../../kvstore/console/page/health.js";
import { Permissions } from "../../../kvstore/console/page/permissions.js";
import { KEYS_PER_RUN, Search } from "../../../kvstore/console/page/search.js";
import { seededRng, Store } from "./store.js";

const member = (ID, name, status, isResponding = true) => ({ ID, name, isResponding, status: status && { header: { cluster_id: "255" }, raftTerm: "2", raftIndex: "9", raftAppliedIndex: "9", ...status } });

test("members are sorted and judged", () => {
  const members = [member("1", "m10", { leader: "1", raftTerm: "1", raftAppliedIndex: "4" }), member("2", "m2", { leader: "2" }), member("3", "m1", null, false), member("4", "m3", null), member("5", "m4", {})];
  const health = healthOf({ name: "", members });
  assert.deepEqual(health.members.map(({ name, state, role, behind }) => [name, state, role, behind]), [
    ["m1", "unreachable", "follower", null],
    ["m2", "healthy", "leader", 0],
    ["m3", "responding", "follower", null],
    ["m4", "no leader", "follower", 0],
    ["m10", "healthy", "follower", 5],
  ]);
  assert.deepEqual([health.name, health.level, health.summary], ["cluster ff", "warn", "3 of 5 healthy"]);
});

test("a lost quorum and alarms are in the summary", () => {
  const summary = (status) => healthOf({ name: "a", members: [member("1", "m1", status)] }).summary;
  assert.equal(summary({ errors: ["etcdserver: no leader"] }), "No leader");
  assert.equal(summary({ leader: "1", errors: ["memberID:1 alarm:NOSPACE "] }), "NOSPACE alarm");
});

test("members under repair are named", () => {
  const metrics = '# TYPE kvstore_member_repair gauge\nkvstore_member_repair{member="ff",state="waiting"} 1.0\nkvstore_member_repair{member="a",state="catching_up"} 1.0\n';
  const [waiting, catchingUp] = repairsIn(metrics, [member("255", "m1")]);
  assert.match(waiting, /^Member m1 has lost its data/);
  assert.match(catchingUp, /^Member a is catching up/);
  assert.deepEqual(repairsIn("", []), []);
});

test("adjacent grants add up", () => {
  const grant = (permType, key, end = "") => ({ permType, key: btoa(key), range_end: btoa(end) });
  const permissions = new Permissions([grant("WRITE", "b", "c"), grant("READWRITE", "a", "b"), grant(undefined, "k"), grant("WRITE", "x", "\0")]);
  assert.deepEqual(permissions.readable, [{ from: "a", end: "b" }, { from: "k", end: "k\0" }]);
  assert.ok(permissions.mayWrite("a", "c") && permissions.mayWrite("y", null));
  assert.ok(!permissions.mayWrite("k") && !permissions.mayWrite("c") && !permissions.mayWrite("a", null));
});

async function matches(search, signal = new AbortController().signal) {
  const found = [];
  for await (const keys of search.run(signal)) found.push(...keys);
  return found;
}

test("a search finds each match once, whatever the pages and runs", async () => {
  const draw = seededRng(4);
  const store = new Store(Array.from({ length: 1500 }, () => `${"abc"[draw(3)]}/${draw(2) ? "Colour" : "size"}${draw(1e6)}`));
  const ranges = [{ from: "a", end: "b" }, { from: "c", end: null }];
  const search = new Search("cOLour", ranges, (from, end) => store.range(from, end, 1 + draw(300)));
  const found = [];
  while (!search.isComplete) found.push(...(await matches(search)));
  assert.deepEqual(found, store.keys.map(({ key }) => key).filter((key) => /^[ac].Colour/.test(key)));
});

test("a search of endless keys stops at its bound, or when it is canceled", async () => {
  const page = { keys: Array(1000).fill({ key: "k" }), hasMore: true };
  const search = new Search("x", [{ from: "", end: null }], () => page);
  await matches(search);
  assert.equal(search.searched, KEYS_PER_RUN);
  await matches(search, AbortSignal.abort());
  assert.deepEqual([search.searched, search.isComplete], [KEYS_PER_RUN, false]);
});
