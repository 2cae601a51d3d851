// Finds locks and elections among the keys attached to leases. Pure.
//
// Each contender writes the key NAME/LEASE, with its lease ID in hexadecimal. The oldest key holds
// the lock, and the others wait in order of creation.

/** Return the lock names. `leases` are `{ id, keys }`, with the ID as a decimal string. */
export function lockNames(leases) {
  const names = new Set();
  for (const { id, keys } of leases) {
    const ending = `/${BigInt(id).toString(16)}`;
    for (const key of keys) if (key.endsWith(ending) && key.length > ending.length) names.add(key.slice(0, -ending.length));
  }
  return [...names].sort();
}

/** Return the queue of the lock `name`, holder first, given the keys under NAME/. */
export const lockQueue = (name, keys) =>
  keys.filter(({ key }) => /^[0-9a-f]+$/.test(key.slice(name.length + 1))).sort((a, b) => a.created - b.created);
