"""Decodes a JSON, YAML or protobuf request body, and checks it against the kind's schema."""

import math
import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import msgspec

from kvstore_kube.apiserver.lazy_import import LazyModule
from kvstore_kube.apiserver.request import offloading
from kvstore_kube.apiserver.request.negotiation import APPLY_YAML, JSON, JSON_PATCH, PROTOBUF, YAML
from kvstore_kube.kube_api import field_errors, protobuf
from kvstore_kube.kube_api.decoding import (
    MANAGED_DEPTH_MAX,
    check_depth,
    field_problems,
    parse_json,
)
from kvstore_kube.kube_api.errors import (
    ApiError,
    Undecodable,
    bad_request,
    invalid,
    strict_decoding,
    too_large,
    unrecognized,
    unsupported_media_type,
)
from kvstore_kube.kube_api.objects import JsonObject, string_at
from kvstore_kube.kube_api.resource import Kind
from kvstore_kube.kube_api.schema import schema_of
from kvstore_kube.kube_api.yaml_text import VALUES_MAX, check_size, read_yaml

if TYPE_CHECKING:
    import yaml
else:
    yaml = LazyModule("yaml")

__all__ = [
    "BODY_BYTES_MAX",
    "Parsed",
    "checked_type",
    "parse",
    "parse_yaml",
    "report",
    "too_large",
    "typed",
    "weigh",
]

BODY_BYTES_MAX = 3 * 1024 * 1024
WARNINGS_MAX = 20
_YAML_COST = 10
"""How much longer YAML takes to parse than JSON."""
_ALIAS = re.compile(rb"\*[\w-]")
_COPY = re.compile(rb'"copy"|\\u00[67]')  # its letters may be escaped


_RENEWED = {("policy/v1beta1", "Eviction"): "policy/v1"}
"""Kinds that are still accepted in an old version with the same fields."""


Shape = Callable[[JsonObject], tuple[JsonObject, list[str]]]
"""Decodes a parsed body against a kind's schema; returns the object and its unknown fields."""


@dataclass(frozen=True, slots=True)
class Parsed:
    """A parsed body, before its kind is checked."""

    value: JsonObject
    duplicates: tuple[str, ...] = ()
    """The paths of duplicate fields."""
    repeated: str = ""
    """The error for duplicate YAML keys, worded as in Go; empty if there are none."""


async def weigh(body: bytes, media_type: str) -> int:
    """Like `offloading.weigh`. YAML is slow to parse, and aliases and copies expand a body."""
    if media_type in (YAML, APPLY_YAML) and not _is_json(body):
        may_expand = b"&" in body and _ALIAS.search(body) is not None
        return max(await offloading.weigh(body, may_expand=may_expand), _YAML_COST * len(body))
    may_expand = media_type == JSON_PATCH and _COPY.search(body) is not None
    return await offloading.weigh(body, may_expand=may_expand)


def _is_json(body: bytes) -> bool:
    try:
        msgspec.json.decode(body, type=msgspec.Raw)  # validates, but builds nothing
    except (msgspec.DecodeError, RecursionError):
        return False
    return True


def parse(body: bytes, media_type: str, kind: Kind) -> Parsed:
    """Parse a request body; `kind` is the kind that the URL implies.

    Raises:
        ApiError: 400, the body is not an object; 415, the media type is not supported.
    """
    if media_type == PROTOBUF:
        return Parsed(_from_protobuf(body, kind))
    if media_type == YAML:
        value, repeated = parse_yaml(body, kind.kind)
        return Parsed(value, repeated=repeated)
    if media_type != JSON:
        raise unsupported_media_type([JSON, YAML, PROTOBUF])
    value, duplicates = parse_json(body, kind.kind)
    return Parsed(value, tuple(duplicates))


def parse_yaml(body: bytes, kind: str) -> tuple[JsonObject, str]:
    """Return the object in a YAML or JSON body, and the error for duplicate keys, if any.

    Raises:
        ApiError: 400.
    """
    if (value := _plain_json(body, kind)) is not None:
        return value, ""
    try:
        check_size(body, depth_max=MANAGED_DEPTH_MAX)
        value, repeated = read_yaml(body)
    except (yaml.YAMLError, UnicodeDecodeError, RecursionError, ValueError) as error:
        raise unrecognized(kind, f"error converting YAML to JSON: {error}") from None
    _check_yaml(value)
    check_depth(value, kind)  # with the aliases expanded
    if not isinstance(value, dict):
        raise unrecognized(kind, "cannot unmarshal a value that is not an object")
    return value, repeated


def _plain_json(body: bytes, kind: str) -> JsonObject | None:
    """Parse the YAML that clients apply, which is nearly always JSON, many times faster.

    Returns None if the YAML parser has to decide, or to word an error.
    """
    if not body.startswith(b"{") or sum(map(body.count, (b",", b"[", b"{"))) >= VALUES_MAX:
        return None
    try:
        value, duplicates = parse_json(body, kind)
    except ApiError:
        return None
    return None if duplicates else value


def _check_yaml(value: Any) -> None:
    """Reject YAML that JSON cannot express."""
    waiting = [value]
    while waiting:
        node = waiting.pop()
        if isinstance(node, dict):
            if not all(isinstance(key, str) for key in node):
                raise bad_request("error converting YAML to JSON: a key is not a string")
            waiting += node.values()
        elif isinstance(node, list):
            waiting += node
        elif isinstance(node, float) and not math.isfinite(node):
            raise bad_request(f"error converting YAML to JSON: json: unsupported value: {node}")
        elif not (node is None or isinstance(node, str | int | float | bool)):
            raise bad_request(f"error converting YAML to JSON: unsupported {type(node).__name__}")


def _from_protobuf(body: bytes, kind: Kind) -> JsonObject:
    try:
        envelope = protobuf.opened(body)
        api_version = envelope.api_version
        api_version = _RENEWED.get((api_version, envelope.kind), api_version)
        group, _, version = api_version.rpartition("/")
        sent = Kind(group, version, envelope.kind) if envelope.kind else kind
        schema = schema_of(sent)
        if schema is None:
            raise bad_request(
                f'no kind "{sent.kind}" is registered for version "{sent.api_version}"'
            )
        value = protobuf.decode(envelope.raw, schema)
    except protobuf.ProtobufError as error:
        raise bad_request(f"{kind.kind} could not be decoded: {error}") from None
    check_depth(value, sent.kind)
    return {"apiVersion": sent.api_version, "kind": sent.kind} | value


def checked_type(value: JsonObject, kind: Kind) -> None:
    """Reject an object whose apiVersion or kind differs from the URL's. Both may be omitted.

    Raises:
        ApiError: 400.
    """
    api_version, name = value.get("apiVersion") or "", value.get("kind") or ""
    api_version = _RENEWED.get((api_version, name), api_version)
    if api_version and api_version != kind.api_version:
        raise _other_version(api_version, kind)
    if name and name != kind.kind:
        why = f"converting ({name}) to ({kind.kind}): unknown conversion"
        raise Undecodable(name, kind.version, why)


def check_custom_type(value: JsonObject, kind: Kind) -> None:
    """Require the apiVersion and kind of a custom object, unless it has neither.

    kube-apiserver refuses that too, but clients of kvstore 0.1 could leave the type to the URL.

    Raises:
        ApiError: 400, or 422 for another kind.
    """
    api_version, name = string_at(value, "apiVersion"), string_at(value, "kind")
    if not (api_version or name):
        return
    if not name:
        raise unrecognized(kind.kind, "Object 'Kind' is missing")
    if api_version != kind.api_version:
        raise _other_version(api_version, kind)
    if name != kind.kind:
        problem = field_errors.invalid("kind", name, f"must be {kind.kind}")
        raise invalid(name, kind.group, string_at(value, "metadata", "name"), [problem])


def _other_version(api_version: str, kind: Kind) -> ApiError:
    return bad_request(
        f"the API version in the data ({api_version}) does not match the expected API version"
        f" ({kind.api_version})"
    )


def typed(
    parsed: Parsed, kind: Kind, *, shape: Shape, field_validation: str, warnings: list[str]
) -> JsonObject:
    """Decode a parsed body as `kind`, and report unknown and duplicate fields.

    Raises:
        ApiError: 400, a wrong kind or field type, or a strict decoding error.
    """
    checked_type(parsed.value, kind)
    obj, unknown = shape(parsed.value)
    problems = field_problems(unknown, list(parsed.duplicates))
    if parsed.repeated:
        problems = [parsed.repeated, *problems]
    report(problems, kind, field_validation=field_validation, warnings=warnings)
    return obj


def report(problems: list[str], kind: Kind, *, field_validation: str, warnings: list[str]) -> None:
    """Ignore, warn about or reject unknown and duplicate fields, according to `fieldValidation`.

    Raises:
        ApiError: 400, for Strict.
    """
    if problems and field_validation == "Strict":
        raise strict_decoding(kind.kind, kind.version, problems)
    if problems and field_validation == "Warn":
        warnings += problems[:WARNINGS_MAX]
