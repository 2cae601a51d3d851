"""`proxy` of nodes, pods and services: forwards HTTP requests to them.

The name in the path may include scheme and port: `SCHEME:NAME:PORT`. The rest of the path, after
`proxy`, is the path of the forwarded request. WebSockets work, too.
"""

import socket
import ssl
import zlib
from dataclasses import dataclass, replace
from http import HTTPStatus
from urllib.parse import quote, urlsplit

import aiohttp
from aiohttp import web
from yarl import URL

from kvstore_kube.apiserver.endpoints.resources import ResourceRequest
from kvstore_kube.apiserver.proxy.forwarding import (
    CHUNK_BYTES,
    CREDENTIALS,
    HOP_BY_HOP,
    Headers,
    forwarded,
    upgraded,
    without,
)
from kvstore_kube.apiserver.proxy.link_rewriting import rewrite_links, rewrite_url
from kvstore_kube.apiserver.proxy.node_logs import kubelet_url
from kvstore_kube.apiserver.proxy.upgrades import Destination, wants_upgrade
from kvstore_kube.apiserver.registry.reading import get
from kvstore_kube.apiserver.storage.codec import object_of
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.errors import bad_request, service_unavailable
from kvstore_kube.kube_api.objects import JsonObject, integer_at, list_at, string_at

_ENDPOINTS = BY_PLURAL["", "v1", "endpoints"]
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
    is_read = request.http.method in ("GET", "HEAD")
    if is_read and not request.info.rest and not request.http.path.endswith("/"):
        query = f"?{request.http.query_string}" if request.http.query_string else ""
        location = {"Location": f"{request.http.rel_url.raw_path}/{query}"}
        return web.Response(status=HTTPStatus.MOVED_PERMANENTLY, headers=location)
    name = Name.read(request.info.name)
    call = replace(request.call(), name=name.name, subresource="")
    entry = await get(call, None)
    found = object_of(entry.value, entry.revision)
    match request.resource.plural:
        case "nodes":
            base = kubelet_url(found, is_tls=request.context.kubelet_tls is not None)
            if name.port:
                base = f"{name.scheme or 'http'}://{urlsplit(base).hostname}:{name.port}"
        case "pods":
            base = f"{name.scheme or 'http'}://{_pod_address(found, name.port)}"
        case _:
            endpoints = await get(replace(call, resource=_ENDPOINTS), None)
            object_ = object_of(endpoints.value, endpoints.revision)
            base = f"{name.scheme or 'http'}://{_service_address(found, object_, name.port)}"
    return await _pass_on(request, base)


def _pod_address(pod: JsonObject, port: str) -> str:
    """Return a pod's `IP:port`; the port defaults to its first container port, or 80."""
    address = string_at(pod, "status", "podIP")
    if not address:
        raise bad_request("address not allowed")
    ports = [
        integer_at(one, "containerPort")
        for container in list_at(pod, "spec", "containers")
        for one in list_at(container, "ports")
    ]
    return f"{address}:{_port_number(pod, port) if port else (ports[0] if ports else 80)}"


def _port_number(pod: JsonObject, port: str) -> int:
    """Return the port's number; it may be given by number or by name.

    Raises:
        ApiError: 503; no port has this name.
    """
    if port.isdecimal():
        return int(port)
    for container in list_at(pod, "spec", "containers"):
        for one in list_at(container, "ports"):
            if one.get("name") == port:
                return integer_at(one, "containerPort")
    try:
        return socket.getservbyname(port, "tcp")
    except OSError:
        raise service_unavailable(f"error trying to reach service: unknown port {port}") from None


def _service_address(service: JsonObject, endpoints: JsonObject, wanted: str) -> str:
    """Return a ready endpoint of a service.

    Raises:
        ApiError: 503; there is none, or no such port.
    """
    name = string_at(service, "metadata", "name")
    ports = list_at(service, "spec", "ports")
    named = [
        string_at(one, "name")
        for one in ports
        if wanted in (string_at(one, "name"), str(integer_at(one, "port")))
        or (not wanted and len(ports) == 1)
    ]
    if not named:
        raise service_unavailable(f'no service port "{wanted}" found for service "{name}"')
    for subset in list_at(endpoints, "subsets"):
        for port in list_at(subset, "ports"):
            if string_at(port, "name") == named[0] and list_at(subset, "addresses"):
                address = string_at(subset["addresses"][0], "ip")
                return f"{address}:{integer_at(port, 'port')}"
    raise service_unavailable(f'no endpoints available for service "{name}"')


async def _pass_on(request: ResourceRequest, base: str) -> web.StreamResponse:
    """Forward the request to `base`, and stream the response back."""
    http = request.http
    path = "/".join(quote(part, safe="") for part in request.info.rest)
    path += "/" if path and http.path.endswith("/") else ""
    url = URL(f"{base}/{path}?{http.query_string}".rstrip("?"), encoded=True)
    is_kubelet = request.resource.plural == "nodes"
    tls = (request.context.kubelet_tls if is_kubelet else None) or _unverified_tls()
    headers = [("X-Forwarded-Uri", http.path)]
    if wants_upgrade(http):
        headers += without(http.headers.items(), CREDENTIALS | {"host"})
        to = Destination(base, url.raw_path_qs, tls if base.startswith("https") else None)
        return await upgraded(http, to, headers)
    headers += without(http.headers.items(), CREDENTIALS | HOP_BY_HOP)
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
