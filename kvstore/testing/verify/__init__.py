"""Is this store right? Runs generated programs on any store with etcd's API, and checks them.

    verify("127.0.0.1:2379").require()

`generation` draws `scripts` of the `workload` with Hypothesis. `store` connects, claims a prefix
and cleans up. `execution` runs one script and records its history, `judging` checks that, and
`guarantees` counts what it has exercised. `search` repeats this, and shrinks a failure. `result`
has the table.

Invariants: no key outside the prefix is read or written, and nothing is compacted. A guarantee
holds only if it was exercised in a history that the checker has accepted.
"""

from kvstore.testing.verify.result import CannotVerify, Row, Verification
from kvstore.testing.verify.search import verify

__all__ = ["CannotVerify", "Row", "Verification", "verify"]
