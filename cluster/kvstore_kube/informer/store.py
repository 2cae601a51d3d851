"""A local cache of one resource's objects, with indexes. Pure: the reflector fills it."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from kvstore_kube.kube_api.accessors import name_of, namespace_of
from kvstore_kube.kube_api.objects import JsonObject

IndexFunction = Callable[[JsonObject], Iterable[str]]
"""Returns the index values of an object."""


def key_of(value: JsonObject) -> str:
    """Return `namespace/name`, or just the name if there is no namespace."""
    namespace = namespace_of(value)
    name = name_of(value)
    return f"{namespace}/{name}" if namespace else name


def split_key(key: str) -> tuple[str, str]:
    """Return namespace and name of a key."""
    namespace, _, name = key.rpartition("/")
    return namespace, name


@dataclass(frozen=True, slots=True)
class Change:
    """A change of an object: `old` is None if it is new, `new` is None if it is gone."""

    old: JsonObject | None
    new: JsonObject | None

    @property
    def object(self) -> JsonObject:
        """The last known state of the object."""
        latest = self.new if self.new is not None else self.old
        assert latest is not None, "a change has an old or a new object"
        return latest


class Store:
    """Objects by key. Every index is kept consistent with its function on each write."""

    def __init__(self) -> None:
        self._objects: dict[str, JsonObject] = {}
        self._functions: dict[str, IndexFunction] = {}
        self._indexes: dict[str, dict[str, set[str]]] = {}

    def __len__(self) -> int:
        return len(self._objects)

    def get(self, key: str) -> JsonObject | None:
        """Return an object, which the caller must not modify."""
        return self._objects.get(key)

    def all(self) -> list[JsonObject]:
        """Return every object, in the order of keys."""
        return [self._objects[key] for key in sorted(self._objects)]

    def in_namespace(self, namespace: str) -> list[JsonObject]:
        """Return the objects of one namespace, sorted by name, using an index."""
        self.add_index("namespace", lambda value: [namespace_of(value)])
        return self.by_index("namespace", namespace)

    def add_index(self, name: str, function: IndexFunction) -> None:
        """Add an index, unless there is one of that name."""
        if name in self._functions:
            return
        self._functions[name] = function
        index = self._indexes[name] = {}
        for key, value in self._objects.items():
            for entry in function(value):
                index.setdefault(entry, set()).add(key)

    def by_index(self, name: str, value: str) -> list[JsonObject]:
        """Return the objects that an index has under `value`, in the order of keys."""
        return [self._objects[key] for key in sorted(self._indexes[name].get(value, ()))]

    def put(self, value: JsonObject) -> Change:
        """Add or replace an object."""
        key = key_of(value)
        old = self._objects.get(key)
        if old is not None:
            self._unindex(key, old)
        self._objects[key] = value
        for name, function in self._functions.items():
            for entry in function(value):
                self._indexes[name].setdefault(entry, set()).add(key)
        return Change(old, value)

    def remove(self, key: str) -> Change | None:
        """Remove an object; return None if it was not in the store."""
        old = self._objects.pop(key, None)
        if old is None:
            return None
        self._unindex(key, old)
        return Change(old, None)

    def replace(self, values: Iterable[JsonObject]) -> list[Change]:
        """Replace the contents with `values`, and return the resulting changes."""
        wanted: Mapping[str, JsonObject] = {key_of(value): value for value in values}
        missing = sorted(self._objects.keys() - wanted.keys())
        gone = [change for key in missing if (change := self.remove(key))]
        changes = [self.put(value) for value in wanted.values()]
        # Not by resourceVersion, which a restored cluster may use again.
        return gone + [change for change in changes if change.old != change.new]

    def _unindex(self, key: str, value: JsonObject) -> None:
        for name, function in self._functions.items():
            index = self._indexes[name]
            for entry in function(value):
                keys = index[entry]
                keys.discard(key)
                if not keys:
                    del index[entry]
