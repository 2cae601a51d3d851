"""A Raft-replicated, revisioned key-value store that speaks etcd's gRPC v3 API.

* **Library:** `client`, `embed`, `testing`, `simulation`, `check` and `torchrun`. Programs import
  these.
* **Tools:** `cli`, `ctl`, `local`, `migration` and `console`. They implement the commands and the
  web UI.
* **Server:** `server`, `rpc`, `backup`, `member`, `transport`, `apply`, `raft`, `watch`, `mvcc`,
  `lease`, `auth`, `backend`, `wal`, `wire`, `kernel` and `base`. They make up a member, and the
  other groups share the lower ones.

The tools and the server are internal. docs/reference/api.md lists all public modules and names.
"""
