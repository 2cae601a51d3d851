"""Building blocks that every other package may use. They import no other package of ours.

Internal, except for what docs/reference/api.md lists.

* `clock` and `entropy` are the only sources of time and randomness, so that a simulation can
  replace both. `failpoint` marks each durable step, so that a test can stop there.
* `errors`, `limits`, `ids`, `etcd_ids`, `key_range` and `version` are the shared vocabulary.
  `cluster_version` lists the versions of the replicated formats.
* `go_values` and `urls` parse flag values as etcd does; `saved_text` detects a file's encoding.
* `client_flags` lists etcdctl's global flags, and `srv_records` finds members through DNS.
* `trust` loads CA bundles, and `certificate_files` certificates and keys.
* `system_calls` has every optional call, `platforms` refuses members on Windows, `socket_paths`
  finds short addresses, and `member_http` reaches members without a proxy.
* `full_disk` recognizes out-of-space errors, `atomic_file` replaces a file atomically, and
  `write_back` flushes a large file incrementally.
* `histogram` and `log_fields` support metrics and structured logs.
* `fast_paths` is the switch that disables the fast paths.
"""
