// Decodes objects as kube-apiserver stores them: protobuf in an envelope that names the kind. The
// field tables are in kubernetes.json, which is fetched on first use.

import { decode, toBase64 } from "./bytes.js";

const MAGIC = "k8s\0";
const EMPTY = new Set(['""', "0", "false", "null"]);

let tables = null;

const isStored = (value) => value.startsWith(MAGIC);

/** Fetch the field tables if `value` needs them. */
export async function prepareFor(value) {
  if (tables !== null || !isStored(value ?? "")) return;
  const response = await fetch("kubernetes.json").catch(() => null);
  if (response?.ok) learn(await response.json());
}

export function learn(content) {
  tables = content;
}

/** Decode a stored object to JSON; null if the value is not one, or its kind is unknown. */
export function objectOf(value) {
  if (tables === null || !isStored(value)) return null;
  try {
    const envelope = new Map(fieldsOf(value.slice(MAGIC.length)));
    const names = new Map(fieldsOf(envelope.get(1) ?? ""));
    const [version, kind] = [decode(names.get(1) ?? ""), decode(names.get(2) ?? "")];
    const type = tables.kinds[`${version} ${kind}`];
    if (type === undefined) return null;
    const fields = new Map([["apiVersion", JSON.stringify(version)], ["kind", JSON.stringify(kind)]]);
    return written(read(envelope.get(2) ?? "", type, fields));
  } catch {
    return null; // truncated or malformed: fall back to hex
  }
}

/** Yield each field of a message as its number and a BigInt or bytes. */
function* fieldsOf(bytes) {
  let at = 0;
  const varint = () => {
    let number = 0n;
    for (let shift = 0n; shift < 70n; shift += 7n) {
      if (at >= bytes.length) break;
      const byte = bytes.charCodeAt(at++);
      number |= BigInt(byte & 127) << shift;
      if (byte < 128) return number;
    }
    throw new RangeError("unterminated varint");
  };
  while (at < bytes.length) {
    const key = Number(varint());
    const wire = key & 7;
    if (wire === 0) {
      yield [key >> 3, varint()];
      continue;
    }
    const size = { 1: 8, 2: -1, 5: 4 }[wire] ?? Infinity;
    const length = size < 0 ? Number(varint()) : size;
    if (at + length > bytes.length) throw new RangeError("truncated message");
    yield [key >> 3, bytes.slice(at, at + length)];
    at += length;
  }
}

/** Decode a message into `decoded`, a Map from field names to JSON text or to collections of it. */
function read(bytes, type, decoded = new Map()) {
  for (const [number, value] of fieldsOf(bytes)) {
    const [marked, form] = tables.types[type][number] ?? [null, ""];
    if (marked === null) continue; // a field from a newer release
    const name = marked.replace("!", "");
    if (marked === "") read(value, form, decoded);
    else if (form.startsWith("[]")) decoded.set(name, [...(decoded.get(name) ?? []), ...itemsOf(value, form.slice(2))]);
    else if (form.startsWith("{}")) {
      const entry = new Map(fieldsOf(value));
      const pairs = decoded.get(name) ?? new Map();
      decoded.set(name, pairs.set(decode(entry.get(1) ?? ""), valueOf(entry.get(2), form.slice(2))));
    } else {
      const text = valueOf(value, form);
      if (name !== marked || !EMPTY.has(text)) decoded.set(name, text);
    }
  }
  return decoded;
}

function itemsOf(value, form) {
  if (form !== "integer" || typeof value === "bigint") return [valueOf(value, form)];
  const packed = [];
  for (let at = 0; at < value.length; at += 1) {
    const start = at;
    while (value.charCodeAt(at) > 127) at += 1;
    const [[, item]] = fieldsOf(`\x08${value.slice(start, at + 1)}`);
    packed.push(valueOf(item, form));
  }
  return packed;
}

const READERS = {
  text: (value) => JSON.stringify(decode(value) ?? ""),
  bytes: (value) => JSON.stringify(toBase64(value)),
  integer: (value) => String(BigInt.asIntN(64, value || 0n)),
  number: (value) => String(new DataView(Uint8Array.from(value, (char) => char.charCodeAt(0)).buffer).getFloat64(0, true)),
  boolean: (value) => String(Boolean(value)),
  time: (value) => timeOf(new Map(fieldsOf(value))),
  quantity: (value) => JSON.stringify(decode(new Map(fieldsOf(value)).get(1) ?? "") || "0"),
  "integer-or-text": (value) => {
    const parts = new Map(fieldsOf(value));
    return parts.get(1) ? READERS.text(parts.get(3) ?? "") : READERS.integer(parts.get(2));
  },
  json: (value) => decode(new Map(fieldsOf(value)).get(1) ?? "") || "null",
};

function valueOf(value = "", form = "") {
  if (form in READERS) return READERS[form](value);
  if (form.startsWith("[]")) return `[${[...fieldsOf(value)].flatMap(([, item]) => itemsOf(item, form.slice(2))).join(",")}]`;
  if (!form.startsWith("?")) return written(read(value, form));
  const fields = read(value, form.slice(1));
  const other = fields.get("jSONSchemas") ?? fields.get("property");
  return other ? `[${other.join(",")}]` : (fields.get("schema") ?? fields.get("allows") ?? "false");
}

function timeOf(parts) {
  if (parts.size === 0) return "null";
  const date = new Date(1000 * Number(BigInt.asIntN(64, parts.get(1) ?? 0n)));
  const nanos = Number(parts.get(2) ?? 0n);
  const fraction = nanos ? `.${String(Math.floor(nanos / 1000)).padStart(6, "0")}` : "";
  return JSON.stringify(`${date.toISOString().slice(0, 19)}${fraction}Z`);
}

function written(decoded) {
  const shown = (held) => (Array.isArray(held) ? `[${held.join(",")}]` : held instanceof Map ? written(held) : held);
  return `{${[...decoded].map(([name, held]) => `${JSON.stringify(name)}:${shown(held)}`).join(",")}}`;
}
