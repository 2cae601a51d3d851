"""Parses YAML as Kubernetes does: an unquoted date, time or `=` is a string."""

import re
from collections.abc import Iterator
from functools import cache
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import yaml

_TAG = "tag:yaml.org,2002:"


def load_yaml(text: bytes | str, *, has_numbers: bool = True) -> Any:
    """Parse a YAML document. Without `has_numbers`, numbers are strings too.

    Raises:
        yaml.YAMLError, UnicodeDecodeError, RecursionError, ValueError: it is malformed.
    """
    import yaml  # noqa: PLC0415  # slow to import, and most requests are JSON

    return yaml.load(text, _loader(has_numbers=has_numbers))  # noqa: S506  # a CSafeLoader subclass


def read_yaml(text: bytes | str) -> tuple[Any, str]:
    """Parse a YAML document; return its content, and Go's error text for duplicate keys.

    Raises:
        yaml.YAMLError, UnicodeDecodeError, RecursionError, ValueError: it is malformed.
    """
    loader = _loader(has_numbers=True)(text)
    try:
        node = loader.get_single_node()
        value = None if node is None else loader.construct_document(node)
    finally:
        loader.dispose()
    found = [f'  line {line}: key "{key}" already set in map' for line, key in _repeated(node)]
    return value, "\n".join(["yaml: unmarshal errors:", *found]) if found else ""


def _repeated(node: Any) -> Iterator[tuple[int, str]]:
    """Yield (line, key) for each duplicate key, visiting aliased nodes only once."""
    waiting, seen = [node], set()
    while waiting:
        one = waiting.pop()
        if id(one) in seen or not isinstance(getattr(one, "value", None), list):
            continue
        seen.add(id(one))
        if one.id == "sequence":
            waiting += reversed(one.value)
            continue
        keys: set[str] = set()
        for key, value in one.value:
            if key.id == "scalar" and key.value in keys:
                yield value.start_mark.line + 1, key.value
            elif key.id == "scalar" and key.value != "<<":
                keys.add(key.value)
        waiting += reversed([value for _, value in one.value])


@cache
def _loader(*, has_numbers: bool) -> "type[yaml.CSafeLoader]":
    import yaml  # noqa: PLC0415 - see above

    unwanted = {f"{_TAG}timestamp", f"{_TAG}value"}
    if not has_numbers:
        unwanted |= {f"{_TAG}int", f"{_TAG}float"}

    class Loader(yaml.CSafeLoader):
        yaml_implicit_resolvers = {  # noqa: RUF012  the library's way
            first: [
                # YAML 1.1 would parse 12:30 as a base-60 number.
                (tag, re.compile(f"(?!.*:){form.pattern}", form.flags) if _is_number(tag) else form)
                for tag, form in resolvers
                if tag not in unwanted
            ]
            for first, resolvers in yaml.CSafeLoader.yaml_implicit_resolvers.items()
        }

    return Loader


def _is_number(tag: str) -> bool:
    return tag in (f"{_TAG}int", f"{_TAG}float")
