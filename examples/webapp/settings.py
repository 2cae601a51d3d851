"""The arguments of this replica's node. Without any variables, it is a lone store in `data`."""

import os
from typing import Any

NODE: dict[str, Any] = {
    "directory": os.environ.get("APP_DATA", "data"),
    "address": os.environ.get("APP_ADDRESS"),
    "peers": os.environ.get("APP_PEERS", ""),
    "secret": os.environ.get("APP_SECRET"),
}
