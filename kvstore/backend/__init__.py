"""Ordered trees of bytes, with one writer and frozen views for readers.

* **The port:** `backend` says what a backend does, `schema` names the trees.
* **On disk:** members run on `lmdb_backend`, whose transactions are in `lmdb_txn`. `checkpoint`
  lets its state survive a power cut, `rationing` keeps the engine's search for free pages short,
  `lmdb_file` reads the meta pages and the free list of the data file, and `directory_lock` keeps
  other processes out.
* **Disk space:** `footprint` bounds the pages that a transaction takes, `budget` finds them in the
  free list or at the file's end, `file_space` allocates and releases the blocks there, and
  `disk_space` has the system calls.
* **In memory:** simulations run on `memory_backend`. One contract test holds for both.

A commit survives the end of the process, a checkpoint also a power cut. The write-ahead log holds
all changes after the checkpoint.
"""
