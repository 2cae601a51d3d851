// Finds locks and elections among the keys attached to leases. Pure.
//
// Each contender writes the key NAME/LEASE, with its lease ID in hexadecimal, and they take turns in
// order of creation. The Python recipes put a mark in the value (kvstore/client/recipes/queueing.py).

const MARK = /^kvstore:(lock|semaphore|gate|barrier):(.*)$/;
const READER = "kvstore:lock:read";

/** Return the lock names. `leases` are `{ id, keys }`, with the ID as a decimal string. */
export function lockNames(leases) {
  const names = new Set();
  for (const { id, keys } of leases) {
    const ending = `/${BigInt(id).toString(16)}`;
    for (const key of keys) if (key.endsWith(ending) && key.length > ending.length) names.add(key.slice(0, -ending.length));
  }
  return [...names].sort();
}

/** Return the queue of the lock `name`, oldest first, given the keys under NAME/. */
export const lockQueue = (name, keys) =>
  keys.filter(({ key }) => /^[0-9a-f]+$/.test(key.slice(name.length + 1))).sort((a, b) => a.created - b.created);

/** Return `{ kind, holders, waiters }` for a queue whose entries have their values and leases. */
export function lockState(queue) {
  const [, recipe, detail] = queue.map(({ value }) => MARK.exec(value)).find(Boolean) ?? [];
  // The recipes that write marks ignore keys without a lease.
  const entries = recipe ? queue.filter(({ lease }) => lease !== "0") : queue;
  const first = (kind, count) => ({ kind, holders: entries.slice(0, count), waiters: entries.slice(count) });
  if (recipe === "gate") return first("gate", entries.length);
  if (recipe === "semaphore") return first(`semaphore of ${parseInt(detail, 10)}`, parseInt(detail, 10));
  if (recipe === "barrier") return { kind: "barrier", holders: [], waiters: entries.filter(({ value }) => value.endsWith(":waiting")) };
  if (entries.some(({ value }) => value === READER)) {
    const writer = entries.findIndex(({ value }) => value !== READER);
    return first("read-write lock", writer < 0 ? entries.length : Math.max(writer, 1));
  }
  return first(!recipe && entries.some(({ value }) => value !== "") ? "election" : "lock", 1);
}
