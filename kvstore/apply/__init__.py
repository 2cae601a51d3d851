"""The replicated state machine: takes entries, makes answers and events, equal on every member.

* **Entries:** `command` has their bytes. `state_machine` applies them, a turn in one transaction.
  `permits` checks permissions.
* **Requests on keys:** `operations` carries them out, and `txn` whole transactions. `requests`
  and `deep_txn` decode them, and `plain_txn` knows the form of older members. `reply` makes the
  answers; the ranges in them are read after the turn (`deferred`). `slicing` says when to yield.
  Fast paths are in `fast`.
* **Beside the keys:** `alarms`; `auth_operations` for users and roles; `meta` for the applied index
  and the membership.
* **The whole state:** `snapshot` makes it a stream for another member, and a keyspace again;
  `backup_file` keeps that stream as a file for people.

Everything here is a function of the state and the entry: the proposer has chosen ids and times. A
refusal is an outcome, equal on every member; any other exception stops the member.

Reading order: `command`, `state_machine`, `operations`, `txn`, `reply`.
"""

from kvstore.apply.reply import Outcome, PutReplies, Reply, joined
from kvstore.apply.state_machine import AppliedTurn, StateMachine, Turn, attributes_operation

__all__ = [
    "AppliedTurn",
    "Outcome",
    "PutReplies",
    "Reply",
    "StateMachine",
    "Turn",
    "attributes_operation",
    "joined",
]
