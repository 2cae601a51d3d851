import assert from "node:assert/strict";
import { test } from "node:test";

import { addressOf, readAddress } from "../../../kvstore/console/page/address.js";
import { encode, readKey, shownKey } from "../../../kvstore/console/page/bytes.js";
import { formatsOf, inFormat } from "../../../kvstore/console/page/formats.js";
import { withLineEnds } from "../../../kvstore/console/page/line_ends.js";
import { tokensOf } from "../../../kvstore/console/page/syntax.js";
import { seededRng } from "./store.js";

const textOf = (draw, parts, length) => Array.from({ length: draw(length) }, () => parts[draw(parts.length)]).join("");
const asInTextarea = (text) => text.replace(/\r\n?/g, "\n");

test("joiners are text, and direction overrides are not", () => {
  for (const text of ["می\u200cخواهم", "👩\u200d💻", "🏳️\u200d🌈"]) {
    assert.equal(formatsOf(encode(text))[0], "text");
    assert.equal(shownKey(encode(text)), text);
  }
  assert.equal(shownKey(encode("ad\u200dmin")), "ad\\xe2\\x80\\x8dmin");
  assert.deepEqual(formatsOf(encode("a\u202eb")), ["hex", "text"]);
  assert.equal(inFormat(encode("a\u202eb\u001b"), "text"), "a\\u202eb\\u001b");
});

test("an edit keeps the line endings", () => {
  assert.equal(withLineEnds("a\r\nb\r\n", "a\nnew\nb!\n"), "a\r\nnew\r\nb!\r\n");
  assert.equal(withLineEnds("a\nb\r\nc\nd", "a\nB\nc\nd\ne"), "a\nB\r\nc\nd\ne");
  const draw = seededRng(1);
  for (let i = 0; i < 3000; i++) {
    const original = textOf(draw, ["a", "b", "\r", "\n", "\r\n"], 10);
    const edited = textOf(draw, ["a", "b", "\n"], 10);
    assert.equal(withLineEnds(original, asInTextarea(original)), original);
    assert.equal(asInTextarea(withLineEnds(original, edited)), edited);
  }
});

test("typed addresses are understood", () => {
  const typed = { "config/shop/colour": "config/shop/colour", "100%": "100%", "/registry/a": "/registry/a", "a%2Fb": "a/b", "why?": "why?", "%C3%A9%zz": encode("é%zz"), "%ff": "\xff", "": null };
  for (const [path, key] of Object.entries(typed)) assert.equal(readAddress(`#/keys/${path}`).key, key);
  assert.deepEqual(readAddress("#/keys?at=-1&show=history"), { view: "keys", key: null, at: 0, aspect: "" });
  assert.equal(readAddress("").key, null);
});

test("the address of any key leads back to it", () => {
  const draw = seededRng(2);
  for (let i = 0; i < 1000; i++) {
    const key = `${textOf(draw, ["/", "%", "%41", "?at=3", "#", " ", "\\", "\\x41", "\xff", "\n", encode("é"), encode("\u200d")], 6)}k`;
    const what = { key, at: draw(2), aspect: ["", "history"][draw(2)] };
    assert.deepEqual(readAddress(addressOf(what)), { view: "keys", ...what });
    assert.equal(readKey(shownKey(key)), key);
  }
});

test("JSON and YAML get colors", () => {
  const kinds = (text, format) => tokensOf(text, format).filter(([kind]) => kind).map(([kind, part]) => `${kind} ${part.trim()}`);
  assert.deepEqual(kinds('{"a": "b: 1", "c": [1.5, null]}', "json"), ['name "a"', 'string "b: 1"', 'name "c"', "literal 1.5", "literal null"]);
  const yaml = "url: http://a#b # why\nlist:\n- n: 3\n  run: |\n    x: y\n  on: true\n";
  assert.deepEqual(kinds(yaml, "yaml"), ["name url", "string http://a#b", "comment # why", "name list", "name n", "literal 3", "name run", "string x: y", "name on", "literal true"]);
  assert.equal(formatsOf(yaml)[0], "yaml");
  assert.equal(inFormat(yaml, "yaml"), yaml);
  assert.equal(formatsOf("Note: this is prose,\nnot YAML: really")[0], "text");
});

test("tokens add up to their text", () => {
  const draw = seededRng(3);
  for (let i = 0; i < 3000; i++) {
    const text = textOf(draw, ['"', "'", "\\", ":", " ", "- ", "#", "|", "\n", "\r\n", "a", "1", "{", "true"], 16);
    for (const format of ["json", "yaml"]) assert.equal(tokensOf(text, format).map(([, part]) => part).join(""), text);
  }
  const long = "a: 1\n".repeat(100_000);
  assert.equal(tokensOf(long, "yaml").map(([, part]) => part).join(""), long);
});
