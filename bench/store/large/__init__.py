"""A large store beside etcd: its waits, its maintenance and its memory.

`command` has the arguments and the table, and `rows` the measurements. They run on a `cluster`
that is filled with a `dataset`, while `bystanders` read and write.
"""
