"""Describes requests, responses and watch events for the timeline, in kubectl's words."""

from collections.abc import Mapping
from http import HTTPStatus

import msgspec

from kvstore_kube.apiserver.request.info import RequestInfo
from kvstore_kube.kube_api.accessors import name_of
from kvstore_kube.kube_api.objects import JsonValue, list_at, member, string_at

_TEXT_MAX = 100
_COMMANDS = {"list": "get", "watch": "get", "update": "replace", "deletecollection": "delete"}


def request_text(info: RequestInfo, query: Mapping[str, str], body: bytes) -> str:
    """Return a line such as `replace widgets/a -n default --subresource=status (version 7)`."""
    if not info.is_resource:
        return f"{info.verb} --raw {info.path}"
    sent = parsed(body)
    name = info.name or name_of(sent)
    if not name and (base := string_at(sent, "metadata", "generateName")):
        name = f"{base}*"
    version = query.get("resourceVersion") or string_at(sent, "metadata", "resourceVersion")
    words = (
        (True, _COMMANDS.get(info.verb, info.verb)),
        (True, f"{info.resource}/{name}" if name else info.resource),
        (info.is_in_namespace, f"-n {info.namespace}"),
        (info.subresource, f"--subresource={info.subresource}"),
        (query.get("labelSelector"), f"-l {query.get('labelSelector')}"),
        (query.get("fieldSelector"), f"--field-selector={query.get('fieldSelector')}"),
        (info.verb == "deletecollection", "--all"),
        (info.verb == "watch", "--watch"),
        (info.verb == "patch", f"-p {body[: 4 * _TEXT_MAX].decode(errors='replace')}"),
        (version, f"(version {version})"),
    )
    return " ".join(one_line(word) for is_shown, word in words if is_shown)


def response_text(code: int, body: bytes) -> str:
    """Return a result such as `created a-x7k2p (version 31)` or `409 Conflict: ...`."""
    obj = parsed(body)
    if code >= HTTPStatus.BAD_REQUEST:
        return one_line(f"{code} {string_at(obj, 'reason')}: {string_at(obj, 'message')}")
    if code == HTTPStatus.CREATED:
        return f"created {name_of(obj)}{_state(obj)}"
    if member(obj, "items") is not None:
        return f"{len(list_at(obj, 'items'))} found{_state(obj)}"
    return f"ok{_state(obj)}"


def event_text(resource: str, line: bytes) -> str:
    """Return a line such as `sees ADDED pods/a (version 31)`; empty for a bookmark."""
    event = parsed(line)
    kind, obj = string_at(event, "type"), member(event, "object")
    if kind == "ERROR":
        return f"sees its watch of {resource} fail: {member(obj, 'code')} " + string_at(
            obj, "reason"
        )
    name = name_of(obj)
    return f"sees {kind} {resource}/{name}{_state(obj)}" if name else ""


def one_line(text: str) -> str:
    """Return the start of a text, without line breaks."""
    text = " ".join(text.split())
    return text if len(text) <= _TEXT_MAX else f"{text[:_TEXT_MAX]}..."


def parsed(body: bytes) -> JsonValue:
    """Return a JSON body; None for another format, such as YAML or protobuf."""
    try:
        return msgspec.json.decode(body)
    except (ValueError, msgspec.DecodeError, RecursionError):
        return None


def _state(obj: JsonValue) -> str:
    version = string_at(obj, "metadata", "resourceVersion")
    deleting = ", terminating" if member(obj, "metadata", "deletionTimestamp") else ""
    return f" (version {version}{deleting})" if version else ""
