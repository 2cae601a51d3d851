"""Object storage in kvstore or etcd.

store        transactions on etcd keys; the only module that imports `kvstore.client`
codec        the stored encoding of objects
encryption   encryption at rest, with the keys that `encryption_config` parses
encryption_checks  warns of a configuration that misses resources or keys
entries      cached objects and their changes, and long work on them in slices
watch_cache  all objects in memory as of one revision, and the watchers on them
compactor    compacts old revisions periodically
"""
