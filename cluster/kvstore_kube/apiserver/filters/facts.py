"""What several filters want to know of a request and its response."""

from typing import NamedTuple

import msgspec
from aiohttp import web

from kvstore_kube.apiserver.authorization.rbac import Action, Rbac
from kvstore_kube.apiserver.endpoints.lists import SlicedResponse
from kvstore_kube.apiserver.exchange import Exchange
from kvstore_kube.apiserver.request.deadline import CONNECTING
from kvstore_kube.apiserver.request.info import RequestInfo
from kvstore_kube.apiserver.request.negotiation import JSON
from kvstore_kube.kube_api.errors import forbidden_path
from kvstore_kube.kube_api.objects import JsonObject

WRITES = ("create", "update", "patch", "delete", "deletecollection")
CONNECTS = CONNECTING
BUILT_IN_USER = "system:built-in"
"""The user of the controllers, scheduler and nodes that run in the API server's process."""
FAULT_ANNOTATION = "testing.kvstore/fault"
NAME_CHARS_MAX = 256
_EVERYTHING = Action(verb="*", group="*", resource="*")


class Client(NamedTuple):
    """A user and a program. In envtest, many programs share one user."""

    user: str
    agent: str
    """The User-Agent up to its first slash, which is also the default field manager."""


def client_of(exchange: Exchange) -> Client:
    """Return the sender of a request; its user is empty if authentication failed."""
    user = exchange.user or exchange.authenticated
    agent = exchange.http.headers.get("User-Agent", "").partition("/")[0]
    return Client(shown(user.name if user else ""), shown(agent))


def shown(text: str) -> str:
    """Make a client's text fit to keep and to print."""
    text = text[:NAME_CHARS_MAX]
    return text if text.isprintable() else "".join(c if c.isprintable() else "?" for c in text)


def is_long_running(info: RequestInfo) -> bool:
    """Whether the response is a stream without a deadline."""
    return info.verb == "watch" or info.subresource in CONNECTS


def body_of(response: web.StreamResponse) -> bytes:
    """Return the body of a response; empty if it was streamed, or is a long list."""
    body = response.body if isinstance(response, web.Response) else None
    return body if isinstance(body, bytes) else b""


def size_of(response: web.StreamResponse) -> int:
    """Return the size of a response's body; 0 if it was streamed."""
    return 0 if response.prepared else response.content_length or 0


def object_of(response: web.StreamResponse) -> JsonObject:
    """Return the JSON object in a response; empty if there is none."""
    if not response.headers.get("Content-Type", "").startswith(JSON):
        return {}
    body = b"".join(response.pieces) if isinstance(response, SlicedResponse) else body_of(response)
    try:
        found = msgspec.json.decode(body)
    except (msgspec.DecodeError, RecursionError):  # streamed, or from an aggregated server
        return {}
    return found if isinstance(found, dict) else {}


def check_admin(exchange: Exchange, rbac: Rbac) -> None:
    """Require every verb on every resource; a wildcard for non-resource URLs is not enough.

    Raises:
        ApiError: 403.
    """
    user = exchange.identified()
    if not rbac.allows(user, _EVERYTHING):
        raise forbidden_path(user.name, exchange.info.verb, exchange.info.path)
