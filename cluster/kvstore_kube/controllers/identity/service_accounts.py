"""Maintains the `default` ServiceAccount in every namespace."""

from kvstore_kube.controllers.common.pod_owner import is_namespace_terminating
from kvstore_kube.informer.api import Ignoring, Ref, is_already_exists, ref_to
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import NAMESPACES, SERVICE_ACCOUNTS
from kvstore_kube.informer.store import Change
from kvstore_kube.kube_api.accessors import is_deleting
from kvstore_kube.kube_api.objects import JsonObject, object_at
from kvstore_kube.kube_api.resource import Resource

ACCOUNT = "default"


class PerNamespaceController(Controller):
    """Maintains an object with a fixed name in every namespace that is not terminating."""

    def __init__(self, environment: Environment, resource: Resource, name: str) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._resource = resource
        self._object_name = name
        self._namespaces = environment.informers.store(NAMESPACES)
        self._objects = environment.informers.store(resource)
        self.follow(environment.informers, NAMESPACES)
        environment.informers.subscribe(resource, self._object_changed)

    def _body(self) -> JsonObject:
        """Return the desired fields of the object, apart from its metadata."""
        return {}

    async def reconcile(self, key: str) -> None:
        """Create the object, or restore its desired fields."""
        namespace = self._namespaces.get(key)
        if namespace is None or is_deleting(namespace):
            return
        present = self._objects.get(f"{key}/{self._object_name}")
        wanted = self._body()
        if present is None:
            await self._create(key, wanted)
        elif any(object_at(present, part) != value for part, value in wanted.items()):
            await self._api.update(self._resource, {**present, **wanted})

    async def _create(self, namespace: str, wanted: JsonObject) -> None:
        body = {
            "apiVersion": self._resource.api_version,
            "kind": self._resource.kind,
            "metadata": {"name": self._object_name, "namespace": namespace},
            **wanted,
        }
        with Ignoring(is_already_exists, is_namespace_terminating):
            await self._api.create(self._resource, body)

    def _object_changed(self, change: Change) -> None:
        ref: Ref = ref_to(self._resource, change.object)
        if ref.name == self._object_name:
            self.enqueue(ref.namespace)


class ServiceAccountsController(PerNamespaceController):
    """Maintains the ServiceAccount used by pods that do not specify one."""

    name = "serviceaccount"

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment, SERVICE_ACCOUNTS, ACCOUNT)
