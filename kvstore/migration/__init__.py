"""`kvstore migrate`: keeps a standby cluster in step with a live etcd, and then takes over.

Internal: not part of the public API.

The standby starts from a snapshot of the etcd (`kvstore.lease.standby` says what makes it one).
Each later revision is replayed as one transaction, so both clusters number their revisions alike.
The command stores nothing: the standby's revision is its position.

Equality has two proofs. HashKV covers the history up to some revision, and is computed while
clients still write. Every revision after that is read back and compared with its original. So the
pause at the end depends on the last second of writes and on the number of leases, not on the keys.
Users and permissions are compared separately, and must then stay unchanged until the takeover.

Reading order: `migration` (the stages), `follower`, `replay`, `destination`; then `leases`,
`users`, `rights`, `freeze`, `preflight` and `verification`.
"""
