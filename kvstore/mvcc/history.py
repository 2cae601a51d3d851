"""Reads MVCC history: single keys at a past revision."""

from typing import Final

from kvstore.backend.backend import Reader
from kvstore.backend.schema import REVISIONS
from kvstore.mvcc.event import Previous
from kvstore.mvcc.layout import (
    HEAD,
    HEAD_BYTES,
    HISTORY,
    HISTORY_BYTES,
    LIVE,
)
from kvstore.mvcc.long_values import whole_head
from kvstore.mvcc.revision import encode_revision

ALL_CHANGES: Final = 1 << 32
"""More changes than one revision can have."""


def point_read(txn: Reader, key: bytes) -> Previous | None:
    """Return the live `key`, or None."""
    head = whole_head(txn, key)
    if head is None or head[0] != LIVE:
        return None
    _kind, main, _sub, create, version, lease = HEAD.unpack_from(head)
    return Previous(key, head[HEAD_BYTES:], create, main, version, lease)


def find_record(txn: Reader, main: int, sub: int, at: int) -> bytes | None:
    """Return the REVISIONS record of the latest version at or before main revision `at`.

    The search starts at the key's version (main, sub) and follows the chain, with one lookup per
    version. Return None if the key did not exist then, or if that version was removed.
    """
    get = txn.get
    while True:
        record = get(REVISIONS, encode_revision(main, sub))
        if record is None or main <= at:
            return record
        _kind, main, sub = HISTORY.unpack_from(record)


def find_key_value(txn: Reader, main: int, sub: int, at: int) -> bytes | None:
    """Return the KeyValue that `find_record` finds; None if it is missing or a tombstone."""
    record = find_record(txn, main, sub, at)
    if record is None or record[0] != LIVE:
        return None
    return record[HISTORY_BYTES:]
