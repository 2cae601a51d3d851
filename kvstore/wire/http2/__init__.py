"""The server side of HTTP/2 (RFC 9113, RFC 7541), without I/O.

```
  bytes → connection.receive → header_decoder, request_head → Requests.open → Consumer
  bytes ← sender.take ← headers, data, end, respond ← handler
```

- `connection`: the state machine of one connection, and the receiving side of its streams.
- `sender`: send windows and queues. Pending data is queued per stream, not only in the socket
  buffer, so that slow readers can be detected and limited.
- `stream`, `stream_ids`: stream state. `frames`, `errors`, `abuse`: framing, error codes and rate
  limits.
- `header_blocks`, `header_decoder`, `header_encoder`, `request_head`: headers and HPACK.
- `exchange`: non-gRPC requests.
- `fast`: batches requests that have a cached header block and a single-frame body, without
  decoding headers or creating consumers.

Invariants: the result never depends on how the input was segmented. A peer's error closes one
stream or the connection, and never raises to the caller. Everything that a peer can make us buffer
or process is bounded: header lists, incomplete bodies, resets and control frames per second, and
unsent bytes.
"""
