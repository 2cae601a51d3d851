"""`pods/exec`, `pods/attach`, `pods/portforward`: relays upgraded connections to the kubelet.

The API server only copies bytes: the client and the kubelet speak WebSocket or SPDY with each
other. The client receives the kubelet's own upgrade response.
"""

from collections.abc import Sequence
from urllib.parse import urlencode

from aiohttp import web

from kvstore_kube.apiserver.endpoints.resources import ResourceRequest
from kvstore_kube.apiserver.endpoints.web_sockets import SUBPROTOCOLS, offered_protocols
from kvstore_kube.apiserver.proxy.node_logs import chosen_container, kubelet_url, node_of
from kvstore_kube.apiserver.proxy.upgrades import (
    BackendUnreachable,
    Destination,
    NotUpgraded,
    relay_upgrade,
    wants_upgrade,
)
from kvstore_kube.apiserver.registry.reading import get
from kvstore_kube.apiserver.request.info import is_true
from kvstore_kube.apiserver.storage.codec import object_of
from kvstore_kube.kube_api.errors import ApiError, bad_request, internal
from kvstore_kube.kube_api.objects import JsonObject, string_at

Query = Sequence[tuple[str, str]]
_PASSED_ON = (
    "connection",
    "upgrade",
    "sec-websocket-key",
    "sec-websocket-version",
    "x-stream-protocol-version",
)
_STREAMS = {"stdin": "input", "stdout": "output", "stderr": "error", "tty": "tty"}
"""Maps the API's stream parameters to the kubelet's."""


async def run_command(request: ResourceRequest) -> web.StreamResponse:
    """Serve `pods/exec`: run a command in a container.

    Raises:
        ApiError: 400, 404, or the kubelet's error.
    """
    commands = [("command", word) for word in request.http.query.getall("command", [])]
    pod = await _pod(request)
    if not commands:
        raise bad_request("you must specify at least one command for the container")
    return await _in_container(request, pod, "exec", commands)


async def attach(request: ResourceRequest) -> web.StreamResponse:
    """Serve `pods/attach`: connect to a running container's standard streams.

    Raises:
        ApiError: 400, 404, or the kubelet's error.
    """
    return await _in_container(request, await _pod(request), "attach", [])


async def port_forward(request: ResourceRequest) -> web.StreamResponse:
    """Serve `pods/portforward`: forward connections to a pod's ports.

    Raises:
        ApiError: 400, 404, or the kubelet's error.
    """
    pod = await _pod(request)
    wanted = request.http.query.getall("ports", [])
    ports = [("port", ",".join(wanted))] if wanted else []  # the kubelet's parameter name
    path = f"/portForward/{request.info.namespace}/{request.info.name}"
    return await _pass_on(request, pod, path, ports)


async def _in_container(
    request: ResourceRequest, pod: JsonObject, action: str, query: Query
) -> web.StreamResponse:
    parameters = request.http.query
    wanted = [
        (theirs, "1") for ours, theirs in _STREAMS.items() if is_true(parameters.get(ours, ""))
    ]
    if not {"input", "output", "error"} & {name for name, _ in wanted}:
        raise bad_request("you must specify at least 1 of stdin, stdout, stderr")
    container = chosen_container(pod, parameters.get("container", ""))
    path = f"/{action}/{request.info.namespace}/{request.info.name}/{container}"
    return await _pass_on(request, pod, path, [*query, *wanted])


async def _pod(request: ResourceRequest) -> JsonObject:
    entry = await get(request.call(), None)
    return object_of(entry.value, entry.revision)


async def _pass_on(
    request: ResourceRequest, pod: JsonObject, path: str, query: Query
) -> web.StreamResponse:
    """Request the same upgrade from the kubelet, then copy bytes until either side closes."""
    if not string_at(pod, "spec", "nodeName"):
        name = string_at(pod, "metadata", "name")
        raise bad_request(f"pod {name} does not have a host assigned")
    if not wants_upgrade(request.http):
        raise bad_request("Upgrade request required")
    tls = request.context.kubelet_tls
    url = kubelet_url(await node_of(request, pod), is_tls=tls is not None)
    target = f"{path}?{urlencode(query)}" if query else path
    try:
        return await relay_upgrade(
            request.http, Destination(url, target, tls), _headers(request.http)
        )
    except NotUpgraded as refusal:
        raise _refused(refusal.code, refusal.text) from refusal
    except BackendUnreachable as error:
        raise internal(f"error dialing backend: {error}") from error


def _headers(request: web.BaseRequest) -> list[tuple[str, str]]:
    """Return the headers that negotiate the upgrade, without the client's credentials."""
    found = [(name, value) for name, value in request.headers.items() if name.lower() in _PASSED_ON]
    if protocols := offered_protocols(request):
        found.append((SUBPROTOCOLS, ", ".join(protocols)))
    return found


def _refused(code: int, text: str) -> ApiError:
    text = f"unable to upgrade connection: {text}"
    return bad_request(text) if code < 500 else internal(text)  # noqa: PLR2004 - HTTP
