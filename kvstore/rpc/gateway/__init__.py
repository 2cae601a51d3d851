"""The JSON gateway: etcd's gRPC API over HTTP, compatible with its grpc-gateway.

- `routes`: maps paths to RPCs. `handler`: the HTTP entry point.
- `requests`, `responses`: convert between JSON and protobuf, in slices for large messages.
- `protojson`: the JSON mapping rules. `message_text`: a faster encoder for responses.
- `calls`: the call objects that services receive.
- `websocket`: carries the same requests and responses over a WebSocket.
"""
