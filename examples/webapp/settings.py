"""The arguments of this replica's node. Without any variables, it is a lone store in `data`."""

import os
from typing import Any

from kvstore.embed import make_cluster_of_one

CART_TTL_S = int(os.environ.get("APP_CART_TTL", "3600"))
NODE: dict[str, Any] = {
    "directory": os.environ.get("APP_DATA", "data"),
    "address": os.environ.get("APP_ADDRESS"),
    "peers": os.environ.get("APP_PEERS", ""),
    "secret": os.environ.get("APP_SECRET"),
    # Near the quota, give up history before a write is refused.
    "flags": ["--auto-compaction-early", *os.environ.get("APP_FLAGS", "").split()],
    "defer_options": True,  # a release may change them while the previous one still runs
}

# When a lone store first gets an address, it becomes the cluster that the other replicas join.
make_cluster_of_one(
    NODE["directory"], address=NODE["address"], secret=NODE["secret"], only_if_lone=True
)
