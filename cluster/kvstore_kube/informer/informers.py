"""One reflector for each resource, shared by all subscribers."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from kvstore.base.entropy import Entropy, SystemEntropy
from kvstore_kube.informer.api import Api
from kvstore_kube.informer.reflector import Reflector
from kvstore_kube.informer.store import Change, Store
from kvstore_kube.kube_api.resource import Resource

Handler = Callable[[Change], None]
"""Called after a change has been applied to the store. It should only enqueue keys."""


class Informers(Protocol):
    """Provides controllers with local caches of resources."""

    def store(self, resource: Resource) -> Store:
        """Return the local cache of `resource`."""
        ...

    def subscribe(self, resource: Resource, handler: Handler) -> None:
        """Call `handler` for every change, and once for each object that exists already."""
        ...


@dataclass(slots=True)
class _Shared:
    resource: Resource
    store: Store = field(default_factory=Store)
    handlers: list[Handler] = field(default_factory=list)

    def notify(self, changes: Sequence[Change]) -> None:
        for change in changes:
            for handler in self.handlers:
                handler(change)


class SharedInformers:
    """Informers backed by an API server. All subscriptions must be made before `run`.

    `fields` maps plural resource names to field selectors: `{"pods": "spec.nodeName=n1"}`.
    `namespace` limits the namespaced resources to it, so that a Role there is enough.
    """

    def __init__(
        self,
        api: Api,
        entropy: Entropy | None = None,
        *,
        fields: dict[str, str] | None = None,
        namespace: str = "",
    ) -> None:
        self._api = api
        self._entropy = entropy or SystemEntropy()
        self._namespace = namespace
        self._fields = fields or {}
        self._shared: dict[tuple[str, str], _Shared] = {}
        self._reflectors: list[Reflector] = []
        self._is_running = asyncio.Event()

    def store(self, resource: Resource) -> Store:
        """Return the local cache of `resource`."""
        return self._of(resource).store

    def subscribe(self, resource: Resource, handler: Handler) -> None:
        """Call `handler` for every change once `run` has started."""
        self._of(resource).handlers.append(handler)

    async def synced(self) -> None:
        """Wait until every store has completed its initial list."""
        await self._is_running.wait()
        for reflector in self._reflectors:
            await reflector.synced.wait()

    async def run(self) -> None:
        """Run all reflectors until cancelled."""
        self._reflectors = [
            Reflector(
                self._api,
                shared.resource,
                shared.store,
                shared.notify,
                self._entropy,
                fields=self._fields.get(shared.resource.plural, ""),
                namespace=self._namespace if shared.resource.is_namespaced else "",
            )
            for shared in self._shared.values()
        ]
        self._is_running.set()
        async with asyncio.TaskGroup() as tasks:
            for reflector in self._reflectors:
                tasks.create_task(reflector.run())

    def _of(self, resource: Resource) -> _Shared:
        key = (resource.group, resource.plural)
        if key not in self._shared:
            assert not self._is_running.is_set(), "subscribed after the start"
            self._shared[key] = _Shared(resource)
        return self._shared[key]
