"""The keyspace's values in the META tree: its format, its revisions, and removal progress."""

import struct

from kvstore.backend.backend import Reader, WriteTxn
from kvstore.backend.schema import FORMAT_VERSION, OLDEST_FORMAT_VERSION, VERSIONED_FORMAT, Tree
from kvstore.base.errors import WrongDataDirectory

REVISION = b"revision"
COMPACT_REVISION = b"compact_revision"
REMOVED_REVISION = b"removed_revision"
"""The compact revision up to which physical removal is complete."""
REMOVAL = b"removal"
"""The progress of a removal by an earlier release: see `compaction`."""

FORMAT = b"format"

_INTEGER = struct.Struct(">q")
_FORMAT_STRUCT = struct.Struct(">I")


def get(txn: Reader, name: bytes, default: int) -> int:
    """Return the integer `name`."""
    data = txn.get(Tree.META, name)
    if data is None:
        return default
    value: int = _INTEGER.unpack(data)[0]
    return value


def put(txn: WriteTxn, name: bytes, value: int) -> None:
    """Set the integer `name`."""
    txn.put(Tree.META, name, _INTEGER.pack(value))


def format_version(txn: Reader, *, new: int = FORMAT_VERSION) -> int:
    """Return the format of this keyspace, or `new` if nothing has been written yet.

    Raises:
        WrongDataDirectory: this version does not support the format.
    """
    stored = txn.get(Tree.META, FORMAT)
    if stored is None:
        return new
    version: int = _FORMAT_STRUCT.unpack(stored)[0]
    if not OLDEST_FORMAT_VERSION <= version <= VERSIONED_FORMAT:
        raise WrongDataDirectory(
            f"keyspace has format {version}, "
            f"this version reads formats {OLDEST_FORMAT_VERSION} to {VERSIONED_FORMAT}"
        )
    return version


def set_format(txn: WriteTxn, version: int = FORMAT_VERSION) -> None:
    """Store the keyspace's format version."""
    txn.put(Tree.META, FORMAT, encode_format(version))


def encode_format(version: int) -> bytes:
    """Return the stored form of a format version."""
    return _FORMAT_STRUCT.pack(version)
