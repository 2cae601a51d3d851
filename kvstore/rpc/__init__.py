"""etcd's services: each file turns the calls of one service into requests to the member.

A service checks its request in etcd's order, asks the member, and answers in etcd's words. It never
waits: a handler returns at once, keeps the call, and answers it from a callback in a later turn.

**A call passes** `wire/grpc/dispatch.py`, which finds its method; `readiness.py`, which sends
clients on while the member catches up; `pipeline.py`, with the checks that all rpcs share;
`access.py`, which tells who calls and what they may do; and the service's handler. A write then
goes through the log by `AccessControl.propose` or `Member.propose`. A read waits in `Member.read`,
and then opens a view of `member.keyspace`. `header.py` begins each answer.

**A new rpc** gets its messages in `proto/` (then `make proto`), a handler in its service's file, a
line in `methods()` there that says what its caller needs (`needs`), and its path in
`gateway_routes.py`. A new service is listed in `server/services.py`.

If it changes what is stored, it needs a new kind of operation: its number in `apply/command.py`,
its permissions in `apply/permits.py`, and in `apply/state_machine.py` the method that carries it
out and whether an alarm forbids it. A member of an older version does not know the kind, and its
process would end: nobody may propose it before all members have the new version.

**The services:** `kv.py` with `kv_checks.py` and `range_stream.py`; `watch.py`; `lease.py` with
`member_leases.py`; `auth.py` with `tokens.py`; `cluster.py`; `maintenance.py` and `snapshot.py`;
`lock.py` and `election.py`, which reach the other services by `recipes.py` and `local_calls.py`;
`health.py`; `revisions.py`, the times of revisions.

**What they share:** `call.py`, the ports to the wire; `quota.py`; `steps.py`, `step_queue.py`,
`list_reply.py` and `long_reads.py` for long answers; `guarded_stream.py`, `stream_guard.py` and
`stream_gate.py`, which end streams. Fast paths of the KV service are in `fast`.

**HTTP:** `http.py` with `health_checks.py`, behind `cross_origin.py` and `host_whitelist.py`;
`gateway.py` serves the rpcs as JSON, also over websockets (`gateway_websocket.py`). Bodies are
parsed by `gateway_input.py`, become calls in `gateway_calls.py`, and responses are encoded by
`gateway_output.py`, long ones in slices; `gateway_json.py` has the rules of the JSON.
"""
