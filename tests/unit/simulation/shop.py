"""An application's module, with each kind of lock that is created on import."""

import asyncio
import threading

LOCK = threading.Lock()
ASYNC_LOCK = asyncio.Lock()


class Shop:
    lock = threading.RLock()

    def __init__(self):
        self.till = threading.Lock()


SHOP = Shop()
