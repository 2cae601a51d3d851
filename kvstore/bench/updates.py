"""Updates as Kubernetes sends them: transactions that compare the mod revisions last read.

Nobody else writes these keys, so each revision is known from the last answer. When a loop is cut
off, the revisions of updates in flight are unknown. The next update of such a key compares with 0,
which no key has, and learns the revision from the read that follows.
"""

from collections import deque
from collections.abc import Sequence
from random import Random
from typing import NamedTuple, Self

from kvstore.bench.drivers import Call, LoadFailed, Talk
from kvstore.bench.drivers.frames import MESSAGE_HEAD_BYTES
from kvstore.bench.workload import Workload, packed
from kvstore.wire.pb import rpc_pb2
from kvstore.wire.protobuf import WireType, encode_varint, message_field, tag

_COMPARE = 1
"""The number of the field `compare` in a TxnRequest."""
_MOD_REVISION = tag(6, WireType.VARINT)
"""The field of a Compare. It is written even if it is 0: without it, etcd would not compare."""


class _Group(NamedTuple):
    """Keys that are written together, as bytes; only the revisions change."""

    compares: list[bytes]
    """The Compare of each key, up to the revision."""
    operations: bytes
    """The operations if all revisions are equal, and those otherwise."""
    pieces: dict[int, list[bytes]]
    """The whole body of a call, cut where revisions belong; by the length of their varints."""

    def body(self, revisions: Sequence[int]) -> bytes:
        """Return the call's body. The client shares the servers' processors, so this is cheap."""
        if revisions.count(revisions[0]) < len(revisions):
            return self._joined(list(map(encode_varint, revisions)))
        varint = encode_varint(revisions[0])
        return varint.join(self.pieces.get(len(varint)) or self._cut(len(varint)))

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
        pieces[0] = body[:MESSAGE_HEAD_BYTES] + pieces[0]
        self.pieces[varint_bytes] = pieces = [*pieces, self.operations]
        return pieces


class Updates(Talk):
    """Each group of keys in turn, never twice at once.

    One object serves all loops of a workload on one cluster; `begin` comes before each.
    """

    def __init__(self, workload: Workload) -> None:
        self._workload = workload
        self._path = workload.call().path
        self._unknown = (0,) * workload.together
        self._groups = {
            first: self._made(first) for first in range(0, workload.keys, workload.together)
        }
        self._revisions: dict[int, Sequence[int]] = {}
        """The revisions of a group's keys, by group, unless it is in flight."""
        self._guesses: set[int] = set()
        """Groups in flight whose revisions are not known."""
        self._free: deque[int] = deque()
        self._once = False

    def begin(self, seed: int, *, once: bool = False) -> Self:
        """Return this talk at its beginning; with `once`, it updates each group only once."""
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
            revisions = self._unknown
            self._guesses.add(first)
        return Call(self._path, self._groups[first].body(revisions), first)

    def take(self, call: Call, answer: bytes) -> None:
        """Learn the revisions."""
        first, said = call.number, rpc_pb2.TxnResponse.FromString(answer)
        if said.succeeded == (first in self._guesses):
            raise LoadFailed(f"a comparison with a mod revision was answered {said.succeeded}")
        if len(said.responses) != self._workload.together:
            raise LoadFailed(f"{len(said.responses)} answers to {self._workload.together} requests")
        if said.succeeded:
            self._revisions[first] = (said.header.revision,) * self._workload.together
        else:
            self._guesses.discard(first)
            found = [one.response_range.kvs[0] for one in said.responses]
            self._revisions[first] = [one.mod_revision for one in found]
        if not self._once:
            self._free.append(first)

    def _made(self, first: int) -> _Group:
        request = self._workload.request(first)
        assert isinstance(request, rpc_pb2.TxnRequest)
        compares = []
        for compare in request.compare:
            compare.ClearField("mod_revision")
            compares.append(compare.SerializeToString())
        request.ClearField("compare")
        return _Group(compares, request.SerializeToString(), {})
