// Keys and values are bytes, held as binary strings with one character (0 to 255) per byte. That
// way `<` orders keys as the server does, and they work as Map keys.

const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const encoder = new TextEncoder();

// Control, invisible and bidirectional formatting characters.
const HIDDEN = /[\u0000-\u001f\u007f-\u009f\u00ad\u061c\u200b-\u200f\u2028-\u202e\u2060-\u206f\ufeff\ufff9-\ufffb]/u;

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
export const isPrintable = (text) => !HIDDEN.test(text.replace(/[\n\r\t]/g, ""));

/** Format a key on one line, escaping unprintable bytes as \xNN. The inverse of `readKey`. */
export function shownKey(bytes) {
  const text = decode(bytes);
  if (text !== null && !HIDDEN.test(text) && !text.includes("\\")) return text;
  let shown = "";
  let i = 0;
  while (i < bytes.length) {
    const length = lengthOfCharacter(bytes.charCodeAt(i));
    const character = decode(bytes.slice(i, i + length));
    if (character === null) {
      shown += hexEscape(bytes.charCodeAt(i));
      i += 1;
      continue;
    }
    if (character === "\\") shown += "\\\\";
    else if (HIDDEN.test(character)) shown += [...encode(character)].map((one) => hexEscape(one.charCodeAt(0))).join("");
    else shown += character;
    i += length;
  }
  return shown;
}

/** Parse a key typed by the user, with \xNN for a byte and \\ for a backslash. */
export function readKey(text) {
  const parts = text.split(/(\\x[0-9a-fA-F]{2}|\\\\)/);
  return parts
    .map((part, i) => {
      if (i % 2 === 0) return encode(part);
      return part === "\\\\" ? "\\" : String.fromCharCode(parseInt(part.slice(2), 16));
    })
    .join("");
}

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

const hexEscape = (byte) => `\\x${byte.toString(16).padStart(2, "0")}`;
