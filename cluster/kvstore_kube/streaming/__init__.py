"""The transport of exec, attach and port-forward between clients, API servers and kubelets.

Internal: not part of the public API.

    spdy      SPDY/3.1 frames, header blocks and streams; pure
    takeover  hijacks a request's socket from the HTTP server, for upgrades

The API server only copies the bytes of an upgraded connection. The kubelet implements the
protocols: WebSocket, SPDY, and SPDY tunneled over WebSocket.
"""
