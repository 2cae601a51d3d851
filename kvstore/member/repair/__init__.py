"""A member's part in the repair of others, and the transfer of a keyspace.

* `messages`: the request of a member that has lost its data, and its peers' response.
* `responder`: how a running member responds, and how the leader makes a replacement.
* `donor`, `recipient`: the two ends of a keyspace's transfer.
* `place`: how a member is told from a process that runs on a copy of its disk.

The side that asks is `kvstore.server.lifecycle`. docs/internals/repair.md has the safety argument.
"""
