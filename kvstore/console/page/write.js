// Compare-and-swap writes: each is conditional on the mod revision that the user saw.

import { isUnchanged, readKeyValue } from "./api.js";
import { toBase64 } from "./bytes.js";

const putOf = (key, value, seen) => ({
  request_put: { key: toBase64(key), value: toBase64(value), ignore_lease: Boolean(seen && seen.lease !== "0") },
});

/** Put a value if the key is unchanged since `seen` (null: absent). Returns as `change` does. */
export const put = (api, key, value, seen) => change(api, key, seen, putOf(key, value, seen));

/** Delete a key if it is unchanged since `seen`. Returns as `change` does. */
export const remove = (api, key, seen) =>
  change(api, key, seen, { request_delete_range: { key: toBase64(key) } });

/** Returns `{ isDone, asOf }` and, on a conflict, the key's current state as `now`. */
async function change(api, key, seen, operation) {
  const read = { request_range: { key: toBase64(key) } };
  const response = await api.txn([isUnchanged(key, seen)], [operation], [read]);
  const asOf = Number(response.header.revision);
  if (response.succeeded) return { isDone: true, asOf };
  const found = response.responses[0].response_range.kvs?.[0];
  return { isDone: false, asOf, now: found ? readKeyValue(found) : null };
}
