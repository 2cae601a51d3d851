"""Describes an API resource, built-in or custom, for the API server."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from kvstore_kube.kube_api.names import NameRule, dns_subdomain

ALL_VERBS = ("create", "delete", "deletecollection", "get", "list", "patch", "update", "watch")


@dataclass(frozen=True, slots=True)
class Kind:
    """A group, version and kind (GVK)."""

    group: str
    version: str
    kind: str

    @property
    def api_version(self) -> str:
        """`apps/v1`, or `v1` in the core group."""
        return f"{self.group}/{self.version}" if self.group else self.version

    def __str__(self) -> str:
        """Return the kind as Go prints it in messages."""
        return f"{self.api_version}, Kind={self.kind}"


@dataclass(frozen=True, slots=True)
class Subresource:
    """A part of an object, or an action on it, with a URL of its own."""

    name: str
    verbs: tuple[str, ...]
    kind: Kind


@dataclass(frozen=True, slots=True, kw_only=True)
class Resource:
    """One resource of one group version."""

    group: str
    version: str
    kind: str
    plural: str
    is_namespaced: bool = True
    verbs: tuple[str, ...] = ALL_VERBS
    short_names: tuple[str, ...] = ()
    categories: tuple[str, ...] = ()
    subresources: tuple[Subresource, ...] = ()
    singular: str = ""
    list_kind: str = ""

    deprecation: str = ""
    """The warning for clients if the resource is deprecated."""

    definition: str = ""
    """The name of its schema among the OpenAPI definitions; empty for custom resources."""
    key_prefix: str = ""
    """The storage key prefix after `/registry/`, such as `pods` or `services/specs`."""
    name_rule: NameRule = dns_subdomain
    fields: Mapping[str, str] = field(default_factory=dict)
    """Maps the selectable fields, other than metadata, to their paths in the object.

    Of alternative paths (`a|b`), the first that exists is used.
    """
    renamed_fields: Mapping[str, str] = field(default_factory=dict)
    tracks_generation: bool = False
    """Whether `metadata.generation` counts changes outside of metadata and status."""
    needs_resource_version: bool = False
    """Whether an update must have a resourceVersion."""
    creates_on_update: bool = False
    """Whether a PUT creates the object if it does not exist."""

    @property
    def api_version(self) -> str:
        """`apps/v1`, or `v1` in the core group."""
        return f"{self.group}/{self.version}" if self.group else self.version

    @property
    def gvk(self) -> Kind:
        """The group, version and kind of the resource's objects."""
        return Kind(self.group, self.version, self.kind)

    @property
    def is_custom(self) -> bool:
        """Whether a CRD defines the resource."""
        return not self.definition

    @property
    def has_status(self) -> bool:
        """Whether the resource has a status subresource, so that other writes ignore status."""
        return self.subresource("status") is not None

    def subresource(self, name: str) -> Subresource | None:
        """Return the subresource with this name, if any."""
        return next((sub for sub in self.subresources if sub.name == name), None)
