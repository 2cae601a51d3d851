"""Maps between times and revisions, and reads and compares keys at past revisions."""

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, NamedTuple

from kvstore.base.errors import Code, RpcError
from kvstore.base.key_range import KeyRange
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.moments import Revision, local_time, parsed
from kvstore.ctl.session import Session

if TYPE_CHECKING:
    from kvstore.client import Client, KeyValue
    from kvstore.wire.pb import revisions_pb2

PAGE_KEYS = 1000
_REVISIONS_PER_REQUEST = 1000
NO_TIMES = "this server does not record revision times (etcd does not): specify a revision instead"


class Change(NamedTuple):
    """A key that differs between two revisions."""

    key: bytes
    before: "KeyValue | None"
    after: "KeyValue | None"


def revision_at(session: Session, text: str) -> int:
    """Resolve a revision or time argument to a revision; 0 means the current one.

    Raises:
        Stop: the argument is invalid, or its revision is unknown or compacted.
    """
    try:
        wanted = parsed(text, datetime.now().astimezone())
    except ValueError as error:
        raise Stop(Exit.BAD_ARGS, str(error)) from error
    if isinstance(wanted, Revision):
        return wanted.number
    response = _times(session, moments=[wanted.unix_ms])
    if response is None:
        raise Stop(Exit.BAD_FEATURE, NO_TIMES)
    (found,) = response.moments
    if found.revision >= max(response.compact_revision, 1):
        return found.revision
    when = local_time(wanted.unix_ms)
    oldest = f"revision {response.oldest.revision} of {local_time(response.oldest.unix_ms)}"
    if not response.oldest.revision:
        raise Stop(Exit.ERROR, "no revision times have been recorded yet")
    if found.revision:
        raise Stop(
            Exit.ERROR,
            f"revision {found.revision} was current at {when}, but has been compacted; the "
            f"oldest readable one is {oldest}",
        )
    raise Stop(Exit.ERROR, f"no revision is recorded for {when}; the oldest is {oldest}")


def times_of(session: Session, revisions: Sequence[int]) -> dict[int, int]:
    """Return the Unix time in milliseconds of each revision whose time the server knows."""
    found: dict[int, int] = {}
    for start in range(0, len(revisions), _REVISIONS_PER_REQUEST):
        response = _times(session, revisions=revisions[start : start + _REVISIONS_PER_REQUEST])
        if response is None:
            break
        found |= {one.revision: one.unix_ms for one in response.revisions if one.unix_ms}
    return found


def _times(
    session: Session, *, moments: Sequence[int] = (), revisions: Sequence[int] = ()
) -> "revisions_pb2.TimesResponse | None":
    """Call the Times RPC. Return None if the server does not implement it."""
    from kvstore.client.calls import Call
    from kvstore.wire.pb import revisions_pb2

    call: Call[revisions_pb2.TimesResponse, revisions_pb2.TimesResponse] = Call(
        "/kvstorepb.Revisions/Times",
        revisions_pb2.TimesRequest(moments=moments, revisions=revisions),
        revisions_pb2.TimesResponse,
        lambda reply: reply,
    )
    try:
        return session.exchange(call)
    except Stop as stop:
        if isinstance(stop.__cause__, RpcError) and stop.__cause__.code == Code.UNIMPLEMENTED:
            return None
        raise


def keys_at(
    client: "Client", keys: KeyRange, revision: int, *, keys_only: bool = False
) -> "Iterator[KeyValue]":
    """Yield the keys of a range at a revision, paginating the reads."""
    while True:
        page = client.range(keys, limit=PAGE_KEYS, revision=revision, keys_only=keys_only)
        yield from page.kvs
        if not page.more:
            return
        keys = KeyRange(page.kvs[-1].key + b"\x00", keys.end)


def changes(before: "Iterable[KeyValue]", after: "Iterable[KeyValue]") -> Iterator[Change]:
    """Yield the keys that differ between two lists that are sorted by key."""
    olds, news = iter(before), iter(after)
    old, new = next(olds, None), next(news, None)
    while old is not None or new is not None:
        if new is None or (old is not None and old.key < new.key):
            assert old is not None
            yield Change(old.key, old, None)
            old = next(olds, None)
        elif old is None or new.key < old.key:
            yield Change(new.key, None, new)
            new = next(news, None)
        else:
            if old.mod_revision != new.mod_revision:
                yield Change(new.key, old, new)
            old, new = next(olds, None), next(news, None)


def changes_between(client: "Client", keys: KeyRange, since: int, until: int) -> Iterator[Change]:
    """Yield the keys whose values differ between two revisions, with both values."""
    before = keys_at(client, keys, since, keys_only=True)
    after = keys_at(client, keys, until, keys_only=True)
    for key, old, new in changes(before, after):
        was = client.get(key, revision=since) if old is not None else None
        now = client.get(key, revision=until) if new is not None else None
        if was is None or now is None or was.value != now.value:
            yield Change(key, was, now)
