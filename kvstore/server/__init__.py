"""The server process: configuration, sockets, threads and signals around one member.

Internal: not part of the public API.

This is the composition root: no package below it reads flags. Start with `config.settings`, then
read `server`.

* `config`: flags, environment variables and the configuration file.
* `server` builds a member and runs it. `services` assembles its RPC services, and `runtime` adapts
  the event loop and the worker threads.
* `lifecycle`: the phases of the process, with start, founding, repair and stop.
* `net`: listening sockets and client connections. `peer_documents` is HTTP on the peer port.
  `client_ports` opens the listeners.
  `http_guards` checks origins and hosts; `cluster_overview` queries the members for the web UI.
* `tls`: certificates and TLS contexts, which `tls_setup` applies to a member's ports.
* `discovery`: finding the initial members, or joining a cluster.
* `metrics` and `logs`: observability. `continuous_backup` runs the agent of `kvstore.backup`.
* `restore`: data directories from backups. `data_directory` keeps a member from starting on etcd's
  data or on an unfinished restore. `cluster_of_one` restores a directory from itself.
* `interpreter`, `busy_poll` and `systemd`: process tuning and service manager integration.
"""
