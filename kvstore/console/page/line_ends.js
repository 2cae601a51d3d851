// Restores the line endings that a <textarea> loses: it turns CRLF and CR into LF. Pure.

import { compareLines } from "./differences.js";

const LINE_END = /\r\n|\r|\n/g;

/** Return `edited` with the line endings of `original`. New lines get the most common one. */
export function withLineEnds(original, edited) {
  if (!original.includes("\r")) return edited;
  const ends = original.match(LINE_END);
  const count = (end) => ends.filter((other) => other === end).length;
  const usual = ["\r\n", "\n", "\r"].sort((a, b) => count(b) - count(a))[0];
  const parts = [];
  const replaced = []; // the endings of removed lines, which the lines that replace them inherit
  let i = 0;
  for (const [sign, line] of compareLines(original.replace(LINE_END, "\n"), edited)) {
    if (sign === "-") replaced.push(ends[i++]);
    else if (sign === "+") parts.push(line, replaced.shift() ?? usual);
    else {
      parts.push(line, ends[i++] ?? usual);
      replaced.length = 0;
    }
  }
  // CR followed by LF would read as one line ending, and lose the empty line between them.
  for (let end = 3; end < parts.length; end += 2) {
    if (parts[end] === "\n" && parts[end - 1] === "" && parts[end - 2] === "\r") parts[end] = "\r";
  }
  return parts.slice(0, -1).join("");
}
