"""Keeps a store in sync with the API server by listing and then watching a resource."""

import asyncio
import logging
from collections.abc import Callable, Sequence
from http import HTTPStatus

from kvstore.base.entropy import Entropy
from kvstore_kube.informer.api import (
    Api,
    ApiError,
    Unreachable,
    WatchEvent,
    WatchEventType,
    is_expired,
    is_not_found,
)
from kvstore_kube.informer.store import Change, Store, key_of
from kvstore_kube.kube_api.objects import string_at
from kvstore_kube.kube_api.resource import Resource

logger = logging.getLogger(__name__)

_FIRST_DELAY_S = 0.2
_DELAY_MAX_S = 10.0
_UNSERVED_RETRY_S = 300.0


class Backoff:
    """Exponential backoff with jitter."""

    def __init__(self, entropy: Entropy, *, first_s: float, max_s: float) -> None:
        self._entropy = entropy
        self._first_s = first_s
        self._max_s = max_s
        self._failures = 0

    def next_delay_s(self) -> float:
        """Record a failure, and return the delay before the next attempt."""
        delay = min(self._first_s * float(1 << min(self._failures, 30)), self._max_s)
        self._failures += 1
        return delay * (1 + self._entropy.fraction() / 2)

    def reset(self) -> None:
        """Reset the delay after a success."""
        self._failures = 0


class Reflector:
    """Mirrors one resource into a store, and calls `notify` after applying each change."""

    def __init__(  # noqa: PLR0913  # one parameter per dependency
        self,
        api: Api,
        resource: Resource,
        store: Store,
        notify: Callable[[Sequence[Change]], None],
        entropy: Entropy,
        *,
        fields: str = "",
        namespace: str = "",
    ) -> None:
        self._api = api
        self._resource = resource
        self._store = store
        self._notify = notify
        # An `Api` that was written for an earlier release takes no namespace in `watch`.
        self._selection = {"fields": fields} | ({"namespace": namespace} if namespace else {})
        self._backoff = Backoff(entropy, first_s=_FIRST_DELAY_S, max_s=_DELAY_MAX_S)
        self._resource_version = ""
        self.synced = asyncio.Event()
        """Set once the initial list is in the store."""

    async def run(self) -> None:
        """List and watch until cancelled."""
        while True:
            try:
                if not self._resource_version:
                    await self._relist()
                if not await self._follow():
                    await asyncio.sleep(self._backoff.next_delay_s())
            except ApiError as error:
                if is_expired(error):
                    self._resource_version = ""
                await self._wait(error)
            except Unreachable as error:
                await self._wait(error)

    async def _relist(self) -> None:
        """Replace the store's contents with a fresh list, and report the differences as changes."""
        listed = await self._api.list(self._resource, **self._selection)
        changes = self._store.replace(listed.items)
        self._resource_version = listed.resource_version
        self._notify(changes)
        self.synced.set()

    async def _follow(self) -> bool:
        """Apply events until the server closes the watch; return whether there were any."""
        events = self._api.watch(
            self._resource, resource_version=self._resource_version, **self._selection
        )
        has_events = False
        async for event in events:
            self._backoff.reset()
            self._take(event)
            has_events = True
        return has_events

    def _take(self, event: WatchEvent) -> None:
        if event.type is WatchEventType.DELETED:
            change = self._store.remove(key_of(event.object))
        elif event.type is WatchEventType.BOOKMARK:
            change = None
        else:
            change = self._store.put(event.object)
        self._resource_version = string_at(event.object, "metadata", "resourceVersion")
        if change is not None:
            self._notify([change])

    async def _wait(self, error: Exception) -> None:
        delay_s = self._backoff.next_delay_s()
        is_unserved = isinstance(error, ApiError) and error.code == HTTPStatus.NOT_FOUND
        logger.warning(
            "list or watch of %s in %s failed: %s%s",
            self._resource.plural,
            self._resource.api_version,
            error,
            "; is its CRD installed?" if is_unserved and self._resource.is_custom else "",
            extra={"resource": self._resource.plural, "error": str(error), "retry_s": delay_s},
        )
        await asyncio.sleep(delay_s)


class OptionalReflector(Reflector):
    """Mirrors a resource that some releases lack. Until it is served, this is not synced."""

    async def _wait(self, error: Exception) -> None:
        if isinstance(error, ApiError) and is_not_found(error):
            self._resource_version = ""
            await asyncio.sleep(_UNSERVED_RETRY_S)
        else:
            await super()._wait(error)
