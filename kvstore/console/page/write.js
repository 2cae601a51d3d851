// Compare-and-swap writes: each is conditional on the mod revision that the user saw.

import { isUnchanged, rangeOf, readKeyValue } from "./api.js";
import { toBase64 } from "./bytes.js";

/**
 * Put a value if the key is unchanged since `seen` (null: absent). Returns as `change` does.
 *
 * `lease` is a lease ID in decimal, or "0" for none. By default the key keeps its lease.
 */
export function put(api, key, value, seen, lease = null) {
  const attachment = lease === null ? { ignore_lease: Boolean(seen && seen.lease !== "0") } : { lease };
  return change(api, key, seen, { request_put: { key: toBase64(key), value: toBase64(value), ...attachment } });
}

/** Like `put`, with a new lease of `ttl` seconds, which is revoked if the key is not written. */
export async function putWithTtl(api, key, value, seen, ttl) {
  const { ID } = await api.call("lease/grant", { TTL: String(ttl) });
  const revoke = () => api.call("lease/revoke", { ID }).catch(() => {}); // otherwise it expires
  try {
    const outcome = await put(api, key, value, seen, ID);
    if (!outcome.isDone) await revoke();
    return outcome;
  } catch (error) {
    if (error.isRefusal) await revoke(); // after an unknown outcome, revoking could delete the key
    throw error;
  }
}

/** Delete [from, end), unless a key in it was written after revision `seenAt`. */
export async function removeRange(api, from, end, seenAt) {
  const range = rangeOf(from, end);
  const isSeen = { ...range, target: "MOD", result: "LESS", mod_revision: seenAt + 1 };
  const response = await api.txn([isSeen], [{ request_delete_range: range }]);
  return { isDone: Boolean(response.succeeded), deleted: Number(response.responses?.[0].response_delete_range.deleted ?? 0) };
}

/** Delete a key if it is unchanged since `seen`. Returns as `change` does. */
export const remove = (api, key, seen) =>
  change(api, key, seen, { request_delete_range: { key: toBase64(key) } });

/** Returns `{ isDone, asOf }` and, on a conflict, the key's current state as `now`. */
async function change(api, key, seen, operation) {
  const read = { request_range: { key: toBase64(key) } };
  const response = await api.txn([isUnchanged(key, seen)], [operation], [read]);
  const asOf = Number(response.header.revision);
  if (response.succeeded) return { isDone: true, asOf };
  const current = response.responses[0].response_range.kvs?.[0];
  return { isDone: false, asOf, now: current ? readKeyValue(current) : null };
}
