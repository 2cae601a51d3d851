"""The ResourceQuota controller: recalculates usage. Admission charges new objects itself."""

import asyncio
from collections.abc import Iterator, Sequence

from kvstore_kube.informer.api import Api
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.discovery import Discover, IncompleteDiscovery
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.reflector import Reflector
from kvstore_kube.informer.resources import (
    CONFIG_MAPS,
    PERSISTENT_VOLUME_CLAIMS,
    PODS,
    REPLICATION_CONTROLLERS,
    RESOURCE_QUOTAS,
    SECRETS,
    SERVICES,
)
from kvstore_kube.informer.store import Change, Store, key_of
from kvstore_kube.kube_api.accessors import is_deleting, namespace_of, uid_of
from kvstore_kube.kube_api.admission import quotas
from kvstore_kube.kube_api.objects import JsonObject, object_at
from kvstore_kube.kube_api.pod_resources import is_finished
from kvstore_kube.kube_api.resource import Resource

_FOLLOWED = (
    PODS,
    SERVICES,
    PERSISTENT_VOLUME_CLAIMS,
    CONFIG_MAPS,
    SECRETS,
    REPLICATION_CONTROLLERS,
    RESOURCE_QUOTAS,
)
_RESYNC_S = 300.0
"""The resync period of quotas that count other resources, whose APIs may come and go."""
QUIET_S = 5.0
"""How long a quota's usage must stay unchanged before it is checked against the objects."""
_WHEN_QUIET = " when quiet"
Counted = list[tuple[Resource, JsonObject]]


class ResourceQuotaController(Controller):
    """Keeps `status.used` of every quota up to date when objects are deleted."""

    name = "resourcequota"

    def __init__(self, environment: Environment, discover: Discover) -> None:
        super().__init__(environment.clock)
        self._api: Api = environment.api
        self._entropy = environment.entropy
        self._tasks: asyncio.TaskGroup | None = None
        self._watched: set[tuple[str, str]] = set()
        """Additional resources that are watched because of an object count quota."""
        self._discover = discover
        self._stores = {
            resource.plural: environment.informers.store(resource) for resource in _FOLLOWED
        }
        self._quotas = self._stores[RESOURCE_QUOTAS.plural]
        self._quiet_at: dict[str, float] = {}
        environment.informers.subscribe(RESOURCE_QUOTAS, self._quota_changed)
        for resource in _FOLLOWED:
            environment.informers.subscribe(resource, self._changed)

    async def run(self) -> None:
        """Run the workers and the additional watches until canceled."""
        async with asyncio.TaskGroup() as self._tasks:
            self._tasks.create_task(super().run())

    async def reconcile(self, key: str) -> None:
        """Recount the objects that one quota limits."""
        if key.endswith(_WHEN_QUIET):
            self._enqueue_if_quiet(key.removesuffix(_WHEN_QUIET))
            return
        quota = self._quotas.get(key)
        if quota is None or is_deleting(quota):
            return
        namespace = namespace_of(quota)
        others = await self._others(quota, namespace)
        used = quotas.total(quota, [*self._followed(namespace), *others])
        wanted = quotas.with_usage(quota, used, {})
        if object_at(wanted, "status") != object_at(quota, "status"):
            await self._api.update(RESOURCE_QUOTAS, wanted, subresource="status")
        if self._names_of_others(quota):
            self.enqueue_after(key, _RESYNC_S)

    def _quota_changed(self, change: Change) -> None:
        """Recount at once, unless only the usage has changed.

        Admission charges an object before it is stored, so an immediate recount would undo the
        charge and let one object too many in. A later one releases the charges of failed writes.
        """
        key = key_of(change.object)
        if _terms(change.old) != _terms(change.new):
            self.enqueue(key)
        self._quiet_at[key] = self.clock.monotonic() + QUIET_S
        self.enqueue_after(key + _WHEN_QUIET, QUIET_S)

    def _enqueue_if_quiet(self, key: str) -> None:
        left_s = self._quiet_at.get(key, 0.0) - self.clock.monotonic()
        if left_s > 0:
            self.enqueue_after(key + _WHEN_QUIET, left_s)
        else:
            self._quiet_at.pop(key, None)
            self.enqueue(key)

    def _followed(self, namespace: str) -> Iterator[tuple[Resource, JsonObject]]:
        for resource in _FOLLOWED:
            for obj in self._stores[resource.plural].in_namespace(namespace):
                yield resource, obj

    def _names_of_others(self, quota: JsonObject) -> set[str]:
        """Return the counted resources that have no shared informer, such as `deployments.apps`."""
        hard = quotas.hard_of(quota)
        counted = {name.removeprefix("count/") for name in hard if name.startswith("count/")}
        return counted - set(self._stores)

    async def _others(self, quota: JsonObject, namespace: str) -> Counted:
        names = self._names_of_others(quota)
        if not names:
            return []
        try:
            resources = await self._discover()
        except IncompleteDiscovery as error:
            resources = error.found
        counted: Counted = []
        for resource in resources:
            name = f"{resource.plural}.{resource.group}" if resource.group else resource.plural
            if name in names and resource.is_namespaced:
                self._watch(resource)
                listed = await self._api.list(resource, namespace=namespace)
                counted += [(resource, obj) for obj in listed.items]
        return counted

    def _watch(self, resource: Resource) -> None:
        """Start watching a resource for deletions."""
        key = (resource.group, resource.plural)
        if self._tasks is None or key in self._watched:
            return

        def notify(changes: Sequence[Change]) -> None:
            for change in changes:
                self._changed(change)

        self._watched.add(key)
        reflector = Reflector(self._api, resource, Store(), notify, self._entropy)
        self._tasks.create_task(reflector.run())

    def _changed(self, change: Change) -> None:
        """Enqueue the namespace's quotas if an object was deleted, finished or changed its spec."""
        old, new = change.old, change.new
        is_freed = new is None or (is_finished(new) and not is_finished(old or {}))
        if not is_freed and old is not None:
            is_freed = object_at(old, "spec") != object_at(new or {}, "spec")
        if is_freed:
            namespace = namespace_of(change.object)
            for quota in self._quotas.in_namespace(namespace):
                self.enqueue(key_of(quota))


def _terms(quota: JsonObject | None) -> tuple[object, ...]:
    """Return what identifies a quota and its limits. A charge changes none of it."""
    uid = uid_of(quota or {})
    return quota is None, uid, object_at(quota, "spec"), object_at(quota, "status", "hard")
