"""Listening sockets and client connections: the I/O shell around `kvstore.wire`.

* `sockets` binds the ports, early in startup.
* `acceptor` accepts connections and starts TLS.
* `listener` moves bytes between client sockets and the protocols. `origins` names their peers,
  and `dated` dates their HTTP responses.
* `open_files` reserves file descriptors, and `resolver` resolves host names off the event loop.
"""
