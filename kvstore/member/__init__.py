"""One server of the cluster, as the services above see it.

It owns the calls that wait for an answer; the journal owns the log, the state machine the keyspace.
Nothing here waits, and nothing knows sockets or threads, so a simulation runs the same code.

* **The turn:** `member` does the work that has arrived, turn by turn; `agenda` says what is due.
  `syncing` makes the log durable, `applying` brings committed entries into the keyspace, and
  `keyspace` is the one way to read it. `guarded` decides whether an exception ends a request or the
  member. `stalls` makes a leader resign whose sync hangs.
* **Writes:** `proposals` holds requests until they are answered. `proposing` appends them to the
  log, for which `proposed_room` reserves the disk, or sends them to the leader by `forwarding`.
  `pacing` leaves pauses between entries among many reads, and `announcements` tells followers the
  commit index. A request is answered after it is applied.
* **Reads, watches, leases:** `reads`, `publishing`, `lease_keeper`.
* **Who takes part:** `roster` knows the members, `changes` the rules, and `reconfiguration` carries
  changes out.
* **The past:** `timekeeper` notes which revision is current when, in series of `noted_times`.
* **Upkeep:** `housekeeping`, `auto_compaction`, `defragmentation`, `corruption`; `snapshots` for a
  member whose log is too far behind; `meters` for the figures.
* **Putting it together:** `config`, `bootstrap` and `lmdb_keyspaces` open a member from its disk,
  `node` builds it, and `ports` names what it needs from outside.

Reading order: `member`, `proposals`, `proposing`, `reads`, then the rest.
"""

from kvstore.member.config import MemberConfig
from kvstore.member.lease_keeper import LeaseKeeper
from kvstore.member.maintenance.housekeeping import Housekeeping
from kvstore.member.member import Member

__all__ = ["Housekeeping", "LeaseKeeper", "Member", "MemberConfig"]
