"""Maintenance/Snapshot: streams a backup of one pinned commit, which the scan worker reads."""

from collections.abc import Iterator
from functools import partial

from kvstore.apply.backup_file import DIGEST_BYTES, framed
from kvstore.base.errors import InvalidMessage, RpcError, Stopped
from kvstore.base.fair_queue import Requester
from kvstore.base.limits import KIB
from kvstore.base.version import STORAGE_VERSION
from kvstore.member import Member
from kvstore.member.bulk_reader import STEP_BYTES, BulkReader, take
from kvstore.member.failures import request_failed
from kvstore.rpc.call import IgnoredStream, StreamCall, StreamHandler
from kvstore.rpc.grants import Grant
from kvstore.rpc.pipeline import decoded
from kvstore.rpc.service import Service
from kvstore.rpc.slow_clients import ClientStalled, StallDetector
from kvstore.rpc.steps import run_step, step_later
from kvstore.wire.pb import rpc_pb2
from kvstore.wire.protobuf import WireType, bytes_field, encode_varint, tag, varint_field

_BLOB_BYTES = 32 * KIB
"""The size of etcd's responses."""
_CHUNK_BYTES = 8 * _BLOB_BYTES - 64
"""Less the file's framing. After hashing each, the worker has to take the GIL from the loop."""
_BLOB_TAG = tag(3, WireType.LENGTH_DELIMITED)
_VERSION = bytes_field(4, STORAGE_VERSION.encode())
"""Fields of SnapshotResponse, which the protobuf library would encode with two more copies."""
_UNSENT_BYTES_MAX = 2 * STEP_BYTES
"""The next step is read while the last is sent."""
_CHECK_INTERVAL_S = 0.05
"""How often a backup that waits for its client checks the client's rights and progress."""


class SnapshotService(Service):
    """Opens the streams of `/etcdserverpb.Maintenance/Snapshot`."""

    def open_snapshot(self, call: StreamCall) -> StreamHandler:
        return _Backup(self._member, call, self._access.grant(call), self._access.requester(call))


class _Backup(IgnoredStream):
    """One Snapshot stream; its read transaction stays open until the stream closes."""

    def __init__(
        self, member: Member, call: StreamCall, grant: Grant, requester: Requester
    ) -> None:
        self._requester = requester
        self._grant = grant
        self._member = member
        self._call = call
        self._has_begun = False
        self._reader: BulkReader | None = None
        self._messages: Iterator[bytes] = iter(())
        self._is_closed = False
        self._stall_detector = StallDetector(member)
        self._is_check_scheduled = False

    def message_received(self, message: bytes) -> None:
        """Begin the backup; the request has no fields, but must be valid."""
        decoded(rpc_pb2.SnapshotRequest, message, InvalidMessage)
        if not self._has_begun and not self._is_closed:
            self._has_begun = True
            self._member.read_best_effort(partial(run_step, self._begin, self._fail))

    def _begin(self) -> None:
        if self._is_closed:
            return
        member = self._member
        if member.failure is not None:
            raise Stopped
        self._reader = reader = BulkReader.of_applied(member, self._requester)
        self._started = member.clock.monotonic()
        _, chunks = reader.snapshot(member.config.cluster_id, _CHUNK_BYTES)
        expected_bytes = member.keyspace.live_bytes + member.keyspace.index_bytes
        self._messages = _responses(framed(chunks), expected_bytes)
        self._read()

    def drained(self) -> None:
        """Continue, now that the client has taken most of what was sent."""
        run_step(self._read, self._fail)

    def closed(self) -> None:
        """Release the read transaction because the client has disconnected."""
        self._end()

    def _read(self) -> None:
        member, reader = self._member, self._reader
        if reader is None or reader.is_busy:
            return
        unsent_bytes = self._call.unsent_bytes
        if unsent_bytes <= _UNSENT_BYTES_MAX:
            reader.run(
                partial(take, self._messages),
                lambda messages: run_step(partial(self._send, messages), self._fail),
                lambda cause: self._fail(request_failed(cause)),
            )
        elif self._stall_detector.has_timed_out(unsent_bytes):
            raise ClientStalled
        elif not self._is_check_scheduled:
            self._is_check_scheduled = True
            step_later(member.scheduler, _CHECK_INTERVAL_S, self._check, self._fail)

    def _check(self) -> None:
        self._is_check_scheduled = False
        if not self._is_closed:
            self._grant.check(self._member.keyspace.applied_auth, None)
            self._read()

    def _send(self, messages: list[bytes]) -> None:
        if self._member.failure is not None:
            raise Stopped
        self._grant.check(self._member.keyspace.applied_auth, None)
        if not messages:
            self._end()
            self._call.finish()
            return
        self._stall_detector = StallDetector(self._member)  # the same amount may be unsent again
        for message in messages:
            self._call.send(message)
        self._read()

    def _fail(self, error: RpcError) -> None:
        self._end()
        self._call.finish(error.code, error.message)

    def _end(self) -> None:
        if self._is_closed:
            return
        self._is_closed = True
        if self._reader is not None:
            self._reader.close()
            self._reader, self._messages = None, iter(())
            took_s = self._member.clock.monotonic() - self._started
            self._member.metrics.backup.observe(took_s)


def _responses(pieces: Iterator[bytes], expected_bytes: int) -> Iterator[bytes]:
    for piece in pieces:
        view = memoryview(piece)
        for start in range(0, len(piece), _BLOB_BYTES):
            blob = view[start : start + _BLOB_BYTES]
            expected_bytes -= len(blob)
            # The exact size is unknown until the end, so estimate it; only the last blob has 0.
            left = 0 if len(piece) == DIGEST_BYTES else max(expected_bytes, _BLOB_BYTES)
            yield b"".join(
                (varint_field(2, left), _BLOB_TAG, encode_varint(len(blob)), blob, _VERSION)
            )
