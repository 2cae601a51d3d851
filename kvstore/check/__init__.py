"""The consistency checker: could a correct store have produced what the clients observed?

It works on histories of any store, and imports only `kvstore.base` and the standard library. It is
pure: a history goes in, a report comes out. The caller reads the files and supplies the clock for
the search budget.

Start with `history` (the data types and their JSON lines) and `verdict`. The checks are:

* `linearizability`: a search over one of the `models` (register, transactions, mutex), over
  `etcd_model` and its state, `keyspace`, or over a user's `model`. `search_report` runs it, and
  `shrink` finds the failing part.
* `revisions`: a linear-time check for stores that report revisions. It uses `real_time`,
  `store_evidence` and `lookahead`. `watches` and `leases` build on its replay. `store` combines
  them with the search, and ends with one over `store_model`, which has all of these aspects.
* `transactions`: Elle-style cycle detection. `versions` orders the writes, `graph` finds cycles.
* `locks`: mutual exclusion and fencing tokens. Like `leases`, it applies rules first, and then
  searches over `lease_model`.

`report` selects and runs the checks, unless `unsupported` finds that they would misread the
history. `timeline` draws it and its `spans` on an HTML `page`. `recorder` records histories, and
`formats` reads files, those of Jepsen through `jepsen` and `edn`.

Invariants: a violation is reported only if no correct store could have produced the history,
whether or not the operations of unknown outcome took effect. A finding `holds` only for the
guarantee that it names. What cannot be decided or is not understood is `unknown`, with a reason.
tests/property/test_check_oracle.py compares every check with a brute-force search.
"""

from kvstore.check.formats import parse_history
from kvstore.check.history import (
    FOREVER,
    Band,
    Event,
    History,
    Operation,
    Outcome,
    ResponseKind,
    Watch,
    WatchResponse,
    read_history,
    write_history,
)
from kvstore.check.json_value import MalformedHistory
from kvstore.check.model import ANY, Model, ModelError
from kvstore.check.recorder import Recorder
from kvstore.check.report import CHECKS, Report, check
from kvstore.check.timeline import timeline
from kvstore.check.verdict import Budget, Finding, Verdict

__all__ = [
    "ANY",
    "CHECKS",
    "FOREVER",
    "Band",
    "Budget",
    "Event",
    "Finding",
    "History",
    "MalformedHistory",
    "Model",
    "ModelError",
    "Operation",
    "Outcome",
    "Recorder",
    "Report",
    "ResponseKind",
    "Verdict",
    "Watch",
    "WatchResponse",
    "check",
    "parse_history",
    "read_history",
    "timeline",
    "write_history",
]
