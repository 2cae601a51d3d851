"""The server's configuration, from flags, environment variables or a YAML file.

* `flags`: the table of all flags. `parser` parses command lines and `ETCD_*` variables by it.
* `file`: `--config-file`, parsed by Go's YAML rules (`go_yaml`).
* `settings`: builds and validates the frozen `ServerConfig`, of which `auth`, `discovery`, `log`
  and `feature_gates` are parts.
"""
