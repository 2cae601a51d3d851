"""`proxy` of nodes, pods and services: forwards HTTP requests to them.

The name in the path may include scheme and port: `SCHEME:NAME:PORT`. The rest of the path, after
`proxy`, is the path of the forwarded request. WebSockets work, too.
"""

import asyncio
import re
import socket
import ssl
import zlib
from dataclasses import dataclass, replace
from http import HTTPStatus
from itertools import product
from urllib.parse import quote, urlsplit

import aiohttp
from aiohttp import web
from yarl import URL

from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.endpoints.resources import ResourceRequest
from kvstore_kube.apiserver.proxy.destinations import authority, is_allowed
from kvstore_kube.apiserver.proxy.forwarding import (
    CHUNK_BYTES,
    HOP_BY_HOP,
    Headers,
    forwarded,
    upgraded,
    without,
    without_credentials,
)
from kvstore_kube.apiserver.proxy.link_rewriting import rewrite_links, rewrite_url
from kvstore_kube.apiserver.proxy.node_logs import kubelet_address
from kvstore_kube.apiserver.proxy.upgrades import Destination, wants_upgrade
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.reading import get
from kvstore_kube.apiserver.storage.codec import object_of
from kvstore_kube.apiserver.storage.entries import Entry
from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.accessors import name_of, namespace_of
from kvstore_kube.kube_api.built_in import ENDPOINTS, NODES, PODS
from kvstore_kube.kube_api.errors import ApiError, bad_request, service_unavailable
from kvstore_kube.kube_api.objects import JsonObject, integer_at, list_at, object_at, string_at

_PORT_MAX = 65535
PAGE_BYTES_MAX = 4 * 1024 * 1024
"""The largest HTML page whose links are rewritten; larger pages are forwarded unchanged."""
_OF_BODY = frozenset({"content-encoding", "content-length"})


@dataclass(frozen=True, slots=True)
class Name:
    """The object's name in the path: `https:web:8443`, `web:http`, `web`."""

    scheme: str
    name: str
    port: str

    @classmethod
    def read(cls, text: str) -> "Name":
        """Parse `[SCHEME:]NAME[:PORT]`.

        Raises:
            ApiError: 400.
        """
        parts = text.split(":")
        if len(parts) == 1:
            return cls("", text, "")
        scheme, name, port = parts if len(parts) == 3 else ("", *parts[:2])  # noqa: PLR2004
        if len(parts) > 3 or scheme not in ("", "http", "https") or not name:  # noqa: PLR2004
            raise bad_request(f'invalid request "{text}": expected SCHEME:NAME:PORT')
        return cls(scheme, name, port)


async def proxy(request: ResourceRequest) -> web.StreamResponse:
    """Forward a request to a node, pod or service.

    Raises:
        ApiError: 400, 404; 503 if the backend is unreachable.
    """
    name = Name.read(request.info.name)
    call = replace(request.call(), name=name.name, subresource="")
    entry = await _target(call, name.port)
    is_read = request.http.method in ("GET", "HEAD")
    if is_read and not request.info.rest and not request.http.path.endswith("/"):
        location = {"Location": f"{request.http.rel_url.raw_path}/{_query(request.http)}"}
        return web.Response(status=HTTPStatus.MOVED_PERMANENTLY, headers=location)
    found = object_of(entry.value, entry.revision)
    scheme, tls = name.scheme or "http", None
    match request.resource.plural:
        case "nodes":
            host, port = kubelet_address(found)
            if not name.port or _port_number({}, name.port) == port:
                tls = request.context.kubelet_tls  # our certificate is for the kubelet alone
                scheme = "http" if tls is None else "https"
            else:
                port = _port_number({}, name.port)
            addresses = await _resolved(host)
        case "pods":
            host, port = _pod_address(found, name.port)
            addresses = [host]
        case _:
            endpoints = await _target(replace(call, resource=ENDPOINTS), "")
            host, port = _service_address(request.context, found, endpoints.decoded(), name.port)
            addresses = [host]
    if not all(_is_allowed(request.context, address, port) for address in addresses):
        raise bad_request("address not allowed")
    return await _pass_on(request, f"{scheme}://{authority(host, port)}", tls or _unverified_tls())


def _is_allowed(context: ServerContext, address: str, port: int) -> bool:
    nodes = (entry.decoded() for entry in context.cache.range(context.prefix(NODES)))
    return is_allowed(address, port, nodes=nodes, store_endpoints=context.store_endpoints)


async def _resolved(host: str) -> list[str]:
    """Return the IP addresses of a node's address, which may be a name.

    Raises:
        ApiError: 400.
    """
    try:
        found = await asyncio.get_running_loop().getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except (OSError, ValueError) as error:
        raise bad_request(f"lookup {host}: {error}") from None
    return [str(address_info[4][0]) for address_info in found]


def _pod_address(pod: JsonObject, port: str) -> tuple[str, int]:
    """Return a pod's IP and port; the port defaults to its first container port, or 80."""
    ports = [
        integer_at(declared, "containerPort")
        for container in list_at(pod, "spec", "containers")
        for declared in list_at(container, "ports")
    ]
    number = _port_number(pod, port) if port else (ports[0] if ports else 80)
    return string_at(pod, "status", "podIP"), number


def _port_number(pod: JsonObject, port: str) -> int:
    """Return the port's number; it may be given by number or by name.

    Raises:
        ApiError: 503; no port has this name.
    """
    if re.fullmatch("[0-9]{1,5}", port) and int(port) <= _PORT_MAX:
        return int(port)
    for container in list_at(pod, "spec", "containers"):
        for declared in list_at(container, "ports"):
            if declared.get("name") == port:
                return integer_at(declared, "containerPort")
    try:
        return socket.getservbyname(port, "tcp")
    except (OSError, ValueError):
        raise service_unavailable(f"error trying to reach service: unknown port {port}") from None


async def _target(call: RegistryCall, port: str) -> Entry:
    """Return an object. Since 1.37 a missing service is only noticed for a port number."""
    try:
        return await get(call, None)
    except ApiError as error:
        is_service = call.resource.plural in ("services", "endpoints") and not port.isdecimal()
        if error.reason == "NotFound" and is_service and release.since(37):
            raise service_unavailable(f'no endpoints available for service "{call.name}"') from None
        raise


def _service_address(
    context: ServerContext, service: JsonObject, endpoints: JsonObject, wanted: str
) -> tuple[str, int]:
    """Return the IP and port of a ready pod of a service.

    Raises:
        ApiError: 503; there is none, or no such port.
    """
    name = name_of(service)
    ports = list_at(service, "spec", "ports")
    named = [
        string_at(declared, "name")
        for declared in ports
        if wanted in (string_at(declared, "name"), str(integer_at(declared, "port")))
        or (not wanted and len(ports) == 1)
    ]
    if not named:
        raise service_unavailable(f'no service port "{wanted}" found for service "{name}"')
    namespace = namespace_of(service)
    for subset in list_at(endpoints, "subsets"):
        for port, address in product(list_at(subset, "ports"), list_at(subset, "addresses")):
            if string_at(port, "name") == named[0] and _is_pod(context, namespace, address):
                return string_at(address, "ip"), integer_at(port, "port")
    raise service_unavailable(f'no endpoints available for service "{name}"')


def _is_pod(context: ServerContext, namespace: str, address: JsonObject) -> bool:
    """Whether an endpoint is a pod of the namespace. Endpoints can name any IP."""
    if string_at(address, "targetRef", "namespace") != namespace:
        return False
    entry = context.find(PODS, namespace, string_at(address, "targetRef", "name"))
    status = {} if entry is None else object_at(entry.decoded(), "status")
    own = [status.get("podIP"), *(pod_ip.get("ip") for pod_ip in list_at(status, "podIPs"))]
    return string_at(address, "ip") in own


def _query(request: web.BaseRequest) -> str:
    """Return the query with its `?`, encoded as the client sent it."""
    query = request.rel_url.raw_query_string
    return f"?{query}" if query else ""


async def _pass_on(request: ResourceRequest, base: str, tls: ssl.SSLContext) -> web.StreamResponse:
    """Forward the request to `base`, and stream the response back."""
    http = request.http
    path = "/".join(quote(part, safe="") for part in request.info.rest)
    path += "/" if path and http.path.endswith("/") else ""
    url = URL(f"{base}/{path}{_query(http)}", encoded=True)
    headers = [("X-Forwarded-Uri", http.rel_url.raw_path)]
    if wants_upgrade(http):
        headers += without(without_credentials(http), frozenset({"host"}))
        to = Destination(base, url.raw_path_qs, tls if base.startswith("https") else None)
        return await upgraded(http, to, headers)
    headers += without(without_credentials(http), HOP_BY_HOP)
    prefix, hosts = _rewrite_rules(request, base)

    async def begin(found: aiohttp.ClientResponse) -> tuple[Headers, bytes]:
        start, is_changed = await _start(found, prefix, hosts)
        kept = without(found.headers.items(), HOP_BY_HOP | _OF_BODY if is_changed else HOP_BY_HOP)
        return [
            (name, rewrite_url(prefix, value, hosts) if name.lower() == "location" else value)
            for name, value in kept
        ], start

    return await forwarded(http, url, headers, aiohttp.TCPConnector(ssl=tls), begin)


def _unverified_tls() -> ssl.SSLContext:
    """Return the TLS context for pods and services, which verifies no certificates."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def _rewrite_rules(request: ResourceRequest, base: str) -> tuple[str, frozenset[str]]:
    """Return the proxy's path prefix for this backend, and the host names to rewrite."""
    place = f"/namespaces/{request.info.namespace}" if request.info.namespace else ""
    prefix = f"/api/v1{place}/{request.resource.plural}/{request.info.name}/proxy"
    return prefix, frozenset({urlsplit(base).netloc, request.http.host})


async def _start(
    found: aiohttp.ClientResponse, prefix: str, hosts: frozenset[str]
) -> tuple[bytes, bool]:
    """Return the part of the response body that was read, and whether it was rewritten.

    An HTML page is read in full to rewrite its links. Other responses are not read.
    """
    if found.content_type != "text/html" or "Location" in found.headers:
        return b"", False
    start = b""
    async for chunk in found.content.iter_chunked(CHUNK_BYTES):
        start += chunk
        if len(start) > PAGE_BYTES_MAX:
            return start, False
    page = _unpacked(start, found.headers.get("Content-Encoding", ""))
    if not page:
        return start, False
    text = rewrite_links(prefix, page.decode("utf-8", "surrogateescape"), hosts)
    return text.encode("utf-8", "surrogateescape"), True


def _unpacked(body: bytes, encoding: str) -> bytes | None:
    """Return the decompressed body; None if it is too large, or the encoding is unknown."""
    if encoding in ("", "identity"):
        return body
    if encoding not in ("gzip", "deflate"):
        return None
    unpacker = zlib.decompressobj(zlib.MAX_WBITS | 32)  # accepts the headers of both formats
    try:
        page = unpacker.decompress(body, PAGE_BYTES_MAX)
    except zlib.error:
        return None
    return page if unpacker.eof else None
