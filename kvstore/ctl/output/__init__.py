"""Output formatting.

`simple_format`, `json_format`, `fields_format` and `table_format` are pure functions that render
protobuf responses byte for byte as etcdctl does. `terminal` prints the tables and messages of the
commands that etcdctl does not have, including those of `kvstore`.
"""
