// Keys and values are bytes, held as binary strings with one character (0 to 255) per byte. That
// way `<` orders keys as the server does, and they work as Map keys.

const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const encoder = new TextEncoder();

// Control, invisible and bidirectional formatting characters. The joiners ZWNJ and ZWJ are not among
// them: Persian, Indic scripts and emoji need them.
const CONTROLS = String.raw`\u0000-\u0008\u000b\u000c\u000e-\u001f\u007f-\u009f\u00ad\u061c\u200b\u200e\u200f\u2028-\u202e\u2060-\u206f\ufff9-\ufffb`;
// A byte order mark may begin a text.
const HIDDEN_IN_TEXT = new RegExp(String.raw`[${CONTROLS}]|(?<!^)\ufeff`, "gu");
// After ASCII or another joiner, a joiner could only make two keys look the same.
const HIDDEN_IN_KEY = new RegExp(String.raw`[${CONTROLS}\t\n\r\ufeff]|(?<![^\0-\x7f\u200c\u200d])[\u200c\u200d]`, "gu");
const PLAIN_KEY = /^[\x20-\x5b\x5d-\x7e]*$/;

export const fromBase64 = (text) => atob(text ?? "");
export const toBase64 = (bytes) => btoa(bytes);

export function toArray(bytes) {
  const array = new Uint8Array(bytes.length);
  for (let i = 0; i < bytes.length; i++) array[i] = bytes.charCodeAt(i);
  return array;
}

function fromArray(array) {
  const parts = [];
  for (let i = 0; i < array.length; i += 8192) {
    parts.push(String.fromCharCode(...array.subarray(i, i + 8192)));
  }
  return parts.join("");
}

/** Encode text as UTF-8. */
export const encode = (text) => fromArray(encoder.encode(text));

/** Decode UTF-8; null if the bytes are invalid. */
export function decode(bytes) {
  try {
    return decoder.decode(toArray(bytes));
  } catch {
    return null;
  }
}

/** Whether text can be shown and edited without escaping. */
export const isPrintable = (text) => text.search(HIDDEN_IN_TEXT) < 0;

/** Make text safe to show, by escaping control and direction characters as \uNNNN. */
export const shownText = (text) => text.replace(HIDDEN_IN_TEXT, (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`);

/** Format a key on one line, escaping unprintable bytes as \xNN. The inverse of `readKey`. */
export function shownKey(bytes) {
  if (PLAIN_KEY.test(bytes)) return bytes;
  let shown = "";
  for (let i = 0; i < bytes.length; ) {
    const length = lengthOfCharacter(bytes.charCodeAt(i));
    const character = length === 1 && bytes[i] < "\x80" ? bytes[i] : decode(bytes.slice(i, i + length));
    shown += character === "\\" ? "\\\\" : (character ?? hexEscape(bytes[i]));
    i += character === null ? 1 : length;
  }
  return shown.replace(HIDDEN_IN_KEY, (char) => [...encode(char)].map(hexEscape).join(""));
}

/** Parse a key typed by the user, with \xNN for a byte and \\ for a backslash. */
export const readKey = (text) => unescapeKey(encode(text));

export const unescapeKey = (bytes) => bytes.replace(/\\(?:x([0-9a-fA-F]{2})|\\)/g, (_, hex) => (hex ? String.fromCharCode(parseInt(hex, 16)) : "\\"));

/** Return the exclusive end of the range of `prefix`; null for the end of the keyspace. */
export function prefixEnd(prefix) {
  for (let i = prefix.length - 1; i >= 0; i--) {
    const byte = prefix.charCodeAt(i);
    if (byte < 255) return prefix.slice(0, i) + String.fromCharCode(byte + 1);
  }
  return null;
}

/** Whether `key` sorts before `end`. A null `end` means the end of the keyspace. */
export const isBefore = (key, end) => end === null || (key !== null && key < end);

function lengthOfCharacter(firstByte) {
  if (firstByte >= 0xf0) return 4;
  if (firstByte >= 0xe0) return 3;
  return firstByte >= 0xc0 ? 2 : 1;
}

const hexEscape = (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, "0")}`;
