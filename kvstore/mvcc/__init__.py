"""The MVCC keyspace: every version of every key, indexed by revision.

Internal: not part of the public API.

The package is pure: it translates requests into changes to a backend's trees, and trees into
responses. It has no log, clock or clients, and the member calls it from one thread.

Invariants:

- A request that changes anything takes the next main revision; `sub` numbers its changes from 0.
- REVISIONS is append-only, except that compaction removes records.
- The *head* of a key is its latest version, and the head of a chain: following `previous` from it
  visits all older versions that are not compacted, newest first.
- A response depends only on (revision, compact revision), never on the progress of removal.

Modules:

- Formats: `revision`, `key_value`, `layout` (the trees), `long_values` and `meta` (single values).
- Writing: `store` creates views and writers, and `write_txn` applies requests. `event` has the
  changes for watchers, and `counts` the counters for metrics. Fast paths are in `fast`.
- Reading: `read_view`, which uses `range`, `history` and `changes`; `hash` lets members compare
  their state, and `usage` finds what takes the space.
- Scanning keys: `scan` executes a `selection`, in the C kernel or in `selection_model`. `handoff`
  lets another thread make the kernel's calls.
- Who made a revision: `authors` stores that, and `author_search` finds it for a key.
- Removing old versions: `compaction`.

Reading order: `revision`, `layout`, `store`, `write_txn`, `read_view`, then the rest.
"""

from kvstore.mvcc.compaction import Removal
from kvstore.mvcc.counts import Counts
from kvstore.mvcc.event import Changes, Event, Previous
from kvstore.mvcc.handoff import Handoff
from kvstore.mvcc.hash import HashResult, HashSlices
from kvstore.mvcc.key_value import KeyValue, decode_key_value
from kvstore.mvcc.range import RangeQuery, RangeResult, RangeSlices, RangeTail
from kvstore.mvcc.read_view import ReadView
from kvstore.mvcc.store import Store
from kvstore.mvcc.write_txn import KeyspaceWriter

__all__ = [
    "Changes",
    "Counts",
    "Event",
    "Handoff",
    "HashResult",
    "HashSlices",
    "KeyValue",
    "KeyspaceWriter",
    "Previous",
    "RangeQuery",
    "RangeResult",
    "RangeSlices",
    "RangeTail",
    "ReadView",
    "Removal",
    "Store",
    "decode_key_value",
]
