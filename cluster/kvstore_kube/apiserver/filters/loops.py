"""Finds objects that are rewritten in a loop. Pure.

A reconciler that converges changes different fields from write to write, and stops. One that loops
changes the same fields again and again, or none. So writes are counted by object, client and the
fields that they changed. Time plays no part, so a slow machine gives the same result.
"""

from collections import Counter
from collections.abc import Iterator
from itertools import islice
from typing import Any, NamedTuple

import msgspec

from kvstore_kube.apiserver.filters.facts import BUILT_IN_USER, Client, shown
from kvstore_kube.kube_api.objects import JsonObject, string_at

OBJECTS_MAX = 10_000
OBJECTS_BYTES_MAX = 32 << 20
"""The limit on the last states of objects, which the next write is compared with."""
COUNTS_MAX = 10_000
FIELDS_MAX = 8
CREATED = "(created again)"
_DEPTH_MAX = 8
_BOOKKEEPING = frozenset(
    f"metadata.{name}" for name in ("resourceVersion", "generation", "managedFields")
)


class Target(NamedTuple):
    """An object."""

    resource: str
    namespace: str
    name: str


class Loops:
    """The repeated changes of the objects that were written last."""

    def __init__(self) -> None:
        self._last: dict[Target, bytes] = {}
        """From the least recently written."""
        self._last_bytes = 0
        self._counts: Counter[tuple[Target, Client, tuple[str, ...]]] = Counter()
        self.is_truncated = False

    def written(self, target: Target, client: Client, new: JsonObject, *, is_create: bool) -> None:
        """Record a write, with the object that resulted."""
        known = self._last.pop(target, None)
        self._last_bytes -= len(known or b"")
        if known is not None:
            old = msgspec.json.decode(known)
            if _revision(new) < _revision(old):
                new = old  # concurrent writes were answered out of order
            elif is_create:
                self.count(target, client, (CREATED,))
            else:
                fields = islice(_changed(old, new, "", _DEPTH_MAX), FIELDS_MAX)
                self.count(target, client, tuple(map(shown, fields)))
        self._last[target] = msgspec.json.encode(new)
        self._last_bytes += len(self._last[target])
        while len(self._last) > OBJECTS_MAX or self._last_bytes > OBJECTS_BYTES_MAX:
            self._last_bytes -= len(self._last.pop(next(iter(self._last))))
            self.is_truncated = True

    def count(self, target: Target, client: Client, fields: tuple[str, ...]) -> None:
        """Record a write that changed these fields."""
        self._counts[target, client, fields] += 1
        if len(self._counts) > COUNTS_MAX:
            self._counts = Counter(dict(self._counts.most_common(COUNTS_MAX // 2)))
            self.is_truncated = True

    def found(self, repeats_min: int) -> list[JsonObject]:
        """Return the objects to which a client has made the same change that often."""
        writers: dict[Target, list[JsonObject]] = {}
        for (target, client, fields), count in self._counts.most_common():
            if count >= repeats_min:
                writer = client._asdict() | {"fields": list(fields), "count": count}
                writers.setdefault(target, []).append(writer)
        return [
            target._asdict() | {"writers": found}
            for target, found in writers.items()
            if any(writer["user"] != BUILT_IN_USER for writer in found)  # or a rollout would count
        ]


def _revision(obj: JsonObject) -> int:
    version = string_at(obj, "metadata", "resourceVersion")
    return int(version) if version.isdecimal() else 0


def _changed(old: Any, new: Any, path: str, depth: int) -> Iterator[str]:
    """Yield the paths at which two values differ."""
    if old == new or path in _BOOKKEEPING:
        return
    before, after = _members(old, path), _members(new, path)
    if not depth or (before is None and old is not None) or (after is None and new is not None):
        yield path
        return
    before, after = before or {}, after or {}
    if before == after:  # another order, or an empty value in place of none
        yield path
    for member in sorted({*before, *after}):
        yield from _changed(before.get(member), after.get(member), member, depth - 1)


def _members(value: Any, path: str) -> dict[str, Any] | None:
    """Return the members of an object, or of a list of named items such as conditions, by path."""
    if isinstance(value, dict):
        return {f"{path}.{key}" if path else key: field for key, field in value.items()}
    if isinstance(value, list):
        names = [string_at(item, "name") or string_at(item, "type") for item in value]
        if all(names) and len(set(names)) == len(names):
            return {f"{path}[{name}]": item for name, item in zip(names, value, strict=True)}
    return None
