// Renders the diff of two values, with a few lines of context.

import { colored, h } from "./dom.js";
import { compareLines } from "./differences.js";
import { formatsOf, inFormat } from "./formats.js";
import { tokensOf } from "./syntax.js";

const AROUND = 3;
const TEXT_MAX = 400_000;
const COLORED_LINES_MAX = 2000;
const WORDS = { "-": "removed: ", "+": "added: ", " ": "" };

/** Return an element with the diff of two values; null means that the key is absent. */
export function changeOf(before, after) {
  const formats = [before, after].filter((value) => value !== null).map((value) => formatsOf(value)[0]);
  const format = formats.every((other) => other === formats[0]) ? formats[0] : formats.includes("hex") ? "hex" : "text";
  const text = (value) => (value === null ? "" : inFormat(value, format).slice(0, TEXT_MAX));
  if (before === null || after === null) {
    const sign = before === null ? "+" : "-";
    return frame(text(before ?? after).split("\n").map((line) => [sign, line]), format);
  }
  if (before === after) return h("p", { class: "quiet" }, "The same value was written again.");
  return frame(compareLines(text(before), text(after)), format);
}

function frame(lines, format) {
  const isNear = lines.map((_, i) => lines.slice(Math.max(0, i - AROUND), i + AROUND + 1).some(([sign]) => sign !== " "));
  const isShown = isNear.map((is, i) => is || (isNear[i - 1] !== false && isNear[i + 1] !== false)); // do not replace a single line with an ellipsis
  const drawn = [];
  for (const [i, [sign, line]] of lines.entries()) {
    if (!isShown[i]) {
      if (i === 0 || isShown[i - 1]) drawn.push(h("span", { class: "line cut" }, "⋯\n"));
      continue;
    }
    const kind = { "-": "removed", "+": "added", " ": "same" }[sign];
    drawn.push(h("span", { class: `line ${kind}` }, h("span", { class: "sign", "aria-label": WORDS[sign] }, `${sign} `), colored(tokensOf(`${line}\n`, drawn.length < COLORED_LINES_MAX ? format : "text"))));
  }
  return h("pre", { class: "value change" }, drawn);
}
