"""etcd's API: the gRPC services, the JSON gateway and the HTTP endpoints.

Internal: not part of the public API.

A service validates a request in etcd's order, passes it to the member, and responds with etcd's
codes and messages. Handlers never block: they keep the call object and respond from a callback in a
later loop iteration.

**Request path.** `wire/grpc/dispatch.py` finds the method. `readiness.py` redirects clients while
the member catches up, and `recovery_gate.py` holds all requests while it has no data. `pipeline.py`
runs the checks that all RPCs share, and `access.py` authenticates and authorizes the caller. In the
handler, a write goes through the Raft log (`AccessControl.propose` or `Member.propose`); a read
waits in `Member.read` and then opens a view of `member.keyspace`. `header.py` encodes the response
header.

**Adding an RPC.** Define its messages in `proto/etcd_api/` and run `make proto`. Add a handler to
its service, list it in `methods()` with the permission that it requires (`needs`), and add its path
to `gateway/routes.py`. A new service must also be listed in `server/services.py`.

An RPC that changes stored state needs a new operation kind: a number in `apply/command.py`,
permission rules in `apply/permits.py`, and in `apply/state_machine.py` a method that applies it and
whether an alarm blocks it. An older member cannot apply an unknown kind, so it also needs a new
cluster version (docs/internals/cluster_version.md).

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
- `streams`: the registry of open streams, and their shared lifecycle.
"""
