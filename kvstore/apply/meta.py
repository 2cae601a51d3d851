"""The applied index, and the membership at that index.

Both are written in the same transaction as the changes, so a crash keeps all or none of them.
"""

from dataclasses import dataclass
from struct import Struct

from kvstore.backend.backend import ReadTxn, WriteTxn
from kvstore.backend.schema import Tree
from kvstore.base.ids import LogIndex, Term

FIRST_INDEX = 1
"""Every log starts with a no-op entry, which a fresh keyspace counts as applied."""

_APPLIED = b"applied"
_MEMBERSHIP = b"membership"

_APPLIED_STRUCT = Struct(">QQ")


@dataclass(frozen=True, slots=True)
class Applied:
    """The last log entry whose changes the keyspace holds."""

    index: LogIndex
    term: Term


def applied(txn: ReadTxn | WriteTxn) -> Applied:
    """Return the last entry that this keyspace has applied."""
    stored = txn.get(Tree.META, _APPLIED)
    index, term = (FIRST_INDEX, 0) if stored is None else _APPLIED_STRUCT.unpack(stored)
    return Applied(LogIndex(index), Term(term))


def set_applied(txn: WriteTxn, upto: Applied) -> None:
    """Store the last entry whose changes are in this transaction or an earlier one."""
    txn.put(Tree.META, _APPLIED, _APPLIED_STRUCT.pack(upto.index, upto.term))


def membership(txn: ReadTxn | WriteTxn) -> bytes:
    """Return the encoded membership at the applied index; empty in a fresh keyspace."""
    return txn.get(Tree.META, _MEMBERSHIP) or b""


def set_membership(txn: WriteTxn, encoded: bytes) -> None:
    """Store the membership at the applied index."""
    txn.put(Tree.META, _MEMBERSHIP, encoded)
