"""The fast paths of the keyspace.

`batch` is the batch write path: it buffers the changes of many requests and stores them together.
`plan` executes transactions that name every key on top of a batch. `KeyspaceWriter.put` is the
model for both.

`read_cache` caches recently read keys. `range_counts` caches the number of keys in a range, for
clients that paginate.
"""
