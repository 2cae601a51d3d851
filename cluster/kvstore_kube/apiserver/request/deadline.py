"""The deadline of a request, which covers queuing, the upload, admission and the store."""

import asyncio
from collections.abc import Awaitable, Mapping
from http import HTTPStatus

from aiohttp import web

from kvstore_kube.apiserver.request.info import RequestInfo
from kvstore_kube.kube_api.errors import ApiError, bad_request
from kvstore_kube.kube_api.times import duration_s

CONNECTING = frozenset({"attach", "exec", "log", "portforward", "proxy"})
"""The subresources that last as long as the client wants."""


def timeout_of(info: RequestInfo, query: Mapping[str, str], timeout_s_max: float) -> float | None:
    """Return the seconds that a request may take; None if it is long-running.

    `?timeout=` can only shorten the server's limit.

    Raises:
        ApiError: 400.
    """
    if info.verb == "watch" or info.subresource in CONNECTING:
        return None
    try:
        wanted_s = duration_s(query.get("timeout") or "0")
    except ValueError as error:
        raise bad_request(f"invalid timeout specified in the request URL - {error}") from None
    return wanted_s if 0 < wanted_s < timeout_s_max else timeout_s_max


async def within(
    timeout_s: float | None, request: web.BaseRequest, serving: Awaitable[web.StreamResponse]
) -> web.StreamResponse:
    """Return the response of `serving`, or cancel it. A write may take effect nevertheless.

    Raises:
        ApiError: 504.
    """
    deadline = asyncio.timeout(timeout_s)
    try:
        async with deadline:
            return await serving
    except TimeoutError:
        if not deadline.expired():
            raise
    if request.writer.output_size and request.transport is not None:
        request.transport.abort()  # the client must not take the part that it has for the whole
    message = "Timeout: request did not complete within the allotted timeout"
    raise ApiError(HTTPStatus.GATEWAY_TIMEOUT, "Timeout", message, details={})
