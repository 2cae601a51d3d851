"""The composition root: the only place that builds objects, and knows sockets, threads and signals.

Below this package nobody reads flags or the environment. Reading order: `config`, `server`, then
the rest.

* **Settings:** `flags` reads flags and variables, `config_file` with `go_yaml` a file. `config`
  makes one frozen value of them, or says everything that is wrong; `auth_settings`,
  `discovery_settings`, `log_settings` and `feature_gates` are parts of it.
* **A member:** `server` builds it and runs it, `services` makes its rpcs, `runtime` gives it the
  loop and threads; `interpreter`, `staying_awake`, `open_files` and `service_manager` deal with the
  system. `discovery`, `discovery_by_dns`, `joining` and `names` find the other members.
* **Ports:** `listening` binds them, `port` accepts, `listener` serves clients. `tls_setup`, `tls`,
  `verification` with `openssl`, `certificates` and `revocations` protect them.
* **For operators:** `logs`; `metrics` with the other `metric*` modules; `rpc_tallies`; `variables`.
* **Backups:** `restore`, and `etcd_backup` with `bolt_file` for those of etcd. `data_directory`
  keeps a member from starting on etcd's data, or on an unfinished restore.
"""
