"""The fast path of apply: the most common requests are applied in batches.

`runs` splits a batch of the log into runs of one kind and user, and `planning` decodes their
requests into plans. `operations` checks permissions and executes a run in a `WriteBatch`; it leaves
all other requests to the slow path (`apply/operations.py`, `apply/txn.py`). `replies` encodes the
responses. `short` recognizes the entries that can share an LMDB commit.
"""
