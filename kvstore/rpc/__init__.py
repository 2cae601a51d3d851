"""etcd's API: the gRPC services, the JSON gateway and the HTTP endpoints.

Internal: not part of the public API.

A service validates a request in etcd's order, passes it to the member, and responds with etcd's
codes and messages. Handlers never block: they keep the call object and respond from a callback in a
later loop iteration.

**Request path.** `wire/grpc/dispatch.py` finds the method. `gate.py` takes the call through the
stages that its row in `table.py` asks for. In the handler, a write goes through the Raft log; a
read waits in `Member.read` and then opens a view of `member.keyspace`.

**Adding an RPC.** Define it in `proto/etcd_api/`, run `make proto`, and add its row to `table.py`.
A read needs a handler in its service (see `service.py`); a new service is listed in
`server/services.py`. A write needs a kind and a row in `apply/command.py`, a method in
`apply/operations.py`, and an unreleased cluster version (docs/internals/cluster_version.md).

- `readiness`, `recovery_gate`: a member that is behind, or has no data. `access`: permissions.
- `pipeline`: etcd's checks of every call. `header`: encodes the response header.
- `services/`: one module per gRPC service. `fast/`: batched fast paths of the KV service.
- `gateway/`: the same RPCs as JSON. `http/`: health, version and metrics endpoints.
- `call`: the interfaces to the wire layer. `local_calls`: calls from one service to another.
- `clients`: names the client behind a call. `load/`: what each client costs. `refusal_log`: failed
  logins.
- `kv_checks`, `txn_overlaps`, `quota`: request validation. `tokens`: auth token providers.
- `steps`, `step_queue`, `list_reply`, `slow_clients`, `view_job`: long requests, served in slices.
- `reader_slots`, `large_writes`: a client's share of readers and of the log. `throttle/`: the rate
  limits of users. `metered_calls`: how both learn of a response.
- `declining`, `held_requests`: what `readiness` does with the calls of plain gRPC clients.
- `standby`: who may write during a migration.
- `streams`: the registry of open streams, and their shared lifecycle. `grants`: their rights.
"""
