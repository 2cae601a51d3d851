"""Changes between revisions, and the calls that map times to revisions and back. No I/O."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Final

from kvstore.client.calls import Call
from kvstore.client.errors import TimeNotInHistory
from kvstore.client.values import KeyValue
from kvstore.wire.pb import revisions_pb2

LOOKUPS_MAX: Final = 1000
"""The most revisions that a server looks up in one request."""
_METHOD: Final = "/kvstorepb.Revisions/Times"
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND: Final = timedelta(milliseconds=1)


@dataclass(frozen=True, slots=True)
class Change:
    """A key whose value differs between two revisions; None where it does not exist."""

    key: bytes
    before: KeyValue | None
    after: KeyValue | None


def revision_at(time: datetime) -> Call[revisions_pb2.TimesResponse, int]:
    if not isinstance(time, datetime):
        raise TypeError(f"a time is a datetime, not {type(time).__name__}")
    request = revisions_pb2.TimesRequest(moments=[(time.astimezone(UTC) - _EPOCH) // _MILLISECOND])
    return Call(_METHOD, request, revisions_pb2.TimesResponse, lambda reply: _readable(reply, time))


def revision_times(
    revisions: Sequence[int],
) -> Call[revisions_pb2.TimesResponse, dict[int, datetime]]:
    return Call(
        _METHOD,
        revisions_pb2.TimesRequest(revisions=revisions),
        revisions_pb2.TimesResponse,
        lambda reply: {
            one.revision: time_of(one.unix_ms) for one in reply.revisions if one.unix_ms
        },
    )


def time_of(unix_ms: int) -> datetime:
    """Convert Unix milliseconds to a time in UTC, without rounding."""
    return _EPOCH + unix_ms * _MILLISECOND


def local_time(time: datetime) -> str:
    """Format a time in the local time zone."""
    return time.astimezone().strftime("%Y-%m-%d %H:%M:%S")


def _readable(reply: revisions_pb2.TimesResponse, time: datetime) -> int:
    (found,) = reply.moments
    if found.revision >= max(reply.compact_revision, 1):
        return found.revision
    if not reply.oldest.revision:
        raise TimeNotInHistory("no revision times have been recorded yet")
    oldest = f"revision {reply.oldest.revision} of {local_time(time_of(reply.oldest.unix_ms))}"
    reason = f"no revision is recorded for {local_time(time)}; the oldest is {oldest}"
    if found.revision:
        reason = (
            f"revision {found.revision} was current at {local_time(time)}, but has been "
            f"compacted; the oldest readable one is {oldest}"
        )
    raise TimeNotInHistory(reason, reply.oldest.revision)
