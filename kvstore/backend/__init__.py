"""Ordered trees of bytes, with one writer and frozen views for readers.

* **The port:** `backend` says what a backend does, `schema` names the trees.
* **On disk:** members run on `lmdb_backend`, whose transactions are in `lmdb_txn`. `checkpoint`
  lets its state survive a power cut, `disk_space` allocates, writes and frees large files in
  pieces, `sharing` says how many writes share a commit, `rationing` keeps the engine's search for
  free pages short, `lmdb_file` reads the meta pages and the free list of the data file, and
  `directory_lock` keeps other processes out.
* **In memory:** simulations run on `memory_backend`. One contract test holds for both.

A commit survives the end of the process, a checkpoint also a power cut. The write-ahead log holds
all changes after the checkpoint.
"""
