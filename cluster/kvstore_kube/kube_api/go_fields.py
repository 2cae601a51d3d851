"""Properties of Kubernetes' Go struct fields that OpenAPI lacks, loaded from `data`."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import cache

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.objects import JsonObject

_FLAGS = "*!~"


@dataclass(frozen=True, slots=True)
class GoField:
    """How a Go struct field is serialized to JSON and protobuf.

    `numbers` is its protobuf path: its field number, preceded by one for each embedding struct.
    """

    name: str
    numbers: tuple[int, ...]
    is_pointer: bool
    is_always_printed: bool
    omits_zero: bool = False
    """Whether JSON omits even a zero struct or time, which `omitempty` does not."""


@cache
def go_fields(definition: str, minor: int) -> Mapping[str, GoField]:
    """Return a type's fields by JSON name, including those of embedded structs.

    An unlisted type has no known fields, and is serialized as the client sent it.
    """
    fields: dict[str, GoField] = {}
    package = definition.rpartition(".")[0]
    number = 0
    for word in release.table("go_fields", minor).get(definition, "").split():
        name, _, digits = word.rstrip(_FLAGS).partition(":")
        number = int(digits) if digits else number + 1
        if name.startswith("^"):
            embedded = go_fields(name[1:] if "." in name else f"{package}.{name[1:]}", minor)
            fields |= {
                inner.name: replace(inner, numbers=(number, *inner.numbers))
                for inner in embedded.values()
            }
        else:
            fields[name] = GoField(name, (number,), "*" in word, "!" in word, "~" in word)
    return fields


def zero_metadata() -> JsonObject:
    """Return an empty ObjectMeta as Go prints it in the current release."""
    return {} if release.since(34) else {"creationTimestamp": None}


def enum_values(definition: str, field: str) -> list[str]:
    """Return the values that an enum field allows in the current release; none for other fields."""
    texts = release.table("enums", release.current().minor).get(f"{definition}.{field}")
    return [] if texts is None else texts.split("|")
