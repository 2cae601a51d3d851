"""A member's background services. `Node` builds them and drives their timers.

* `housekeeping`: checkpoints, WAL segments, and the `removal` of compacted history.
* `retention`: trims the log, and reads older entries from the WAL for those who are behind.
* `snapshots`: sends the whole keyspace to a member that lags behind the log.
* `auto_compaction`, `defragmentation`, `corruption`: etcd's features of these names.
* `turns`: how the writes of a removal or a defragmentation share the event loop.
* `quota_keeper`: compacts early near the quota, and clears NOSPACE, where no operator does.
* `hashing`: hashes the keyspace for `corruption`.
* `integrity`: gives the keyspace checksums, scrubs it, and stops the member on damage.
* `timekeeper`: maps times to revisions, using the series stored by `revision_times`.
"""
