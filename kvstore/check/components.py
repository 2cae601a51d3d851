"""Groups items that share names into connected components (union-find)."""

from collections.abc import Callable, Iterable, Sequence
from typing import TypeVar

Item = TypeVar("Item")


def components(
    items: Sequence[Item], names_of: Callable[[Item], Iterable[str]]
) -> list[tuple[str, list[Item]]]:
    """Group items that share a name, directly or transitively.

    Each group is returned with its first name. Groups and their items keep their order.
    """
    parent: dict[str, str] = {}

    def root(name: str) -> str:
        parent.setdefault(name, name)
        while parent[name] != name:
            parent[name] = parent[parent[name]]
            name = parent[name]
        return name

    firsts = []
    for item in items:
        names = list(names_of(item)) or [""]
        firsts.append(names[0])
        for name in names:
            parent[root(name)] = root(names[0])
    groups: dict[str, tuple[str, list[Item]]] = {}
    for item, first in zip(items, firsts, strict=True):
        groups.setdefault(root(first), (first, []))[1].append(item)
    return list(groups.values())
