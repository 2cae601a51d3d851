"""Content negotiation: parses the Accept and Content-Type headers."""

from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum

from kvstore_kube.kube_api.errors import not_acceptable

JSON = "application/json"
YAML = "application/yaml"
PROTOBUF = "application/vnd.kubernetes.protobuf"
MERGE_PATCH = "application/merge-patch+json"
JSON_PATCH = "application/json-patch+json"
STRATEGIC_PATCH = "application/strategic-merge-patch+json"
APPLY_YAML = "application/apply-patch+yaml"

ACCEPT_PARTS_MAX = 32
_META_VERSIONS = frozenset({"v1", "v1beta1"})


class Shape(Enum):
    """The representations in which objects can be returned."""

    OBJECT = "object"
    TABLE = "Table"
    PARTIAL = "PartialObjectMetadata"


@dataclass(frozen=True, slots=True)
class Form:
    """The negotiated representation and encoding of a response."""

    shape: Shape = Shape.OBJECT
    is_yaml: bool = False
    meta_version: str = "v1"
    """The version of Table and PartialObjectMetadata."""


@dataclass(frozen=True, slots=True)
class MediaType:
    name: str
    parameters: dict[str, str]


def media_types(header: str) -> Iterator[MediaType]:
    """Parse an Accept header in order. Quality values are ignored: clients do not send them."""
    for part in header.split(",")[:ACCEPT_PARTS_MAX]:
        name, *parameters = (word.strip() for word in part.split(";"))
        pairs = (parameter.partition("=") for parameter in parameters)
        yield MediaType(name.lower(), {key.strip(): value.strip() for key, _, value in pairs})


def form_of(accept: str, *, has_rows: bool = True) -> Form:
    """Return the first supported form in an Accept header.

    `has_rows` allows Table and PartialObjectMetadata, which reviews do not support. Clients that
    prefer protobuf get JSON, which all of them can read.

    Raises:
        ApiError: 406, no form is supported.
    """
    if not accept.strip():
        return Form()
    fallback = None
    for media_type in media_types(accept):
        if media_type.name == PROTOBUF:
            fallback = fallback or _shaped(media_type, is_yaml=False)
            continue
        if media_type.name in {JSON, "*/*", "application/*"}:
            form = _shaped(media_type, is_yaml=False)
        elif media_type.name == YAML:
            form = _shaped(media_type, is_yaml=True)
        else:
            continue
        if form is not None and (has_rows or form.shape is Shape.OBJECT):
            return form
    if fallback is not None and (has_rows or fallback.shape is Shape.OBJECT):
        return fallback
    raise not_acceptable([JSON, YAML, PROTOBUF])


def _shaped(media_type: MediaType, *, is_yaml: bool) -> Form | None:
    wanted = media_type.parameters.get("as", "").removesuffix("List")
    if not wanted:
        return Form(is_yaml=is_yaml)
    version = media_type.parameters.get("v", "")
    if media_type.parameters.get("g") != "meta.k8s.io" or version not in _META_VERSIONS:
        return None
    for shape in (Shape.TABLE, Shape.PARTIAL):
        if wanted == shape.value:
            return Form(shape=shape, is_yaml=is_yaml, meta_version=version)
    return None


def content_type(header: str) -> str:
    """Return the media type of a body; without a header it is JSON, as official clients assume."""
    return header.partition(";")[0].strip().lower() or JSON
