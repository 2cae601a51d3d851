"""Parses YAML as Kubernetes does: an unquoted date, time or `=` is a string."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import yaml

_TAG = "tag:yaml.org,2002:"
VALUES_MAX = 200_000
"""The maximum number of values in a document, after its aliases are expanded."""
_CHARS_MAX = 6 * 1024 * 1024
"""The same for the total length of its scalars: twice the largest request."""


def load_yaml(text: bytes | str, *, has_numbers: bool = True) -> Any:
    """Parse a YAML document. Without `has_numbers`, numbers are strings too.

    Raises:
        yaml.YAMLError, UnicodeDecodeError, RecursionError, ValueError: it is malformed.
    """
    import yaml  # noqa: PLC0415  # slow to import, and most requests are JSON

    return yaml.load(text, _loader(has_numbers=has_numbers))  # noqa: S506  # a CSafeLoader subclass


def load_first_yaml(text: bytes | str) -> Any:
    """Like `load_yaml`, but ignore any further documents, as Go does."""
    import yaml  # noqa: PLC0415  # as above

    return next(yaml.load_all(text, _loader(has_numbers=True)), None)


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
    repeats = [f'  line {line}: key "{key}" already set in map' for line, key in _repeated(node)]
    return value, "\n".join(["yaml: unmarshal errors:", *repeats]) if repeats else ""


@dataclass(slots=True)
class _Open:
    """A collection that is being parsed, and the totals before it."""

    anchor: str | None
    is_mapping: bool
    values: int
    chars: int
    children: int = 0


def check_size(text: bytes | str, *, depth_max: int) -> None:
    """Measure a document as it is parsed, in constant memory per anchor and level.

    Raises:
        yaml.YAMLError, UnicodeDecodeError: it is malformed.
        ValueError: it is too large or too deep; the rest of it is not read.
    """
    import yaml  # noqa: PLC0415 - see above

    stack = [_Open(None, is_mapping=False, values=0, chars=0)]
    anchors: dict[str | None, tuple[int, int]] = {}
    values = chars = 0
    has_aliases = False
    for event in yaml.parse(text, yaml.CSafeLoader):
        if isinstance(event, yaml.CollectionEndEvent):
            done = stack.pop()
            anchors[done.anchor] = values - done.values, chars - done.chars
        if not isinstance(event, yaml.NodeEvent):
            continue
        parent = stack[-1]
        parent.children += 1
        if isinstance(event, yaml.ScalarEvent):
            anchors[event.anchor] = 1, len(event.value)
            values += not (parent.is_mapping and parent.children % 2)  # a key is not a value
            chars += len(event.value)
        elif isinstance(event, yaml.AliasEvent):
            more_values, more_chars = anchors.get(event.anchor, (0, 0))
            values, chars, has_aliases = values + more_values, chars + more_chars, True
        else:
            stack.append(
                _Open(event.anchor, isinstance(event, yaml.MappingStartEvent), values, chars)
            )
            anchors[event.anchor] = VALUES_MAX, 0  # an alias inside of it would expand forever
            values += 1
        if len(stack) > depth_max + 1:
            raise ValueError(f"yaml: exceeded max depth of {depth_max}")
        if values > VALUES_MAX or chars > _CHARS_MAX:
            what = "excessive aliasing" if has_aliases else f"more than {VALUES_MAX} values"
            raise ValueError(f"yaml: document contains {what}")


def _repeated(node: Any) -> Iterator[tuple[int, str]]:
    """Yield (line, key) for each duplicate key, visiting aliased nodes only once."""
    waiting, seen = [node], set()
    while waiting:
        current = waiting.pop()
        if id(current) in seen or not isinstance(getattr(current, "value", None), list):
            continue
        seen.add(id(current))
        if current.id == "sequence":
            waiting += reversed(current.value)
            continue
        keys: set[str] = set()
        for key, value in current.value:
            if key.id == "scalar" and key.value in keys:
                yield value.start_mark.line + 1, key.value
            elif key.id == "scalar" and key.value != "<<":
                keys.add(key.value)
        waiting += reversed([value for _, value in current.value])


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
