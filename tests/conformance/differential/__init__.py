"""Differential testing: runs the same operations on etcd and our server, and compares responses.

A seeded generator (`generator`) draws operations from small alphabets, so that keys, leases and
watchers collide often. `runner` sends each to both targets and waits for both before the next, so
every response is deterministic. `comparing` masks cluster-specific fields (ids, terms, sizes) and
compares the remaining bytes. `watching` checks each side's watch events against its recorded
history. `differences` lists the intended differences, and `statistics` counts what was exercised.
`ranges` is a second generator, for requests that touch thousands of keys.

A failure names its seed and its operation; the same seed reproduces it.
"""
