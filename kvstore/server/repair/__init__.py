"""The files and sockets of automatic repair; `kvstore.member.repair` makes the decisions.

`directory` has the files, `procedure` talks to the peers, and `fetching` receives a keyspace.
`place_file` and `duplicates` keep a copy of a member's disk out of the cluster.
"""
