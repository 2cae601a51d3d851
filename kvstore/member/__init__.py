"""One member of the cluster: the loop that drives Raft, the WAL and the state machine.

Internal: not part of the public API.

This package owns the requests that wait for a response. It never blocks and uses no sockets or
threads, so the simulation runs the same code as the server.

* **The loop.** `member` is the interface for the services and runs the iterations. `loop.ready`
  decides what each iteration does; the rest of `loop` carries it out.
* **Reading.** `keyspace` is the only way to read keys, leases, alarms and users. `scans` moves
  long reads to another core.
* **Leases.** `lease_keeper` renews and expires them on the leader.
* **Membership.** `cluster` tracks the members, `changes` has the rules for changing them, and
  `reconfiguration` proposes changes. `versions` raises the cluster version. With `--peers`,
  `voter_keeper` promotes and demotes members by the rules in `voters`.
* **Repair.** `repair` has a member replaced whose data is damaged or gone. `recovery` keeps one
  that starts without data from serving until it has caught up.
* **Background work** is in `maintenance`. `cap_counter` counts newly capped prefixes.
* **Errors.** `failures` decides whether an exception fails a request or stops the member.
* **Assembly.** `bootstrap` and `lmdb_keyspaces` open the data directory, and `node` builds a member
  from it. `config` has the settings, `interfaces` the dependencies on the host, and `metrics` the
  counters.

Read `member`, `loop.ready`, `loop.proposals`, `loop.proposer` and `loop.reads` first.
"""

from kvstore.member.config import MemberConfig
from kvstore.member.lease_keeper import LeaseKeeper
from kvstore.member.maintenance.housekeeping import Housekeeping
from kvstore.member.member import Member

__all__ = ["Housekeeping", "LeaseKeeper", "Member", "MemberConfig"]
