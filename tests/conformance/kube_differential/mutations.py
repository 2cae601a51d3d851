"""Chooses the changes that are tried on the valid objects of a kind."""

import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from random import Random
from typing import Any

from tests.conformance.kube_differential.sites import (
    ABSENT,
    SCALARS,
    Node,
    Schemas,
    Site,
    keys_of,
    known_values,
)
from tests.conformance.kube_differential.steps import Edit, shown

MALFORMED = "Not Valid!"
_STRINGS = (
    *("Abc", "a.b", "a/b", "a_b", "-a", "1", "..", "a%b", "*", " a", "<é>"),
    *("a" * length for length in (16, 53, 63, 64, 129, 253, 254, 1025)),
)
_NAMES = ("a.b", "A", "1a", "a:b", "a/b", "..", *("a" * length for length in (53, 64, 253, 254)))
_INTEGERS = (1, 100, 101, 3601, 65536, 100_001, 2**31 - 1, 2**31)
_WRONG_TYPES = (None, None, None, 1, 1.5, "a", True, [], {})
_BOUNDS = ("minimum", "maximum", "minLength", "maxLength", "minItems", "maxItems")
_REPEATS_MIN = 25
_SITES_PER_REPEAT = 25
_REPEATS_PER_PAIR = 6


@dataclass(frozen=True, slots=True)
class Mutation:
    """A change to one of the valid objects. `is_plausible` if the result is meant to be valid."""

    base: int
    edits: tuple[Edit, ...]
    is_plausible: bool = False

    @property
    def place(self) -> Sequence[str | int]:
        return tuple(self.edits[-1][0])

    def __str__(self) -> str:
        place, *new = self.edits[-1]
        if not new:
            return f"without {shown(place)}"
        text = json.dumps(new[0], ensure_ascii=False)
        return f"{shown(place)} = {text if len(text) < 100 else f'{text[:80]}... ({len(text)})'}"


class Mutator:
    """Tries everything on a field where it occurs first, and a sample where it occurs again."""

    def __init__(self, schemas: Schemas) -> None:
        self._schemas = schemas
        self._seen: set[str] = set()

    def has_seen(self, root: Node) -> bool:
        return root.full_name in self._seen

    def mutations(self, root: Node, bases: Sequence[Any], rng: Random) -> Iterator[Mutation]:
        sites = [
            (index, site)
            for index, base in enumerate(bases)
            for site in self._schemas.sites(root, base)
        ]
        first: dict[str, tuple[int, Site]] = {}
        for index, site in sorted(sites, key=lambda indexed: indexed[1].distance):
            key = str(site.place) if site.place in (("apiVersion",), ("kind",)) else site.node.key
            if key not in self._seen or site.place == ("metadata", "name"):
                first.setdefault(key, (index, site))
        self._seen.update(first, [root.full_name])
        for index, site in first.values():
            yield from self._at(index, site, rng)

        # Prefer what the objects were written for, and the fields next to it.
        weights = [
            (0.2 if "metadata" in site.place else 1) / (1 + site.distance) ** 3 for _, site in sites
        ]
        count = _REPEATS_MIN + len(first) // 4 + len(sites) // _SITES_PER_REPEAT
        repeats = [
            rng.choice(list(self._at(index, site, rng)))
            for index, site in rng.choices(sites, weights, k=count)
        ]
        yield from repeats
        for one in repeats[::_REPEATS_PER_PAIR]:
            other = rng.choice([each for each in repeats if each.base == one.base])
            if _are_independent(one, other):
                yield Mutation(one.base, (*other.edits, *one.edits))

    def _at(self, base: int, site: Site, rng: Random) -> Iterator[Mutation]:
        context = (*site.grafts, *site.displaced)
        valid = self._schemas.sample(site.node)
        if site.value is not ABSENT:
            yield Mutation(base, (*context, (site.place,)), is_plausible=True)
        if site.displaced:
            yield Mutation(base, (*site.grafts, (site.place, valid)))
        tried = [site.value]
        wrong_type = [rng.choice(_WRONG_TYPES)] if rng.random() < 0.15 else []
        for value in (valid, *self._values(site, valid, rng), *wrong_type):
            if not any(type(value) is type(earlier) and value == earlier for earlier in tried):
                tried.append(value)
                yield Mutation(base, (*context, (site.place, value)), is_plausible=value is valid)

    def _values(self, site: Site, valid: Any, rng: Random) -> Sequence[Any]:
        node = site.node
        present = valid if site.value is ABSENT else site.value
        bounds = [node.schema[name] for name in _BOUNDS if name in node.schema]
        around = [bound + step for bound in bounds for step in (-1, 0, 1)]
        match node.type:
            case "array":
                sizes = around or ([rng.choice((9, 33, 65))] if rng.random() < 0.2 else [])
                grown = [_distinct(present[0], size) for size in sizes] if present else []
                return [[], [*present, *present[:1]], [*present, *valid], *grown]
            case "object" if item := self._schemas.item(node):
                keys = (*_some(keys_of(node), rng, 10), MALFORMED, rng.choice(("", *_STRINGS)))
                return [{}, *(present | {key: self._schemas.sample(item)} for key in keys)]
            case "object":
                return [{}, *([present | {"unknown": 1}] if rng.random() < 0.2 else [])]
            case "string":
                others = _NAMES if site.place == ("metadata", "name") else [rng.choice(_STRINGS)]
                sized = ["a" * size for size in around]
                return ["", MALFORMED, *_some(known_values(node), rng, 8), *others, *sized]
            case "integer" | "number":
                return [0, -1, *known_values(node), rng.choice(_INTEGERS), *around]
        return _some(known_values(node), rng, 4 if node.type in SCALARS else 2)


def _some(values: Sequence[Any], rng: Random, count: int) -> Sequence[Any]:
    return rng.sample(values, min(count, len(values)))


def _distinct(item: Any, count: int) -> list[Any]:
    """Return `count` items like this one, with different names if it has one."""
    if isinstance(item, dict) and "name" in item:
        return [item | {"name": f"{item['name']}{index or ''}"} for index in range(count)]
    return [f"{item}{index or ''}" if isinstance(item, str) else item for index in range(count)]


def _are_independent(one: Mutation, other: Mutation) -> bool:
    """Return whether both go to the same subresource, and neither replaces a part of the other."""
    return (one.place[0] == "status") == (other.place[0] == "status") and not any(
        a[0][: len(b[0])] == b[0][: len(a[0])] for a in one.edits for b in other.edits
    )
