"""Automatic repair: a member fetches a lost keyspace, or is replaced if its log is lost.

* `messages`: the request that such a member sends to its peers, and their response.
* `requester`: what the member decides, from its failure and from the responses.
* `responder`: how a running member responds, and how the leader makes the replacement.
* `donor`, `recipient`: the two ends of a keyspace's transfer.
* `place`: how a member is told from a process that runs on a copy of its disk.
* `founding`: how a node with `--peers` founds a cluster, or finds the one that it then joins.

Files and sockets are in `kvstore.server.repair`. docs/internals/repair.md has the safety argument.
"""
