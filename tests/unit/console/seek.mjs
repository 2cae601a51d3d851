import assert from "node:assert/strict";
import { test } from "node:test";

import { prefixEnd } from "../../../kvstore/console/page/bytes.js";
import { seek } from "../../../kvstore/console/page/seek.js";
import { seededRng, Store } from "./store.js";

const SHAPES = {
  numbers: (i) => `k/${String(i).padStart(8, "0")}`,
  "numbers of any length": (i) => `k/${i}`,
  words: (i, draw) => `k/${["pod", "service", "zebra", "alpha"][i % 4]}-${draw(1e9).toString(36)}`,
  paths: (i) => `k/ns${i % 50}/Name.${i}_x`,
  bytes: (_, draw) => `k/${String.fromCharCode(draw(256), draw(256), draw(256))}`,
};

for (const [shape, name] of Object.entries(SHAPES)) {
  test(`an index among ${shape} is found in a few requests`, async () => {
    const draw = seededRng(7);
    const store = new Store(Array.from({ length: 4000 }, (_, i) => name(i, draw)));
    for (let i = 0; i < 5; i++) {
      const wanted = draw(store.keys.length);
      let requests = 0;
      const count = (ranges) => {
        requests += 1;
        assert.ok(ranges.length <= 100, "a transaction takes 128 operations");
        return store.count(ranges);
      };
      const { key, place } = await seek({ from: "k/", end: prefixEnd("k/"), wanted, slack: 40, count });
      assert.equal(place, store.inside("", key).length, "the place is that of the key");
      assert.ok(place <= wanted && wanted - place <= 40);
      assert.ok(requests <= 25, `${requests} requests`);
    }
  });
}
