"""Forwards a client's request to another server, and streams the response back."""

from collections.abc import Awaitable, Callable, Iterable

import aiohttp
from aiohttp import web
from yarl import URL

from kvstore_kube.apiserver.authentication.impersonation import HEADER_PREFIX
from kvstore_kube.apiserver.endpoints.web_sockets import SUBPROTOCOLS, offered_protocols
from kvstore_kube.apiserver.proxy.upgrades import (
    BackendUnreachable,
    Destination,
    NotUpgraded,
    relay_upgrade,
)
from kvstore_kube.kube_api.errors import ApiError, service_unavailable

CHUNK_BYTES = 64 * 1024
_DIAL_TIMEOUT_S = 10.0
HOP_BY_HOP = frozenset(
    {
        *("connection", "keep-alive", "proxy-authenticate", "proxy-authorization", "te"),
        *("trailer", "transfer-encoding", "upgrade", "host"),
    }
)
_CREDENTIALS = frozenset({"authorization", SUBPROTOCOLS.lower()})
_ADDED_BY_AIOHTTP = ("accept", "accept-encoding", "content-type", "user-agent")
"""Headers that aiohttp must not add when the client did not send them."""

Headers = list[tuple[str, str]]
Begin = Callable[[aiohttp.ClientResponse], Awaitable[tuple[Headers, bytes]]]
"""Returns the headers of our response, and any part of the body that it has already read."""


def without(headers: Iterable[tuple[str, str]], names: frozenset[str]) -> Headers:
    """Return the headers whose lowercase names are not in `names`."""
    return [(name, value) for name, value in headers if name.lower() not in names]


def without_credentials(request: web.BaseRequest) -> Headers:
    """Return a request's headers, less its token and the user whom it impersonates."""
    kept = [
        (name, value)
        for name, value in without(request.headers.items(), _CREDENTIALS)
        if not name.lower().startswith(HEADER_PREFIX)
    ]
    if protocols := offered_protocols(request):
        kept.append((SUBPROTOCOLS, ", ".join(protocols)))
    return kept


async def _as_it_is(found: aiohttp.ClientResponse) -> tuple[Headers, bytes]:
    return without(found.headers.items(), HOP_BY_HOP), b""


async def forwarded(
    request: web.BaseRequest,
    url: URL,
    headers: Headers,
    connector: aiohttp.TCPConnector,
    begin: Begin = _as_it_is,
) -> web.StreamResponse:
    """Forward a request to `url` with the given headers, and stream the response back.

    Raises:
        ApiError: 503, the server is unreachable.
    """
    timeout = aiohttp.ClientTimeout(total=None, sock_connect=_DIAL_TIMEOUT_S)
    response: web.StreamResponse | None = None
    try:
        async with (
            aiohttp.ClientSession(
                connector=connector,
                timeout=timeout,
                auto_decompress=False,
                skip_auto_headers=_ADDED_BY_AIOHTTP,
            ) as http,
            http.request(
                request.method,
                url,
                headers=headers,
                data=request.content if request.can_read_body else None,
                allow_redirects=False,
            ) as found,
        ):
            response = web.StreamResponse(status=found.status, reason=found.reason)
            kept, start = await begin(found)
            for name, value in kept:
                response.headers.add(name, value)
            await response.prepare(request)
            await response.write(start)
            async for chunk in found.content.iter_chunked(CHUNK_BYTES):
                await response.write(chunk)
    except aiohttp.ClientError as error:
        if response is None or not response.prepared:
            raise _unreachable(error) from error
        if request.transport is not None:
            request.transport.close()  # the client must not take the part for the whole
    assert response is not None, "prepared or raised"
    return response


async def upgraded(
    request: web.BaseRequest, to: Destination, headers: Headers
) -> web.StreamResponse:
    """Forward an upgrade request, and relay the upgraded connection."""
    try:
        return await relay_upgrade(request, to, headers)
    except NotUpgraded as refusal:
        return web.Response(status=refusal.code, text=refusal.text)
    except BackendUnreachable as error:
        raise _unreachable(error) from error


def _unreachable(error: Exception) -> ApiError:
    return service_unavailable(f"error trying to reach service: {error}")
