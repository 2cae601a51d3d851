"""The switch that disables the fast paths.

Most requests have one of a few shapes: a simple put, a read of one key, a transaction on single
keys. A fast path serves such requests in batches; the slow path can serve every request. Fast paths
live in modules and packages named `fast`. The slow path is the reference, and both must produce the
same responses.

`KVSTORE_FAST_PATHS=off` in the environment disables them all. The switch is checked when objects
are constructed, never per request.
"""

import os
from typing import Final

ARE_ON: Final = os.environ.get("KVSTORE_FAST_PATHS", "on") != "off"
