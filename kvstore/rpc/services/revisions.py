"""The Revisions service, an extension of etcd's API: maps revisions to times and back."""

from kvstore.base.errors import TooManyTimes
from kvstore.member.maintenance.revision_times import Sample
from kvstore.rpc.call import UnaryCall
from kvstore.rpc.pipeline import decoded
from kvstore.rpc.service import Service
from kvstore.wire.pb import revisions_pb2

_LOOKUPS_MAX = 1000
"""The most lookups per request: a few milliseconds of work. The error message states it too."""


class RevisionsService(Service):
    """The handlers of `/kvstorepb.Revisions/*`."""

    def on_times(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(revisions_pb2.TimesRequest, raw)
        if len(request.moments) + len(request.revisions) > _LOOKUPS_MAX:
            raise TooManyTimes
        keyspace, timekeeper = self._member.keyspace, self._node.timekeeper
        compact_revision = max(keyspace.compact_revision, 0)
        oldest = timekeeper.oldest(compact_revision)
        body = revisions_pb2.TimesResponse(
            compact_revision=compact_revision,
            oldest=None if oldest is None else _revision_time(oldest),
            moments=map(_revision_time, timekeeper.at(request.moments)),
            revisions=[
                revisions_pb2.RevisionTime(
                    revision=revision, unix_ms=timestamp.unix_ms if timestamp else 0
                )
                for revision, timestamp in zip(
                    request.revisions, timekeeper.created_at(request.revisions), strict=True
                )
            ],
        )
        self._reply(call, body)


def _revision_time(timestamp: Sample | None) -> revisions_pb2.RevisionTime:
    if timestamp is None:
        return revisions_pb2.RevisionTime()
    return revisions_pb2.RevisionTime(revision=timestamp.revision, unix_ms=timestamp.unix_ms)
