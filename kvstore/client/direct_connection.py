"""The connection of short-lived processes, which is the blocking client's."""

from kvstore.client.errors import LAST_ERROR
from kvstore.client.sync_connection import Connection as DirectConnection

__all__ = ["LAST_ERROR", "DirectConnection"]
