"""The server side of gRPC, on top of `kvstore.wire.http2`.

- `framing`: length-prefixed messages, and gzip with a size limit.
- `metadata`: timeouts, `-bin` values and status messages.
- `replies`: encodes responses as frames. `tallies`: per-method counters for metrics.
- `calls`: `UnaryCall` and `StreamCall`, which implement the interfaces in `kvstore.rpc.call`.
- `dispatch`: routes requests, or rejects them with grpc-go's codes and messages.
- `fast`: dispatches batches of unary calls. `turns`: spreads bursts of stream messages.

A service keeps a call object and responds through it, in the same loop iteration or a later one.
There is no task or future per call.
"""
