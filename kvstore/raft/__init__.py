"""Raft: consensus on opaque bytes, with no knowledge of keys, sockets or threads.

Internal: not part of the public API.

The code follows figure 2 of the Raft paper (Ongaro and Ousterhout, "In Search of an Understandable
Consensus Algorithm", extended version). Comments give each rule its number in the figure, such as
`AppendEntries 3`. Extensions cite sections of Ongaro's thesis.

* `state.py`: State
* `follower.py`: AppendEntries 1 to 5
* `raft.py`: RequestVote 1 and 2; Rules for Servers: All servers, Followers, Candidates
* `leader.py`: Rules for Servers: Leaders 1 to 4
* `transfer.py`: leadership transfer (thesis §3.10)
* `membership.py`: single-server membership changes (thesis §4)
* `read_index.py`: linearizable reads without a log entry (thesis §6.4)
* `pre_vote.py`: Pre-Vote (thesis §9.6)

The member drives `Raft` from its loop: it delivers the peers' messages, proposes, advances Raft,
applies committed entries, and syncs the write-ahead log. `log_durable` reports a finished sync.

Invariants, in addition to those of figure 3:
* followers acknowledge, and a leader counts for itself, only entries that are durable locally; term
  and vote are durable before any message of that term is sent;
* a leader counts only responses of its own term, from members of the configuration in its log;
* a committed entry is never truncated; if a leader contradicts one, the member stops.

Supporting modules: `consensus.py` has the types that Raft shares with the member, `messages.py` the
wire format, `journal.py` the persistent state, and `timing.py` the timeouts. `pysyncobj_library.py`
adapts the library that runs elections. `kvstore.transport` carries the messages.
"""
