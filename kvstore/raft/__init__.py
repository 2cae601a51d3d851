"""Raft as one text: consensus on opaque bytes, which knows nothing of keys.

Read it beside figure 2 of the Raft paper (Ongaro, Ousterhout: "In Search of an Understandable
Consensus Algorithm", extended version). The rules come in the figure's order, and a comment gives
each its number, like `AppendEntries 3`. Sections of Ongaro's thesis follow:

* `state.py`: State
* `following.py`: AppendEntries 1 to 5
* `raft.py`: RequestVote 1 and 2; Rules for Servers: All servers, Followers, Candidates
* `leading.py`: Rules for Servers: Leaders 1 to 4
* `transfer.py`: handing leadership over (thesis §3.10)
* `membership.py`: which changes of the members are safe (thesis §4)
* `read_index.py`: linearizable reads without a log entry (thesis §6.4)
* `pre_vote.py`: asking before a campaign (thesis §9.6)

The member drives `Raft` in turns: it hands over the peers' messages, proposes, calls `turn` and
`apply`, and lets the write-ahead log sync. `log_durable` tells Raft that a sync has ended.

Invariants, beside Raft's own (figure 3):
* nothing is promised before it is durable: followers acknowledge, and a leader counts for itself,
  only what their own disk has; term and vote are durable before a message of that term leaves;
* a leader counts only answers of its own term, from members of the configuration in its log;
* a committed entry is never truncated; a leader that contradicts one stops the member.

What the text stands on: `consensus.py`, the values that Raft and its member exchange; `journal.py`,
the log; `timing.py`; and `pysyncobj_library.py`, the one door to the library that holds elections.

How members talk, from the bytes up: `peer_message.py`, the messages of Raft; `peer_session.py`, one
connection without its socket; `peer_dialling.py`, `peer_sockets.py` and `peer_connection.py`, with
it; `peer_link.py`, the connections of two members; `peer_transport.py`, the links to all others. A
member that joins asks for its cluster with `peer_discovery.py`; `peer_http.py` serves HTTP clients.
"""
