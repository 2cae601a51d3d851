"""Groups items that share names into connected components (union-find)."""

from collections.abc import Callable, Iterable, Sequence
from typing import TypeVar

Item = TypeVar("Item")


def components(
    things: Sequence[Item], names_of: Callable[[Item], Iterable[str]]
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
    for thing in things:
        names = list(names_of(thing)) or [""]
        firsts.append(names[0])
        for name in names:
            parent[root(name)] = root(names[0])
    groups: dict[str, tuple[str, list[Item]]] = {}
    for thing, first in zip(things, firsts, strict=True):
        groups.setdefault(root(first), (first, []))[1].append(thing)
    return list(groups.values())
