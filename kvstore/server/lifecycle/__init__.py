"""The files and sockets of automatic repair; `kvstore.member.repair` makes the decisions.

* `checks` finds a loss before a start, and `procedure` repairs it. Both use `asking`.
* `fetching` receives a keyspace.
* `duplicates` stops a process that runs on a copy of a member's disk.
* `directory` and `place_file` have the files.
"""
