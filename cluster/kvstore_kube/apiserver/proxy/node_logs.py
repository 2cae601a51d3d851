"""`pods/log`: reads a container's log from the kubelet of its node."""

from collections.abc import Sequence
from dataclasses import replace
from http import HTTPStatus

import aiohttp
from aiohttp import web

from kvstore_kube.apiserver.endpoints.resources import ResourceRequest
from kvstore_kube.apiserver.endpoints.web_sockets import is_web_socket, send_log
from kvstore_kube.apiserver.proxy.destinations import authority
from kvstore_kube.apiserver.registry.reading import get
from kvstore_kube.apiserver.storage.codec import object_of
from kvstore_kube.kube_api.built_in import NODES
from kvstore_kube.kube_api.errors import ApiError, bad_request, internal
from kvstore_kube.kube_api.objects import JsonObject, integer_at, list_at, object_at, string_at

_PASSED_ON = (
    "follow",
    "limitBytes",
    "previous",
    "sinceSeconds",
    "sinceTime",
    "tailLines",
    "timestamps",
)
_CHUNK_BYTES = 64 * 1024
_ADDRESS_ORDER = ("Hostname", "InternalDNS", "InternalIP", "ExternalDNS", "ExternalIP")
_DIAL_TIMEOUT_S = 10.0


async def logs(request: ResourceRequest) -> web.StreamResponse:
    """Serve a container's log; with `follow`, stream new lines as they are written.

    Raises:
        ApiError: 400, 404; 500 if the kubelet is unreachable.
    """
    call = request.call()
    entry = await get(call, None)
    pod = object_of(entry.value, entry.revision)
    query = request.http.query
    container = chosen_container(pod, query.get("container", ""))
    waiting = why_waiting(pod, container)
    if not string_at(pod, "spec", "nodeName"):
        return web.Response(status=HTTPStatus.NO_CONTENT)
    if waiting:
        text = f'container "{container}" in pod "{call.name}" is waiting to start: {waiting}'
        raise bad_request(text)
    node = await node_of(request, pod)
    passed = {name: query[name] for name in _PASSED_ON if name in query}
    path = f"/containerLogs/{call.namespace}/{call.name}/{container}"
    return await _relay(request, node, path, passed)


def chosen_container(pod: JsonObject, wanted: str) -> str:
    """Return the requested container, or by default the pod's only regular container.

    Raises:
        ApiError: 400, the name is unknown, or none was given and the pod has several containers.
    """
    name = string_at(pod, "metadata", "name")
    kinds = ("initContainers", "containers", "ephemeralContainers")
    present = [
        string_at(container, "name") for kind in kinds for container in list_at(pod, "spec", kind)
    ]
    if wanted:
        if wanted not in present:
            raise bad_request(f"container {wanted} is not valid for pod {name}")
        return wanted
    mains = list_at(pod, "spec", "containers")
    if len(mains) == 1:
        return string_at(mains[0], "name")
    text = f"a container name must be specified for pod {name}"
    raise bad_request(f"{text}, choose one of: [{' '.join(present)}]")


def why_waiting(pod: JsonObject, container: str) -> str:
    """Return why a container has not run yet; empty if it has."""
    statuses: Sequence[JsonObject] = list_at(pod, "status", "containerStatuses")
    statuses = [*statuses, *list_at(pod, "status", "initContainerStatuses")]
    statuses += list_at(pod, "status", "ephemeralContainerStatuses")
    for status in statuses:
        if string_at(status, "name") == container and not object_at(
            status, "lastState", "terminated"
        ):
            return string_at(status, "state", "waiting", "reason")
    return ""


async def node_of(request: ResourceRequest, pod: JsonObject) -> JsonObject:
    """Return the node that a pod is bound to.

    Raises:
        ApiError: 404.
    """
    name = string_at(pod, "spec", "nodeName")
    call = replace(request.call(), resource=NODES, namespace="", name=name, subresource="")
    entry = await get(call, None)
    return object_of(entry.value, entry.revision)


def kubelet_url(node: JsonObject, *, is_tls: bool) -> str:
    """Return the URL of a node's kubelet."""
    return f"{'https' if is_tls else 'http'}://{authority(*kubelet_address(node))}"


def kubelet_address(node: JsonObject) -> tuple[str, int]:
    """Return the host and port of a node's kubelet, using the most preferred address type."""
    port = integer_at(node, "status", "daemonEndpoints", "kubeletEndpoint", "Port", default=10250)
    by_kind = {
        string_at(address, "type"): string_at(address, "address")
        for address in reversed(list_at(node, "status", "addresses"))
    }
    return next((by_kind[kind] for kind in _ADDRESS_ORDER if by_kind.get(kind)), ""), port


async def _relay(
    request: ResourceRequest, node: JsonObject, path: str, query: dict[str, str]
) -> web.StreamResponse:
    tls = request.context.kubelet_tls
    url = kubelet_url(node, is_tls=tls is not None) + path
    timeout = aiohttp.ClientTimeout(total=None, sock_connect=_DIAL_TIMEOUT_S)
    connector = aiohttp.TCPConnector(ssl=tls or True)
    response: web.StreamResponse | None = None
    try:
        async with (
            aiohttp.ClientSession(connector=connector, timeout=timeout) as http,
            http.get(url, params=query) as found,
        ):
            if found.status >= 400:  # noqa: PLR2004 - HTTP
                raise _refused(found.status, (await found.text())[:1000])
            if is_web_socket(request.http):
                return await send_log(request.http, found.content.iter_chunked(_CHUNK_BYTES))
            response = web.StreamResponse(headers={"Content-Type": "text/plain"})
            await response.prepare(request.http)
            async for chunk in found.content.iter_chunked(_CHUNK_BYTES):
                await response.write(chunk)
    except aiohttp.ClientError as error:
        if response is None:
            raise internal(f"Get {url!r}: {error}") from error
    assert response is not None, "prepared or raised"
    return response


def _refused(code: int, text: str) -> ApiError:
    return bad_request(text) if code < 500 else internal(text)  # noqa: PLR2004 - HTTP
