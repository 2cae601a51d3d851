"""Properties of Kubernetes' Go struct fields that OpenAPI lacks, loaded from `data`."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path

_DATA = Path(__file__).parent / "data"


@dataclass(frozen=True, slots=True)
class GoField:
    """How a Go struct field is serialized to JSON and protobuf.

    `numbers` is its protobuf path: its field number, preceded by one for each embedding struct.
    """

    name: str
    numbers: tuple[int, ...]
    is_pointer: bool
    is_always_printed: bool


@cache
def go_fields(definition: str) -> Mapping[str, GoField]:
    """Return a type's fields by JSON name, including those of embedded structs.

    An unlisted type has no known fields, and is serialized as the client sent it.
    """
    fields: dict[str, GoField] = {}
    package = definition.rpartition(".")[0]
    number = 0
    for word in _lines().get(definition, ()):
        name, _, flags = word.partition(":")
        digits = flags.rstrip("*!")
        number = int(digits) if digits else number + 1
        flags = word.removeprefix(name.rstrip("*!"))
        if name.startswith("^"):
            embedded = go_fields(f"{package}.{name[1:]}").values()
            fields |= {
                one.name: GoField(
                    one.name, (number, *one.numbers), one.is_pointer, one.is_always_printed
                )
                for one in embedded
            }
        else:
            bare = name.rstrip("*!")
            fields[bare] = GoField(bare, (number,), "*" in flags, "!" in flags)
    return fields


@cache
def _lines() -> Mapping[str, tuple[str, ...]]:
    return {name: tuple(words.split()) for name, words in _read("go_fields.txt")}


@cache
def enums() -> Mapping[str, list[str]]:
    """Return the allowed values of enum fields, keyed by `definition.field`."""
    return {name: texts.split("|") for name, texts in _read("enums.txt")}


def _read(name: str) -> Iterator[tuple[str, str]]:
    for line in (_DATA / name).read_text().splitlines():
        head, colon, rest = line.partition(": ")
        if colon and not line.startswith("#"):
            yield head, rest
