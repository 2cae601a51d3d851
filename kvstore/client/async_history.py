"""The history of keys for the asyncio client."""

from collections.abc import AsyncGenerator, AsyncIterator, Iterable
from contextlib import aclosing
from datetime import datetime
from operator import attrgetter
from typing import Final, TypeVar

from google.protobuf.message import Message

from kvstore.base.errors import Code, Compacted, RequestRefused
from kvstore.client import past
from kvstore.client.async_keyspace import AsyncKeyspace
from kvstore.client.calls import Call
from kvstore.client.errors import AuthorsNotRecorded, ClusterReplaced, TimesNotRecorded
from kvstore.client.keys import Keys
from kvstore.client.past import Author, Change
from kvstore.client.values import Event, KeyValue

Reply = TypeVar("Reply", bound=Message)
Result = TypeVar("Result")

_PROGRESS_INTERVAL_S: Final = 0.1
"""How often to ask a silent watch for its position. etcd ignores that while it catches up."""


async def history(
    client: AsyncKeyspace, keys: Keys, since: int, until: int
) -> AsyncGenerator[Event, None]:
    """Implement `AsyncAdmin.history`."""
    until = await _pinned(client, keys, since, until)
    may_skip_compacted = not since
    try:
        async with aclosing(_events(client, keys, since or 1, until)) as events:
            async for event in events:
                may_skip_compacted = False
                yield event
    except Compacted as compacted:
        oldest = compacted.compact_revision
        if not may_skip_compacted or oldest > until or isinstance(compacted, ClusterReplaced):
            raise
    else:
        return
    remaining = client.scan(keys, revision=oldest)
    puts = [Event(is_delete=False, kv=kv, previous=None) async for kv in remaining]
    puts.sort(key=attrgetter("kv.mod_revision", "kv.key"), reverse=True)
    while puts:
        yield puts.pop()
    async with aclosing(_events(client, keys, oldest + 1, until)) as events:
        async for event in events:
            yield event


async def _events(
    client: AsyncKeyspace, keys: Keys, since: int, until: int
) -> AsyncGenerator[Event, None]:
    """Yield the events from `since` to `until`, which must have been reached."""
    if since > until:
        return
    async with client.watch(keys, start_revision=since) as watch:
        watch.request_progress()
        reached, silent_s = 0, 0.0
        while reached < until:
            batch = await watch.next_batch(_PROGRESS_INTERVAL_S)
            if batch is not None:
                reached, silent_s = batch.revision, 0.0
                for event in batch.events:
                    if event.kv.mod_revision <= until:
                        yield event
                continue
            silent_s += _PROGRESS_INTERVAL_S
            if silent_s >= client.timeout_s:
                # A watch waits out any outage, but a read raises an error.
                await client.range(keys, count_only=True)
                silent_s = 0.0
            watch.request_progress()


async def diff(
    client: AsyncKeyspace, keys: Keys, since: int, until: int
) -> AsyncGenerator[Change, None]:
    """Implement `AsyncAdmin.diff`."""
    until = await _pinned(client, keys, since, until)
    if not since:
        async for kv in client.scan(keys, revision=until):
            yield Change(kv.key, None, kv)
        return
    # Usually few keys differ, so only their values are read.
    olds, news = (client.scan(keys, revision=at, keys_only=True) for at in (since, until))
    async for key, old, new in _paired(aiter(olds), aiter(news)):
        if old is not None and new is not None and old.mod_revision == new.mod_revision:
            continue
        before = None if old is None else await client.get(key, revision=since)
        after = None if new is None else await client.get(key, revision=until)
        if before is None or after is None or before.value != after.value:
            yield Change(key, before, after)


async def _paired(
    olds: AsyncIterator[KeyValue], news: AsyncIterator[KeyValue]
) -> AsyncIterator[tuple[bytes, KeyValue | None, KeyValue | None]]:
    """Merge two sequences that are sorted by key, and yield each key with its entry in both."""
    old, new = await anext(olds, None), await anext(news, None)
    while heads := [kv.key for kv in (old, new) if kv is not None]:
        key = min(heads)
        is_old, is_new = old is not None and old.key == key, new is not None and new.key == key
        yield key, old if is_old else None, new if is_new else None
        if is_old:
            old = await anext(olds, None)
        if is_new:
            new = await anext(news, None)


async def _pinned(client: AsyncKeyspace, keys: Keys, since: int, until: int) -> int:
    """Return `until`, or the current revision for 0. Fails unless `keys` can be read there."""
    if since < 0 or until < 0:
        raise ValueError(f"a revision cannot be negative: {since=}, {until=}")
    result = await client.range(keys, count_only=True, revision=until)
    return until or result.header.revision


async def revision_at(client: AsyncKeyspace, time: datetime) -> int:
    """Implement `AsyncAdmin.revision_at`."""
    return await _look_up(client, past.revision_at(time))


async def revision_times(client: AsyncKeyspace, revisions: Iterable[int]) -> dict[int, datetime]:
    """Implement `AsyncAdmin.revision_times`."""
    wanted = list(dict.fromkeys(revisions))
    times: dict[int, datetime] = {}
    for start in range(0, len(wanted), past.LOOKUPS_MAX):
        call = past.revision_times(wanted[start : start + past.LOOKUPS_MAX])
        times |= await _look_up(client, call)
    return times


async def revision_authors(client: AsyncKeyspace, changes: Iterable[KeyValue]) -> dict[int, Author]:
    """Implement `AsyncAdmin.revision_authors`."""
    authors: dict[int, Author] = {}
    for call in past.revision_authors(changes, client.key_prefix):
        authors |= await _look_up(client, call, AuthorsNotRecorded)
    return authors


async def _look_up(
    client: AsyncKeyspace,
    call: Call[Reply, Result],
    unimplemented: type[RequestRefused] = TimesNotRecorded,
) -> Result:
    try:
        return call.decode(await client.exchange(call))
    except RequestRefused as refusal:
        if refusal.code is Code.UNIMPLEMENTED:
            raise unimplemented from refusal
        raise
