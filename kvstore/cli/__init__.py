"""Command-line entry points. They parse flags, call other packages and print the results.

Internal: not part of the public API.

- `server`: `kvstored`, one member, with etcd's flags (parsed by `kvstore.server.config.flags`).
- `control`: `kvstorectl`, the etcdctl replacement. Its commands are in `kvstore.ctl`.
  `lazy_imports` shortens its start.
- `umbrella`: `kvstore`, which imports its subcommands on demand. `chaos`, `check`, `proto`,
  `tls`, `ui`, `shell` (with `shell_keys`), `top` (with `top_view`) and `doctor` (with
  `doctor_findings` and `doctor_peers`) are here; `kvstore local` is in `kvstore.local`.

Heavy imports (grpc, rich, the server) are deferred until a command needs them, so that help and
usage errors are fast. A test enforces this.

The `etcd` script that `kvstore kube assets` writes runs `server` by name, so that module must stay.
"""
