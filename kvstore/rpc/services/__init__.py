"""etcd's gRPC services. `rpc.service.handler_of` finds their handlers by name.

- `kv`, `range_stream`: reads, writes, transactions and compaction. `watch`: watch streams.
- `lease`: the Lease service; `member_leases` connects it to the member.
- `auth`, `cluster`, `maintenance`, `snapshot`, `health`: administration and monitoring.
- `lock`, `election`: the concurrency services, built from the steps in `recipes`.
- `reflection`: gRPC server reflection; `descriptors` builds its responses.
- `revisions`: maps revisions to wall-clock times (an extension of etcd's API).
- `versions`: shows and raises the cluster version (another extension).
"""
