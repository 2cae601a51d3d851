"""Changes between revisions, and the calls for the times and authors of revisions. No I/O."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Final, Literal

from kvstore.client.calls import Call
from kvstore.client.errors import TimeNotInHistory
from kvstore.client.values import KeyValue
from kvstore.wire.pb import revisions_pb2

LOOKUPS_MAX: Final = 1000
"""The most revisions that a server looks up in one request."""
_METHOD: Final = "/kvstorepb.Revisions/Times"
_AUTHORS_METHOD: Final = "/kvstorepb.Revisions/Authors"
_KEY_BYTES_MAX: Final = 64 * 1024
"""A request for authors ends at the key that reaches this total."""
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND: Final = timedelta(milliseconds=1)


@dataclass(frozen=True, slots=True)
class Change:
    """A key whose value differs between two revisions; None where it does not exist."""

    key: bytes
    before: KeyValue | None
    after: KeyValue | None


AuthorKind = Literal["user", "address", "lease expiry"]
_AUTHOR_KINDS: Final[dict[int, AuthorKind]] = {
    revisions_pb2.Author.USER: "user",
    revisions_pb2.Author.ADDRESS: "address",
    revisions_pb2.Author.LEASE_EXPIRY: "lease expiry",
}


@dataclass(frozen=True, slots=True)
class Author:
    """Who made a revision. As a string it is the name, or "lease expired"."""

    kind: AuthorKind
    name: str
    """The user's name, or the address of a client without one; empty for a lease's expiry."""

    def __str__(self) -> str:
        return "lease expired" if self.kind == "lease expiry" else self.name


def revision_authors(
    changes: Iterable[KeyValue], key_prefix: bytes
) -> Iterator[Call[revisions_pb2.AuthorsResponse, dict[int, Author]]]:
    """Yield the calls that look up the author of each distinct revision."""
    seen: set[int] = set()
    request, key_bytes = revisions_pb2.AuthorsRequest(), 0
    for kv in changes:
        if kv.mod_revision in seen:
            continue
        seen.add(kv.mod_revision)
        request.changes.add(key=key_prefix + kv.key, revision=kv.mod_revision)
        key_bytes += len(key_prefix) + len(kv.key)
        if len(request.changes) == LOOKUPS_MAX or key_bytes >= _KEY_BYTES_MAX:
            yield _authors_call(request)
            request, key_bytes = revisions_pb2.AuthorsRequest(), 0
    if request.changes:
        yield _authors_call(request)


def _authors_call(
    request: revisions_pb2.AuthorsRequest,
) -> Call[revisions_pb2.AuthorsResponse, dict[int, Author]]:
    return Call(
        _AUTHORS_METHOD,
        request,
        revisions_pb2.AuthorsResponse,
        lambda reply: {
            change.revision: Author(_AUTHOR_KINDS[author.kind], author.name)
            for change, author in zip(request.changes, reply.authors, strict=True)
            if author.kind in _AUTHOR_KINDS
        },
    )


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
            noted.revision: time_of(noted.unix_ms) for noted in reply.revisions if noted.unix_ms
        },
    )


def time_of(unix_ms: int) -> datetime:
    """Convert Unix milliseconds to a time in UTC, without rounding."""
    return _EPOCH + unix_ms * _MILLISECOND


def local_time(time: datetime) -> str:
    """Format a time in the local time zone."""
    return time.astimezone().strftime("%Y-%m-%d %H:%M:%S")


def _readable(reply: revisions_pb2.TimesResponse, time: datetime) -> int:
    (moment,) = reply.moments
    if moment.revision >= max(reply.compact_revision, 1):
        return moment.revision
    if not reply.oldest.revision:
        raise TimeNotInHistory("no revision times have been recorded yet")
    oldest = f"revision {reply.oldest.revision} of {local_time(time_of(reply.oldest.unix_ms))}"
    reason = f"no revision is recorded for {local_time(time)}; the oldest is {oldest}"
    if moment.revision:
        reason = (
            f"revision {moment.revision} was current at {local_time(time)}, but has been "
            f"compacted; the oldest readable one is {oldest}"
        )
    raise TimeNotInHistory(reason, reply.oldest.revision)
