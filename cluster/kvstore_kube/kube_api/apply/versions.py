"""An object in the API versions that its managers wrote in: each owns paths of its own version."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from kvstore_kube.kube_api.apply.managers import Managers, Owned
from kvstore_kube.kube_api.apply.paths import Path
from kvstore_kube.kube_api.apply.shapes import Shape, StructureError, check, shape_of
from kvstore_kube.kube_api.apply.structure import field_set, removed, with_named_parents
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.schema import Schema

Convert = Callable[[JsonObject, str], tuple[JsonObject, Schema] | None]
"""Takes an object and another apiVersion, and returns the object in it with its schema.

It returns None for a version that is gone, whose managers are then forgotten, and raises
StructureError if the conversion fails.
"""
_NAME: Path = ("f:metadata", "f:name")


@dataclass(frozen=True, slots=True)
class Typed:
    """An object in one version."""

    value: JsonObject
    shape: Shape
    api_version: str
    convert: Convert | None
    """None if all versions have the same fields."""

    def to(self, api_version: str) -> "Typed | None":
        """Return the object in a version, or None if that is gone.

        Raises:
            StructureError: the object does not fit the version's schema.
        """
        if api_version == self.api_version or self.convert is None:
            return self
        converted = self.convert(self.value, api_version)
        if converted is None:
            return None
        shape = shape_of(converted[1])
        check(converted[0], shape)
        return Typed(converted[0], shape, api_version, self.convert)

    def existing(self, api_version: str, failure: str) -> "Typed":
        """Like `to` for a version that is known to exist; `failure` begins the error's message."""
        try:
            converted = self.to(api_version)
        except StructureError as error:
            raise StructureError(f"{failure}: {error}") from None
        assert converted is not None, "the managers of versions that are gone were dropped"
        return converted

    def holding(self, value: JsonObject) -> "Typed":
        """Return another object in the same version."""
        return Typed(value, self.shape, self.api_version, self.convert)

    def without(self, gone: set[Path]) -> "Typed":
        """Return the object without some fields."""
        return self.holding(removed(self.value, gone, self.shape))

    def widened(self, paths: Iterable[Path]) -> set[Path]:
        """Return paths of this version together with the named fields that enclose them."""
        return with_named_parents(paths, self.shape)

    def paths(self) -> set[Path]:
        """Return the paths of all that the object has."""
        return self.widened(field_set(self.value, self.shape))


def without_abandoned(merged: Typed, last: Owned, managers: Managers) -> Typed:
    """Remove the fields that a manager applied `last` and that nobody owns any more.

    Raises:
        StructureError: a conversion fails.
    """
    owned: dict[str, set[Path]] = {last.api_version: {_NAME}}
    for share in managers.values():
        owned.setdefault(share.api_version, {_NAME}).update(share.paths)
    if last.paths <= owned[last.api_version]:
        return merged
    failure = "failed to convert merged object to last applied version"
    whole = merged.existing(last.api_version, failure)
    applied = whole.widened(last.paths)
    rest = whole.without(applied)
    for version, paths in owned.items():  # put back what has an owner, in that owner's terms
        failure = "failed add back owned items: failed to convert {} object at version " + version
        there = whole.existing(version, failure.format("merged"))
        kept = rest.existing(version, failure.format("pruned")).paths() | there.widened(paths)
        rest = there.without(there.paths() - kept)
    # What never had an owner stays, unless it is inside of something that goes.
    rest = rest.existing(last.api_version, "failed add back dangling items")
    result = whole.without((whole.paths() - rest.paths()) & applied)
    return result.existing(merged.api_version, "failed to convert pruned object")
