"""The peer transport: the connections between members, which carry Raft and all other messages.

Internal: not part of the public API.

From the bytes up:

* `session`: the protocol of one connection, sans-I/O: frames, handshake, queues and pings.
* `address`, `dialing` and `sockets`: peer URLs, and how to connect and listen, with or without TLS.
* `connection`: one socket and its session.
* `link`: the connections between this member and one other.
* `admission`: which process gets the link when two claim to be the same member.
* `transport`: the links to all other members; dials and reconnects.

The peer port also serves requests without a handshake: `discovery` has those of a member that joins
or is under repair, and `http` serves etcd's `/version` and `/members`. During a repair, `callers`
listens there.
"""
