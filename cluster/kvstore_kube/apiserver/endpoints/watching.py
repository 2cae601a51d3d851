"""Serves a watch: the initial state if requested, then one event for each change."""

import logging
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import aclosing

from kvstore_kube.apiserver.context import READ_TIMEOUT_S
from kvstore_kube.apiserver.endpoints.event_stream import EventStream, chunk_of
from kvstore_kube.apiserver.endpoints.presenter import Presenter, error_line
from kvstore_kube.apiserver.endpoints.web_sockets import NoTransport
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.reading import RESTORED, at_least, filtered, is_former
from kvstore_kube.apiserver.registry.selecting import Selection
from kvstore_kube.apiserver.registry.versions import needs_webhook, served_changes, served_entries
from kvstore_kube.apiserver.request.options import ListOptions
from kvstore_kube.apiserver.storage.codec import Unreadable
from kvstore_kube.apiserver.storage.entries import Change, Entry, slices
from kvstore_kube.apiserver.storage.store import Compacted, RpcError, WatchBatch
from kvstore_kube.apiserver.storage.watch_cache import NO_FILTER, WatchCache, Watcher
from kvstore_kube.kube_api.errors import ApiError, expired, internal

logger = logging.getLogger(__name__)

BOOKMARK_EVERY_S = 60.0
TIMEOUT_S_MIN = 1800.0
"""The minimum duration of a watch without `timeoutSeconds`.

Each watch lasts up to twice as long, chosen at random, so that they do not all expire together.
"""


class Watch:
    """The state of one watch request."""

    def __init__(
        self,
        call: RegistryCall,
        options: ListOptions,
        selection: Selection,
        presenter: Presenter,
        stream: EventStream | NoTransport,
    ) -> None:
        self._call = call
        self._stream = stream
        self._options = options
        self._selection = selection
        self._wanted = NO_FILTER if needs_webhook(call.resource) else selection.wanted
        self._presenter = presenter
        self._view = presenter.view(selection)
        self._is_first = True
        context = call.context
        namespace = call.namespace if call.resource.is_namespaced else ""
        self._prefix = context.prefix(call.resource, namespace)
        if selection.name is not None and (namespace or not call.resource.is_namespaced):
            self._prefix += selection.name  # the field selector filters out longer names
        timeout_s = options.timeout_s
        if not timeout_s:
            timeout_s = TIMEOUT_S_MIN * (1 + context.entropy.fraction())
        self._deadline = context.clock.monotonic() + timeout_s
        self._initial: Sequence[Entry] = ()
        self._after = 0
        self._history = context.cache.history
        self._is_former = False
        self._watcher: Watcher | None = None

    async def begin(self) -> None:
        """Determine the start revision. Fails before any response is sent.

        Raises:
            ApiError: 410, 504.
        """
        cache, options = self._call.context.cache, self._options
        wants_initial = options.sends_initial_events
        if wants_initial is None:
            wants_initial = not options.revision
        if options.revision is None or (options.revision == 0 and wants_initial is False):
            await cache.catch_up(timeout_s=READ_TIMEOUT_S)
        elif wants_initial:
            await at_least(self._call, options.revision)
        if not wants_initial and options.revision:
            self._is_former = await is_former(self._call, options.revision)
            self._after = options.revision
            self._watcher = cache.watch(self._prefix, after=self._after, wanted=self._wanted)
            return
        # There is no await between this line and the new watcher, so no change is missed.
        self._after = cache.revision
        self._watcher = cache.watch(self._prefix, after=None, wanted=self._wanted)
        if wants_initial:
            self._initial = list(cache.range(self._prefix))

    def end(self) -> None:
        """Remove the watcher from the cache."""
        if self._watcher is not None:
            self._call.context.cache.unwatch(self._watcher)

    async def lines(self) -> AsyncIterator[bytes]:
        """Yield chunks of event lines until the timeout, or until the client falls behind.

        The response has begun, so a failure is reported as a last event.
        """
        try:
            async with aclosing(self._events()) as chunks:
                async for chunk in chunks:
                    yield chunk
        except ApiError as error:
            yield error_line(error.status())
        except Unreadable as error:  # 410, so that the client lists and does not resume here
            yield error_line(expired(str(error)).status())
        except Exception:
            logger.exception("a watch failed", extra={"prefix": self._prefix})
            yield error_line(internal("see the server's log").status())

    async def _events(self) -> AsyncGenerator[bytes]:
        self._check_history()
        initial = await served_entries(self._call, self._initial)
        initial = await filtered(initial, self._selection, 0)
        self._initial = ()
        async for part in slices(initial, self._presenter.cost):
            yield b"".join(map(self._initial_line, part))
        if self._options.sends_initial_events:
            yield self._presenter.bookmark_line(self._after, ends_initial_events=True)
        if self._watcher is None:
            async for chunk in self._past():
                yield chunk
        if self._watcher is not None:
            async for chunk in self._present(self._watcher):
                yield chunk
        self._check_history()

    def _check_history(self) -> None:
        """Make the client list again if what it has is from before a restore."""
        cache = self._call.context.cache
        if self._is_former or cache.is_obsolete or cache.history != self._history:
            raise expired(RESTORED)

    def _initial_line(self, entry: Entry) -> bytes:
        is_first, self._is_first = self._is_first, False
        return self._presenter.event_line("ADDED", entry, is_first=is_first)

    async def _present(self, watcher: Watcher) -> AsyncIterator[bytes]:
        clock, cache = self._call.context.clock, self._call.context.cache
        bookmark_at = clock.monotonic() + BOOKMARK_EVERY_S
        send = None if needs_webhook(self._call.resource) else self._send
        while not watcher.has_ended:
            self._check_history()
            until = min(bookmark_at, self._deadline)
            changes = await watcher.take(max(0.0, until - clock.monotonic()), send)
            # There was no await since `take`, so `changes` is complete up to this revision.
            sent_up_to = max(cache.revision, self._after)
            chunk = await self._lines(changes)
            if chunk:
                yield chunk
            now = clock.monotonic()
            if changes or now < until or watcher.has_ended:
                continue
            if self._options.allows_bookmarks:
                yield self._presenter.bookmark_line(sent_up_to)
            if now >= self._deadline:
                return
            bookmark_at = now + BOOKMARK_EVERY_S

    def _send(self, change: Change) -> bool:
        """Write a change directly to the transport; return False if it has to be queued instead."""
        transport = self._stream.transport()
        if transport is None:
            return False
        if change.entry.revision <= self._after:
            return True
        chunk = change.chunks.get(self._view)
        if chunk is None:
            chunk = chunk_of(self._line(change))
            if self._view:
                change.chunks[self._view] = chunk
        if chunk:
            transport.write(chunk)
        return True

    async def _past(self) -> AsyncIterator[bytes]:
        """Replay changes from the store's history until the cache's window covers the rest."""
        context, start = self._call.context, self._after
        try:
            async with context.store.watch(
                self._prefix, start_revision=start + 1, previous=True
            ) as watch:
                watch.request_progress()  # if there were no changes, no other batch would come
                async for batch in watch.batches():
                    chunk = await self._lines(_changes(batch, context.cache))
                    self._after = max(self._after, batch.revision)
                    if chunk:
                        yield chunk
                    self._watcher = context.cache.watch(
                        self._prefix, after=self._after, wanted=self._wanted
                    )
                    if self._watcher is not None:
                        return
        except Compacted as gone:
            compacted = getattr(gone, "compact_revision", 0)
            message = f"too old resource version: {start} ({compacted})"
            yield error_line(expired(message).status())
        except RpcError:
            return  # the client resumes from its last resourceVersion

    async def _lines(self, changes: Sequence[Change]) -> bytes:
        shown = await served_changes(self._call, changes)
        return b"".join(line for change in shown if (line := self._line(change)))

    def _line(self, change: Change) -> bytes:
        if change.revision <= self._after:
            return b""
        event, entry = self._event(change)
        if not event:
            return b""
        line = self._presenter.change_line(event, change, entry, is_first=self._is_first)
        self._is_first = False
        return line

    def _event(self, change: Change) -> tuple[str, Entry]:
        """Return the event type and object for this watcher; the type is empty if there is none.

        An object is ADDED when it starts to match the selectors, and DELETED when it stops.
        """
        entry, previous = change.entry, change.previous
        selects = self._selection.selects
        if change.is_delete:
            return ("DELETED" if selects(entry) else "", entry)
        was_selected = previous is not None and selects(previous)
        if selects(entry):
            return ("MODIFIED" if was_selected else "ADDED", entry)
        if not was_selected:
            return "", entry
        assert previous is not None
        return "DELETED", previous.at(entry.revision)


def _changes(batch: WatchBatch, cache: WatchCache) -> list[Change]:
    """Return the changes in a batch of the store's history.

    Raises:
        ApiError: 410, a previous value is lost. That is so at the revision of a compaction.
    """
    changes = []
    for event in batch.events:
        key, revision = event.kv.key.decode(), event.kv.mod_revision
        before = event.previous
        if before is None and (event.is_delete or event.kv.version > 1):
            raise expired(f"too old resource version: {revision - 1} ({revision})")
        previous = None if before is None else cache.entry(key, before.value, before.mod_revision)
        if not event.is_delete:
            entry = cache.entry(key, event.kv.value, revision)
            changes.append(Change(entry, previous, is_delete=False))
        elif previous is not None:
            changes.append(Change(previous.at(revision), previous, is_delete=True))
    return changes
