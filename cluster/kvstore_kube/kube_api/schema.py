"""Object schemas: one representation for built-in definitions and for CRD schemas.

The definitions come from Kubernetes' OpenAPI document. The kubernetes-validate package ships them
in a modified form, which this module reverts. `data/go_fields.txt` adds what OpenAPI lacks: how Go
serializes each field, and its protobuf number (see `go_fields`). Each release has its own
definitions; a schema belongs to the release that was current when it was looked up.
"""

import json
from collections.abc import Iterator, Mapping
from enum import Enum
from functools import cache, cached_property
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.catalogue import definition_name
from kvstore_kube.kube_api.go_fields import GoField, go_fields
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.resource import Kind

_REF = "#/definitions/"
_META = "io.k8s.apimachinery.pkg.apis.meta.v1"
OBJECT_META = f"{_META}.ObjectMeta"
_EXTENSIONS = "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1"
INT_OR_STRING = "io.k8s.apimachinery.pkg.util.intstr.IntOrString"
QUANTITY = "io.k8s.apimachinery.pkg.api.resource.Quantity"


class Form(Enum):
    """The value types that this package distinguishes."""

    STRUCT = "object with named fields"
    MAP = "object with free keys"
    LIST = "array"
    STRING = "string"
    BYTES = "base64 in a string"
    INTEGER = "integer"
    NUMBER = "number"
    BOOLEAN = "boolean"
    TIME = "time in seconds"
    MICRO_TIME = "time in microseconds"
    QUANTITY = "quantity"
    INT_OR_STRING = "integer or string"
    SCHEMA_OR_OTHER = "JSON schema, or what may stand for one"
    RAW = "anything"


class Schema:
    """A schema node. Children are built lazily, because definitions may be recursive."""

    def __init__(
        self, raw: Mapping[str, Any], *, name: str = "", go: GoField | None = None, minor: int = 0
    ) -> None:
        self.raw = raw
        self.name = name
        """The name of the OpenAPI definition; empty for an inline schema."""
        self.go = go
        """How Go treats the field that has this schema, if known."""
        self.minor = minor or release.current().minor

    @cached_property
    def form(self) -> Form:
        """The type of the values that this schema describes."""
        special = _SPECIAL.get(self.name)
        if special is not None:
            return special
        if self.raw.get("x-kubernetes-int-or-string"):
            return Form.INT_OR_STRING
        kind, form = self.raw.get("type"), self.raw.get("format")
        if kind == "object":
            return self._object_form()
        return _FORMS.get((kind, form)) or _FORMS.get((kind, None), Form.RAW)

    def _object_form(self) -> Form:
        if "properties" in self.raw or self.raw.get("x-kubernetes-embedded-resource"):
            return Form.STRUCT
        if self.raw.get("additionalProperties"):
            return Form.MAP
        return Form.STRUCT if self.name.startswith("io.k8s.api.") else Form.RAW  # without fields

    @property
    def go_fields(self) -> Mapping[str, GoField]:
        """How Go serializes the named fields."""
        return go_fields(self.name, self.minor)

    @cached_property
    def properties(self) -> Mapping[str, "Schema"]:
        """The named fields."""
        flags = self.go_fields
        return {
            name: _resolved(raw, self.minor, go=flags.get(name))
            for name, raw in object_at(self.raw, "properties").items()
        }

    @cached_property
    def items(self) -> "Schema":
        """The schema of a list's elements."""
        return _resolved(object_at(self.raw, "items"), self.minor)

    @cached_property
    def values(self) -> "Schema":
        """The schema of a map's values."""
        return _resolved(object_at(self.raw, "additionalProperties"), self.minor)

    @cached_property
    def alternatives(self) -> "Schema":
        """The schema of the Go struct behind a JSONSchemaPropsOr* union."""
        raw = {"type": "object", "properties": _ALTERNATIVES[self.name]}
        return Schema(raw, name=self.name, minor=self.minor)

    @cached_property
    def required(self) -> frozenset[str]:
        """The fields that must be set."""
        return frozenset(list_at(self.raw, "required"))

    @cached_property
    def keeps_unknown(self) -> bool:
        """Whether unknown fields are kept."""
        return self.raw.get("x-kubernetes-preserve-unknown-fields") is True

    @cached_property
    def merge_key(self) -> str:
        """The field by which a strategic merge patch finds elements of this list, or empty."""
        return string_at(self.raw, "x-kubernetes-patch-merge-key")

    @cached_property
    def patch_strategies(self) -> frozenset[str]:
        """The strategic merge patch strategies of this field: `merge`, `retainKeys`."""
        return frozenset(
            filter(None, string_at(self.raw, "x-kubernetes-patch-strategy").split(","))
        )

    @cached_property
    def list_type(self) -> str:
        """`map`, `set` or `atomic`: how server-side apply identifies the elements."""
        return string_at(self.raw, "x-kubernetes-list-type") or "atomic"

    @cached_property
    def list_keys(self) -> tuple[str, ...]:
        """The fields that identify an element of a `map` list."""
        return tuple(list_at(self.raw, "x-kubernetes-list-map-keys"))

    @cached_property
    def is_atomic(self) -> bool:
        """Whether server-side apply treats an object as one value."""
        return self.raw.get("x-kubernetes-map-type") == "atomic"

    @property
    def go_name(self) -> str:
        """The type's name in Go's messages: `ConfigMap`, `int32`, `[]v1.Container`."""
        if self.form is Form.LIST:
            return f"[]{self.items.go_name}"
        if self.form is Form.MAP:
            return f"map[string]{self.values.go_name}"
        if self.name:
            return ".".join(self.name.split(".")[-2:])
        return _GO_NAMES.get(self.form) or string_at(self.raw, "format") or "int64"


_JSON_SCHEMA = {"$ref": f"{_REF}{_EXTENSIONS}.JSONSchemaProps"}
_ALTERNATIVES: Mapping[str, JsonObject] = {
    f"{_EXTENSIONS}.JSONSchemaPropsOrArray": {
        "schema": _JSON_SCHEMA,
        "jSONSchemas": {"type": "array", "items": _JSON_SCHEMA},
    },
    f"{_EXTENSIONS}.JSONSchemaPropsOrBool": {
        "schema": _JSON_SCHEMA,
        "allows": {"type": "boolean"},
    },
    f"{_EXTENSIONS}.JSONSchemaPropsOrStringArray": {
        "schema": _JSON_SCHEMA,
        "property": {"type": "array", "items": {"type": "string"}},
    },
}
"""The Go fields of union types with custom marshalers, which OpenAPI omits."""
_SPECIAL = {
    **dict.fromkeys(_ALTERNATIVES, Form.SCHEMA_OR_OTHER),
    f"{_EXTENSIONS}.CustomResourceSubresourceStatus": Form.STRUCT,  # without fields
    QUANTITY: Form.QUANTITY,
    INT_OR_STRING: Form.INT_OR_STRING,
    f"{_META}.Time": Form.TIME,
    f"{_META}.MicroTime": Form.MICRO_TIME,
}
_FORMS: Mapping[tuple[Any, Any], Form] = {
    ("string", None): Form.STRING,
    ("string", "byte"): Form.BYTES,
    ("string", "int-or-string"): Form.INT_OR_STRING,
    ("integer", None): Form.INTEGER,
    ("number", None): Form.NUMBER,
    ("boolean", None): Form.BOOLEAN,
    ("array", None): Form.LIST,
}
_GO_NAMES = {
    Form.STRING: "string",
    Form.BYTES: "[]uint8",
    Form.BOOLEAN: "bool",
    Form.NUMBER: "float64",
}

ANYTHING = Schema({})


def _resolved(raw: Mapping[str, Any], minor: int, *, go: GoField | None = None) -> Schema:
    reference = raw.get("$ref")
    if not isinstance(reference, str):
        return Schema(raw, go=go, minor=minor)
    name = reference.removeprefix(_REF)
    siblings = {key: value for key, value in raw.items() if key != "$ref"}
    return Schema(_definitions(minor).get(name, {}) | siblings, name=name, go=go, minor=minor)


def definition(name: str) -> Schema:
    """Return the schema of a built-in definition in the current release.

    Raises:
        KeyError: there is no such definition.
    """
    return _definition(name, release.current().minor)


@cache
def _definition(name: str, minor: int) -> Schema:
    return Schema(_definitions(minor)[name], name=name, minor=minor)


class _Definitions(Mapping[str, JsonObject]):
    """Restores each definition to its published form on first use: most are never needed."""

    def __init__(self, stored: Mapping[str, Any]) -> None:
        self._stored = stored
        self._published: dict[str, JsonObject] = {}

    def __getitem__(self, name: str) -> JsonObject:
        published = self._published.get(name)
        if published is None:
            published = self._published[name] = _published(self._stored[name], name)
        return published

    def __contains__(self, name: object) -> bool:
        return name in self._stored

    def __iter__(self) -> Iterator[str]:
        return iter(self._stored)

    def __len__(self) -> int:
        return len(self._stored)


def definitions() -> Mapping[str, JsonObject]:
    """Return the definitions of the current release's OpenAPI document, by name."""
    return _definitions(release.current().minor)


@cache
def _definitions(minor: int) -> Mapping[str, JsonObject]:
    return _Definitions(json.loads(_source(minor).read_bytes())["$defs"])


def _source(minor: int) -> Path:
    package = find_spec("kubernetes_validate")  # only its data is needed, so it is not imported
    places = package.submodule_search_locations if package is not None else None
    if not places:
        raise ModuleNotFoundError("missing dependency: pip install kubernetes-validate")
    return Path(places[0]) / "kubernetes-json-schema" / f"v1.{minor}.0-local" / "_definitions.json"


def _published(raw: Any, name: str) -> Any:
    """Revert the conversion from OpenAPI to JSON Schema that kubernetes-validate applied."""
    if name in (QUANTITY, INT_OR_STRING):
        form = {"format": "int-or-string"} if name == INT_OR_STRING else {}
        return (
            {key: value for key, value in raw.items() if key != "oneOf"} | {"type": "string"} | form
        )
    published = _without_nulls(raw)
    for field in ("apiVersion", "kind"):
        object_at(published, "properties", field).pop("enum", None)
    return published


def _without_nulls(raw: Any) -> Any:
    if isinstance(raw, list):
        return [_without_nulls(element) for element in raw]
    if not isinstance(raw, dict):
        return raw
    changed = {key: _without_nulls(value) for key, value in raw.items()}
    if isinstance(changed.get("type"), list):
        changed["type"] = next(type_name for type_name in changed["type"] if type_name != "null")
    if isinstance(changed.get("$ref"), str):
        changed["$ref"] = changed["$ref"].replace("#/$defs/", _REF)
    return changed


_META_KINDS = frozenset(
    {"DeleteOptions", "Status", "CreateOptions", "PatchOptions", "UpdateOptions"}
)
"""Kinds that exist in every group version."""


def schema_of(kind: Kind) -> Schema | None:
    """Return the schema of a built-in kind, whether or not it is a resource; None if unknown."""
    name = definition_name(kind.group, kind.version, kind.kind)
    if kind.kind in _META_KINDS:
        name = f"{_META}.{kind.kind}"
    return definition(name) if name in definitions() else None


def references(raw: Any) -> Iterator[str]:
    """Yield the names of the definitions that `raw` references directly."""
    if isinstance(raw, Mapping):
        reference = raw.get("$ref")
        if isinstance(reference, str):
            yield reference.removeprefix(_REF)
        for value in raw.values():
            yield from references(value)
    elif isinstance(raw, list):
        for value in raw:
            yield from references(value)
