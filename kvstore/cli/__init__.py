"""The command lines: flags in, calls, printing out. No decision of the store is made here.

- `server`: `kvstored`, a member, with etcd's flags (read by `kvstore.server.config.flags`).
- `control`: `kvstorectl`, which takes what etcdctl takes; its commands are in `kvstore.ctl`.
- `umbrella`: `kvstore`, the commands for people, imported when they are called. `bench`, `chaos`,
  `check`, `doctor`, `shell`, `tls` and `top` are here; `kvstore local` is in `kvstore.local`.

Imports of what is heavy (grpc, rich, the server) wait until a command needs them, so that help and
mistakes answer at once; a test holds that.
"""
