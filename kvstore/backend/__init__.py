"""The storage backend: ordered trees of bytes, with one writer and snapshot views for readers.

Internal: not part of the public API.

* **Interface:** `backend` defines it, `schema` lists the trees, and `slices` groups single reads.
* **LMDB:** members run on `lmdb_backend`, whose transactions are in `lmdb_txn`. `checkpoint` makes
  its state survive a power failure, `lmdb_file` parses the data file's meta pages and freelist,
  and `directory_lock` keeps other processes out.
* **Checksums:** `checked_tree` reads records from the pages that `checked_file` has verified, which
  `lmdb_page` parses and `file_map` maps. `checks` keeps them in step with LMDB's transactions, with
  the help of `freelist`. `page_sums` covers a checkpoint. `checked_copy` and `copy_file` write
  a defragmented copy, and `bulk_tree` adds readahead for bulk work.
  `kernel_tree` hands a tree to the C kernel, which does the same reads faster. `damage` marks a
  keyspace in which a checksum was wrong.
* **Tuning:** `pieces` and `freelist_throttle` keep LMDB's search for free pages short, and
  `prefetch` decides what is read into the page cache ahead of use.
* **Disk space:** `footprint` bounds the pages that a transaction needs, `budget` finds them in the
  freelist or at the end of the file, `file_space` allocates and releases blocks there, and
  `disk_space` wraps the system calls, and `address_space` sizes the map.
* **In memory:** simulations run on `memory_backend`. One contract test covers both backends.

Commits are not synced: only a checkpoint is durable. The WAL holds all changes since the last
checkpoint.
"""
