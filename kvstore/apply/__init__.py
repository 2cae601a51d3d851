"""The replicated state machine: applies log entries with the same results on every member.

Internal: not part of the public API.

* **Entries:** `command` defines their format, and has a row for each kind of operation.
  `state_machine` applies them in transactions, and `permits` checks permissions. `demand`
  estimates their disk space before they are proposed.
* **KV requests:** `operations` applies single requests and `txn` transactions; this is the slow
  path, and the model for the batch path in `fast`. `requests` and `deep_txn` decode requests, and
  `mapped_txn` handles the transaction format of version 0.1.0. `reply` encodes responses, whose
  ranges are read after the commit (`deferred`). `slicing` decides when long work yields,
  and `stopwatch` times it.
* **Request IDs:** `receipts` stores outcomes, and `duplicates` rebuilds responses from them.
* **Caps:** `caps` has those of users, and `prefix_caps` those of prefixes.
* **Other state:** `alarms`; `auth_operations` for users and roles; `meta` for the applied index,
  the membership and the cluster version; `stored_times` for revision times; `attribution` for their
  authors.
* **Snapshots:** `snapshot` converts the whole state to a stream and back; `backup_file` stores that
  stream in a file.

Apply is deterministic: the proposer has already chosen IDs and times. A refused request is an
outcome, the same on every member; any other exception stops the member.

Reading order: `command`, `state_machine`, `operations`, `txn`, `reply`.
"""

from kvstore.apply.reply import Outcome, PutReplies, Reply, joined
from kvstore.apply.state_machine import ApplyResult, ApplyTxn, StateMachine, attributes_operation

__all__ = [
    "ApplyResult",
    "ApplyTxn",
    "Outcome",
    "PutReplies",
    "Reply",
    "StateMachine",
    "attributes_operation",
    "joined",
]
