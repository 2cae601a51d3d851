"""The functions of each release.

standard    operators and conversions
times       durations and timestamps
strings     string functions and regular expressions
formatting  `string.format`
lists       lists and sets
optionals   optional values
network     IP addresses and CIDRs
urls        URLs
quantities  resource quantities
semver      semantic versions
formats     named string formats
authorizer  permission checks
common      what several of them share
"""

from collections.abc import Mapping, Sequence
from functools import cache
from importlib import import_module

from kvstore_kube.kube_api.cel.overloads import Overload

_TABLES = (
    *(
        (module, "OVERLOADS", 0)
        for module in (
            *("standard", "times", "strings", "formatting", "lists", "optionals", "network"),
            *("urls", "quantities", "formats", "authorizer"),
        )
    ),
    ("semver", "OVERLOADS", 33),
    ("lists", "EXTENSIONS", 34),
    ("lists", "INCLUDES", 37),
)
"""Module, table, and the release that introduced it. A server without CEL never imports them."""


@cache
def functions(
    minor: int, extra: tuple[Overload, ...], *, has_patch_types: bool
) -> Mapping[str, Sequence[Overload]]:
    """Return the overloads of Kubernetes 1.`minor` and the `extra` ones, by name."""
    tables = [*_TABLES, ("strings", "JSON_PATCH", 0)] if has_patch_types else _TABLES
    overloads: list[Overload] = []
    for module, table, since in tables:
        if since <= minor:
            overloads += getattr(import_module(f"{__name__}.{module}"), table)
    by_name: dict[str, list[Overload]] = {}
    for overload in (*overloads, *extra):
        by_name.setdefault(overload.name, []).append(overload)
    return by_name
