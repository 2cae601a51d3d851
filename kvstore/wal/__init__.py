"""The write-ahead log (WAL), on which every write waits. Format: docs/internals/formats/wal.md.

Internal: not part of the public API.

Entries, term, vote and the log's base become durable here before anything is acknowledged.

Invariants:

* Records up to `durable_sequence` survive a power failure, or their loss is detected when the log
  is opened (`CorruptWal`). A suffix of the later records may be lost, but none is altered.
* The log is a chain: each record holds the checksum of the previous one. Each segment starts with
  all state other than entries, so that older segments can be removed.
* The first failed write or fsync is permanent (`WalFailed`), and is recorded in the directory.

The package owns term, vote and the log on disk. Entries in memory belong to Raft's journal.

Threads: the event loop appends records and finishes jobs; one thread runs `SyncJob`s in order; any
other thread runs a `MaintenanceJob` or a `ReadJob`.

Reading order: `disk` (the interface), `record` (pure), `directory`, `segment`, `segment_reader`,
`recovery`, `jobs`, `entry_reader`, `write_ahead_log`.
"""

from kvstore.wal.disk import Disk, DiskFile, RealDisk
from kvstore.wal.jobs import MaintenanceJob, SyncJob
from kvstore.wal.recovery import WalBase, WalEntry
from kvstore.wal.segment import WalIdentity
from kvstore.wal.write_ahead_log import Recovered, WriteAheadLog

__all__ = [
    "Disk",
    "DiskFile",
    "MaintenanceJob",
    "RealDisk",
    "Recovered",
    "SyncJob",
    "WalBase",
    "WalEntry",
    "WalIdentity",
    "WriteAheadLog",
]
