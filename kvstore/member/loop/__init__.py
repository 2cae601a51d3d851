"""The parts of a member's main loop. `ready` decides which of them run in an iteration.

* **Writes.** `admission` and `quorum_space` refuse requests that the disks cannot hold. `proposals`
  tracks a request until its response. `proposer` appends requests to the log, or sends them to the
  leader in the messages of `forwarding`.
* **Durability.** `syncer` runs the WAL's fsyncs, and `stalls` makes a leader resign if one hangs.
  `slow_leader` transfers the leadership if they stay slow.
* **Commit and apply.** `commit_announcer` sends the commit index to followers, `applier` applies
  committed entries, and `publisher` passes the changes to the watch hub.
* **Reads.** `reads` batches linearizable reads into ReadIndex rounds.
"""
