"""Sans-I/O wire protocols: HTTP/2, gRPC, HTTP/1.1, WebSocket and protobuf.

Internal, except for what docs/reference/api.md lists.

Nothing here uses sockets, tasks or clocks. `kvstore.server.net` passes in received bytes and the
current time, and collects the bytes to send. So all protocol behavior, including timeouts, can be
tested with function calls.

- `http2/`: frames, header compression, flow control and the connection state machine.
- `grpc/`: messages and calls on top of HTTP/2 streams.
- `http`: request and response types for everything that is not gRPC, in either HTTP version.
- `http1`: HTTP/1.1 on the same port. `websocket`: an HTTP/1.1 connection after an upgrade.
- `origin`: the connection that a call came from, and its client. `meters`: what calls cost.
- `protobuf`: varints and fields for hand-encoded messages. `pb/`: generated messages.
- `proto/`: a generated copy of the client API's .proto files, installed with the package.
- `server_proto/`: the other .proto files: Raft's messages, and gRPC's health and reflection.

grpcio's server is not used because it costs many times more CPU per call, and because it owns its
socket, so HTTP could not share the port.
"""
