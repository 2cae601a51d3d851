"""Runs a member inside an application, so that the application's replicas are the cluster.

```python
with Node("data") as node:
    node.client.put("greeting", "hello")
```

In the application's processes:

- `node` has the public classes, and `errors` their exceptions.
- `options` validates the arguments, and turns them into the flags of `kvstored`.
- `secret` generates and checks secrets; `certificates` derives the certificates from them.
- `spawning` starts the supervisor, with the Python and the path that `installation` finds.
- `attachment` is one process's use of the member: it starts, queries and releases the supervisor.
- `conversion` makes a closed directory a cluster of one.

In a process of its own, one per directory:

- `supervisor` runs the member for as long as any process of its release uses it.
- `status` reads the member's state from its log.

`runtime_directory` and `locks` have the files and sockets through which they find each other.
"""

from kvstore.base.errors import KvstoreError
from kvstore.embed.conversion import make_cluster_of_one
from kvstore.embed.errors import (
    AddressInUse,
    DiskFull,
    InvalidOptions,
    LeaveFailed,
    NodeClosed,
    OptionsConflict,
    PeersDiffer,
    StartFailed,
    StartTimeout,
    UntrustedPeers,
    WrongDirectory,
)
from kvstore.embed.node import AsyncNode, Node
from kvstore.embed.options import Certificates
from kvstore.embed.secret import client_tls, export_client_tls, generate_secret

__all__ = [
    "AddressInUse",
    "AsyncNode",
    "Certificates",
    "DiskFull",
    "InvalidOptions",
    "KvstoreError",
    "LeaveFailed",
    "Node",
    "NodeClosed",
    "OptionsConflict",
    "PeersDiffer",
    "StartFailed",
    "StartTimeout",
    "UntrustedPeers",
    "WrongDirectory",
    "client_tls",
    "export_client_tls",
    "generate_secret",
    "make_cluster_of_one",
]
