"""The API objects that the store has applied: the ground truth, read without a request."""

from kvstore.simulation import World
from kvstore_kube.apiserver.registry.rules import served_form
from kvstore_kube.apiserver.storage.codec import object_of
from kvstore_kube.informer.store import Change, Store, key_of
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.resource import Resource

ROOT = "/registry/"


def prefix_of(resource: Resource) -> str:
    """Return the prefix of a resource's keys, which a client's `Resource` need not have."""
    built_in = BY_PLURAL.get((resource.group, resource.version, resource.plural))
    return f"{ROOT}{built_in.key_prefix if built_in else f'{resource.group}/{resource.plural}'}/"


class AppliedObjects:
    """The objects of one resource, and all their changes."""

    def __init__(self, world: World, resource: Resource) -> None:
        self.store = Store()
        self.changes: list[Change] = []
        self._world = world
        self._api_version = resource.api_version
        self._built_in = BY_PLURAL.get((resource.group, resource.version, resource.plural))
        self._prefix = prefix_of(resource)
        self._revision = 0

    def refresh(self) -> None:
        """Catch up with the store."""
        for event in self._world.history(self._prefix, after=self._revision):
            kv = event.previous if event.is_delete else event.kv
            assert kv is not None, "a deleted key had a value"
            obj = object_of(kv.value, kv.mod_revision)
            if self._built_in is not None:
                obj = served_form(self._built_in, obj)
            obj["apiVersion"] = self._api_version
            change = self.store.remove(key_of(obj)) if event.is_delete else self.store.put(obj)
            assert change is not None, "a deleted object was stored"
            self.changes.append(change)
        self._revision = self._world.revision
