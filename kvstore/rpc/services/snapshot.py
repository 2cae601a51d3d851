"""Maintenance/Snapshot: streams a backup of one pinned commit, interleaved with other requests."""

from collections.abc import Iterator
from functools import partial

from kvstore.apply import meta
from kvstore.apply.backup_file import DIGEST_BYTES, framed
from kvstore.apply.snapshot import head_of, snapshot_chunks
from kvstore.base.errors import InvalidMessage, RpcError, Stopped
from kvstore.base.limits import KIB, MIB
from kvstore.base.version import STORAGE_VERSION
from kvstore.member import Member
from kvstore.rpc.call import IgnoredStream, StreamCall, StreamHandler
from kvstore.rpc.grants import Grant
from kvstore.rpc.pipeline import decoded
from kvstore.rpc.service import Service
from kvstore.rpc.slow_clients import ClientStalled, StallDetector
from kvstore.rpc.steps import run_step, step_later
from kvstore.wire.pb import rpc_pb2
from kvstore.wire.protobuf import WireType, bytes_field, encode_varint, tag, varint_field

_BLOB_BYTES = 32 * KIB
"""The chunk size that etcd uses."""
_FRAME_BYTES = 64
_BLOB_TAG = tag(3, WireType.LENGTH_DELIMITED)
_VERSION = bytes_field(4, STORAGE_VERSION.encode())
"""Fields of SnapshotResponse, which the protobuf library would encode with two more copies."""
_UNSENT_BYTES_MAX = 1 * MIB
_SLICE_S = 0.002
_PAUSE_S = 0.024
"""The pause between slices, which limits a backup to about 8% of the loop's time."""
_IDLE_PAUSE_S = 0.001
"""The pause between slices while the member is otherwise idle."""
_DRAIN_POLL_S = 0.05


class SnapshotService(Service):
    """Opens the streams of `/etcdserverpb.Maintenance/Snapshot`."""

    def open_snapshot(self, call: StreamCall) -> StreamHandler:
        return _Backup(self._member, call, self._access.grant(call))


class _Backup(IgnoredStream):
    """One Snapshot stream; its read transaction stays open until the stream closes."""

    def __init__(self, member: Member, call: StreamCall, grant: Grant) -> None:
        self._grant = grant
        self._member = member
        self._call = call
        self._has_begun = False
        self._pieces: Iterator[bytes] | None = None
        self._is_closed = False
        self._stall_detector = StallDetector(member)
        self._sent = 0
        self._expected = 0
        self._work_done = (0, 0)
        """The member's commit index and range count at the end of the last slice."""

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
        self._txn = member.keyspace.open_trees()
        self._started = member.clock.monotonic()
        head = head_of(self._txn, member.config.cluster_id, meta.membership(self._txn))
        chunks = snapshot_chunks(self._txn, head, chunk_bytes_max=_BLOB_BYTES - _FRAME_BYTES)
        self._pieces = framed(chunks)
        self._expected = member.keyspace.live_bytes + member.keyspace.index_bytes
        self._send_slice()

    def closed(self) -> None:
        """Release the read transaction because the client has disconnected."""
        self._end()

    def _send_slice(self) -> None:
        if self._is_closed or self._pieces is None:
            return
        member, call = self._member, self._call
        self._grant.check(member.keyspace.applied_auth, None)
        if call.unsent_bytes > _UNSENT_BYTES_MAX:
            if self._stall_detector.has_timed_out(call.unsent_bytes):
                raise ClientStalled
            step_later(member.scheduler, _DRAIN_POLL_S, self._send_slice, self._fail)
            return
        deadline = member.clock.monotonic() + _SLICE_S
        for piece in self._pieces:
            self._sent += len(piece)
            is_digest = len(piece) == DIGEST_BYTES
            # The exact size is unknown until the end, so estimate it; only the last chunk has 0.
            left = 0 if is_digest else max(self._expected - self._sent, _BLOB_BYTES)
            fields = (varint_field(2, left), _BLOB_TAG, encode_varint(len(piece)), piece, _VERSION)
            call.send(b"".join(fields))
            if member.clock.monotonic() >= deadline or call.unsent_bytes > _UNSENT_BYTES_MAX:
                step_later(member.scheduler, self._pause_s(), self._send_slice, self._fail)
                return
        self._end()
        call.finish()

    def _pause_s(self) -> float:
        """Return the pause before the next slice; longer if other requests were served."""
        member, before = self._member, self._work_done
        self._work_done = (member.consensus.commit_index, member.metrics.counts.ranges)
        return _IDLE_PAUSE_S if self._work_done == before else _PAUSE_S

    def _fail(self, error: RpcError) -> None:
        self._end()
        self._call.finish(error.code, error.message)

    def _end(self) -> None:
        if self._is_closed:
            return
        self._is_closed = True
        if self._pieces is not None:
            self._pieces = None
            self._member.keyspace.close(self._txn)
            took_s = self._member.clock.monotonic() - self._started
            self._member.metrics.backup.observe(took_s)
