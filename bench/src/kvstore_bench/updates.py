"""Compare-and-swap transactions as Kubernetes sends them, guarded by the last known mod revision.

There is no other writer, so each key's revision is known from the last response. When a loop stops,
the revisions of updates in flight become unknown. The next update of such a key compares with 0,
fails, and learns the revision from the read in the failure branch.

The client shares the CPUs with the servers. To stay cheap, it assembles requests from precomputed
pieces, and does not decode a response that differs from the last successful one only in its
revision.
"""

from collections import deque
from random import Random
from typing import NamedTuple, Self

from kvstore.wire.pb import rpc_pb2
from kvstore.wire.protobuf import WireType, encode_varint, message_field, tag
from kvstore_bench.drivers import Call, Conversation, LoadFailed
from kvstore_bench.drivers.frames import MESSAGE_PREFIX_BYTES, packed
from kvstore_bench.workload import Workload

_COMPARE = 1
"""The field number of `TxnRequest.compare`."""
_MOD_REVISION = tag(6, WireType.VARINT)
"""`Compare.mod_revision`.

It is written even if it is 0, because etcd would not compare without it.
"""
_UNKNOWN = encode_varint(0)
_new = tuple.__new__

_Revisions = bytes | list[bytes]
"""The mod revisions of a group's keys as varints: one for all keys, or one per key."""


class _Group(NamedTuple):
    """The encoded transaction for keys that are written together; only the revisions change."""

    compares: list[bytes]
    """Each key's Compare, without the revision."""
    operations: bytes
    """The success and failure branches."""
    pieces: dict[int, list[bytes]]
    """The request body split where the revisions go, by the length of their varints."""

    def body(self, revisions: _Revisions) -> bytes:
        """Return the request body for the given revisions."""
        if isinstance(revisions, list):
            return self._joined(revisions)
        return revisions.join(self.pieces.get(len(revisions)) or self._cut(len(revisions)))

    def _joined(self, varints: list[bytes]) -> bytes:
        parts = [
            message_field(_COMPARE, compare + _MOD_REVISION + varint)
            for compare, varint in zip(self.compares, varints, strict=True)
        ]
        return packed(b"".join((*parts, self.operations)))

    def _cut(self, varint_bytes: int) -> list[bytes]:
        pieces = [
            message_field(_COMPARE, compare + _MOD_REVISION + bytes(varint_bytes))[:-varint_bytes]
            for compare in self.compares
        ]
        body = self._joined([bytes(varint_bytes)] * len(pieces))
        pieces[0] = body[:MESSAGE_PREFIX_BYTES] + pieces[0]
        self.pieces[varint_bytes] = pieces = [*pieces, self.operations]
        return pieces


class Updates(Conversation):
    """Cycles through groups of keys, with at most one update per group in flight.

    One instance serves all loops of a workload on a cluster; call `begin` before each loop.
    """

    def __init__(self, workload: Workload) -> None:
        self._workload = workload
        self._path = workload.call().path
        self._groups = {
            first: self._build_group(first) for first in range(0, workload.keys, workload.together)
        }
        self._revisions: dict[int, _Revisions] = {}
        """The known revisions of each group that is not in flight."""
        self._guesses: set[int] = set()
        """Groups in flight whose revisions are unknown."""
        self._free: deque[int] = deque()
        self._once = False
        self._success: list[bytes] = []
        """The last decoded successful response, split at each occurrence of its revision."""
        self._revision_at = slice(0)
        """The position of the first occurrence."""

    def begin(self, seed: int, *, once: bool = False) -> Self:
        """Start a new loop; with `once`, it updates each group only once."""
        order = list(self._groups)
        Random(seed).shuffle(order)
        self._free = deque(order)
        self._guesses.clear()
        self._once = once
        return self

    def __next__(self) -> Call:
        if not self._free:
            if self._once:
                raise StopIteration
            raise LoadFailed(f"{self._workload.name}: more requests in flight than keys")
        first = self._free.popleft()
        revisions = self._revisions.pop(first, None)
        if revisions is None:
            revisions = _UNKNOWN
            self._guesses.add(first)
        return _new(Call, (self._path, self._groups[first].body(revisions), first))

    def handle_response(self, call: Call, serialized: bytes) -> None:
        """Record the group's new revisions."""
        first, varint = call.number, serialized[self._revision_at]
        if varint and varint.join(self._success) == serialized and first not in self._guesses:
            self._revisions[first] = varint
        else:
            self._revisions[first] = self._decoded(first, serialized)
        if not self._once:
            self._free.append(first)

    def _decoded(self, first: int, serialized: bytes) -> _Revisions:
        """Verify a response, and return the revisions that it reports."""
        response = rpc_pb2.TxnResponse.FromString(serialized)
        if response.succeeded == (first in self._guesses):
            raise LoadFailed(
                f"unexpected result of a mod revision comparison: {response.succeeded}"
            )
        if len(response.responses) != self._workload.together:
            raise LoadFailed(
                f"{len(response.responses)} responses to {self._workload.together} ops"
            )
        if not response.succeeded:
            self._guesses.discard(first)
            return [
                encode_varint(op.response_range.kvs[0].mod_revision) for op in response.responses
            ]
        varint = encode_varint(response.header.revision)
        self._success = serialized.split(varint)
        start = len(self._success[0])
        self._revision_at = slice(start, start + len(varint))
        return varint

    def _build_group(self, first: int) -> _Group:
        request = self._workload.request(first)
        assert isinstance(request, rpc_pb2.TxnRequest)
        compares = []
        for compare in request.compare:
            compare.ClearField("mod_revision")
            compares.append(compare.SerializeToString())
        request.ClearField("compare")
        return _Group(compares, request.SerializeToString(), {})
