"""Continuous backup: full backups, and the committed log entries between them, in a target.

Internal: not part of the public API.

* **Format:** `names` lays out the pieces in a target, `contents` encodes them, and `envelope`
  compresses, checksums and encrypts them. `archive` combines these to read and write pieces.
* **Targets:** `target` is the interface; `directory_target` and `s3_target` implement it, and
  `location` chooses one. `retrying_target` carries a command through an outage.
* **Writing:** `agent` runs on a member's event loop, with `marks` for the times of entries, `full`
  for a full backup in progress, and `lane` for its workers; `policy` configures it. `resuming`
  decides which chain a new leader continues or descends from, and `retention` what is deleted.
* **Reading:** `catalog` lists a target, and `ancestry` relates its chains. `verification` checks
  every piece.
* **Restoring:** `choosing` finds the chain with a `goal`, and `planning` the pieces in it.
  `log_reader` joins them into one log, and `replay` applies it. `bumping` keeps revisions unique,
  and `source` tells the restored member where it came from.
* **Auditing:** `audit` replays the log and lists the changes; `logged_requests` describes requests.

docs/internals/backup.md has the design. Reading order: `names`, `agent`, `ancestry`, `replay`.
"""
