"""`kvstore local`: clusters on this machine, with one process per member.

Internal: not part of the public API.

- `commands` defines the command line.
- `topology` computes the members' ports, directories and flags, without I/O.
- `up` starts a cluster and supervises it, in the foreground or as a daemon.
- `members` starts, probes and stops the members. `companion` does the same for add-ons from other
  packages. `supervision` restarts and stops processes for both.
- `launch` starts one member's process. `kvstore.embed` uses it too, and `supervision`.
- `removal` finds out whether a member exited because it was removed from the cluster.
- `tls_directory` manages certificates, for local clusters and for `kvstore tls`.
- `tls_index` records which certificates were issued and revoked.
- `ports` finds the process that holds a port; `extras` finds missing optional dependencies.
- `view` prints the members' states.
"""
