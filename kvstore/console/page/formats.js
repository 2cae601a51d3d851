// Formats values as text, JSON, YAML or hex. JSON is reformatted token by token instead of being
// parsed, so that large integers keep their precision. Pure.

import { decode, isPrintable, shownText } from "./bytes.js";
import { objectOf } from "./kubernetes.js";
import { looksLikeYaml } from "./syntax.js";

const TOKENS = /"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*|true|false|null|[{}[\],:]/g;
const JSON_MAX = 4 << 20;
const PLAIN_WORD = /^[A-Za-z_/.][\w /.@=+-]*$/;
const WORDS_OF_YAML = /^(?:true|false|null|yes|no|on|off|y|n|~|\.inf|\.nan)$/i;

/** Return the formats that apply to a value, starting with the default. */
export function formatsOf(value) {
  if (objectOf(value) !== null) return ["yaml", "json", "hex"];
  const text = decode(value);
  if (text === null || !isPrintable(text)) return text === null ? ["hex"] : ["hex", "text"];
  if (isJson(text)) return ["json", "yaml", "text", "hex"];
  return looksLikeYaml(text) ? ["yaml", "text", "hex"] : ["text", "hex"];
}

/** Return a value as text that is safe to show. */
export function inFormat(value, format) {
  if (format === "hex") return hexLines(value);
  const object = objectOf(value);
  const text = object ?? decode(value) ?? "";
  if (format === "json") return shownText(jsonLines(text));
  return shownText(format === "yaml" && (object !== null || isJson(text)) ? yamlOf(text) : text);
}

function isJson(text) {
  if (text.length > JSON_MAX || !/^\s*[{[]/.test(text)) return false;
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

export function jsonLines(text) {
  const tokens = text.match(TOKENS) ?? [];
  let shown = "";
  let depth = 0;
  const line = () => `\n${"  ".repeat(depth)}`;
  for (const [i, token] of tokens.entries()) {
    const next = tokens[i + 1];
    if (token === "{" || token === "[") {
      depth += 1;
      shown += token;
      if (next !== "}" && next !== "]") shown += line();
    } else if (token === "}" || token === "]") {
      depth -= 1;
      const before = tokens[i - 1];
      shown += before === "{" || before === "[" ? token : line() + token;
    } else if (token === ",") shown += `,${line()}`;
    else shown += token === ":" ? ": " : token;
  }
  return shown;
}

export function yamlOf(text) {
  const tokens = text.match(TOKENS) ?? [];
  let i = 0;
  const scalar = (token) => {
    if (token[0] !== '"') return token;
    const words = JSON.parse(token);
    return PLAIN_WORD.test(words) && !WORDS_OF_YAML.test(words) && !words.endsWith(" ") ? words : token;
  };
  // `indent` applies to continuation lines; the first line continues the caller's.
  const node = (indent) => {
    const token = tokens[i++];
    if (token !== "{" && token !== "[") return scalar(token);
    const isObject = token === "{";
    const lines = [];
    while (tokens[i] !== "}" && tokens[i] !== "]") {
      if (tokens[i] === ",") i += 1;
      if (isObject) {
        const name = scalar(tokens[i]);
        i += 2;
        const opens = tokens[i] === "{" || tokens[i] === "[";
        const inner = node(indent + (tokens[i] === "[" ? "" : "  "));
        lines.push(opens && !/^(\{\}|\[\])$/.test(inner) ? `${name}:\n${indent}${inner.startsWith("- ") ? "" : "  "}${inner}` : `${name}: ${inner}`);
      } else lines.push(`- ${node(`${indent}  `)}`);
    }
    i += 1;
    if (lines.length === 0) return isObject ? "{}" : "[]";
    return lines.join(`\n${indent}`);
  };
  return `${node("")}\n`;
}

export function hexLines(value) {
  const lines = [];
  for (let i = 0; i < value.length; i += 16) {
    const bytes = value.slice(i, i + 16);
    const hex = [...bytes].map((char) => char.charCodeAt(0).toString(16).padStart(2, "0"));
    const left = hex.slice(0, 8).join(" ").padEnd(23);
    const text = bytes.replace(/[^\x20-\x7e]/g, "·");
    lines.push(`${i.toString(16).padStart(8, "0")}  ${left}  ${hex.slice(8).join(" ").padEnd(23)}  ${text}`);
  }
  return lines.join("\n");
}

/** Parse hexadecimal digits into bytes; null if the text is invalid. */
export function readHex(text) {
  const digits = text.replace(/\s+/g, "");
  if (digits.length % 2 || /[^0-9a-fA-F]/.test(digits)) return null;
  return (digits.match(/../g) ?? []).map((pair) => String.fromCharCode(parseInt(pair, 16))).join("");
}

export const asHex = (value) =>
  [...value].map((char, i) => char.charCodeAt(0).toString(16).padStart(2, "0") + (i % 16 === 15 ? "\n" : " ")).join("").trim();
