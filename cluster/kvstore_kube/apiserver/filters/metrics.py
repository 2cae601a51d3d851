"""Counts requests under kube-apiserver's labels, and serves `/metrics`.

A label's value is never a client's own text: what is not served is counted under empty labels.
"""

import asyncio
import logging
from collections.abc import Awaitable
from http import HTTPStatus
from typing import TYPE_CHECKING

from aiohttp import web

from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.exchange import Exchange, Filter, Handler
from kvstore_kube.apiserver.filters.facts import CONNECTS, WRITES, is_long_running, size_of
from kvstore_kube.apiserver.filters.measurements import Labels, Measurements
from kvstore_kube.apiserver.lazy_import import LazyModule
from kvstore_kube.apiserver.request.negotiation import APPLY_YAML
from kvstore_kube.apiserver.storage.store import RpcError
from kvstore_kube.kube_api.errors import method_not_allowed

if TYPE_CHECKING:
    from kvstore_kube.apiserver.filters import metrics_text
else:
    metrics_text = LazyModule("kvstore_kube.apiserver.filters.metrics_text")

logger = logging.getLogger(__name__)

_STORE_TIMEOUT_S = 1.0
_METHODS = frozenset({"GET", "POST", "PUT", "PATCH", "DELETE"})
_PATHS = frozenset({"/healthz", "/livez", "/readyz", "/version", "/metrics", "/api", "/apis"})


class Metrics(Filter):
    """Measures every request."""

    def __init__(self, context: ServerContext) -> None:
        self._context = context
        self.measurements = Measurements()

    async def around(self, proceed: Handler, exchange: Exchange) -> web.StreamResponse:
        """Count the request; a long-running one when it ends."""
        measured, info, clock = self.measurements, exchange.info, self._context.clock
        series = measured.series(self._labels(exchange))
        is_long = is_long_running(info)
        kind = "mutating" if info.verb in WRITES else "readOnly"
        series.open += is_long
        measured.in_flight[kind] += not is_long
        began = clock.monotonic()
        try:
            response = await proceed(exchange)
        finally:
            series.open -= is_long
            measured.in_flight[kind] -= not is_long
        series.codes[response.status] += 1
        series.durations_s.observe(clock.monotonic() - began)
        if info.verb in {"get", "list"} and not is_long:
            series.sizes_bytes.observe(size_of(response))
        for admission, duration_s in exchange.admissions:
            measured.admitted(admission, duration_s)
        return response

    def _labels(self, exchange: Exchange) -> Labels:
        info, http = exchange.info, exchange.http
        verb = "GET" if http.method == "HEAD" else http.method
        if verb not in _METHODS:
            return Labels("other")
        resource = self._context.resources.find(info.group, info.version, info.resource)
        if resource is None or (info.subresource and not resource.subresource(info.subresource)):
            return Labels(verb, subresource=info.path if info.path in _PATHS else "")
        if info.subresource in CONNECTS:
            verb = "CONNECT"
        elif info.verb in {"list", "watch"}:
            verb = info.verb.upper()
        elif verb == "PATCH" and http.headers.get("Content-Type") == APPLY_YAML:
            verb = "APPLY"
        is_single = info.name or info.verb == "create"
        scope = "resource" if is_single else "namespace" if info.namespace else "cluster"
        dry_run = http.query.get("dryRun", "")
        return Labels(
            verb,
            info.group,
            info.version,
            info.resource,
            info.subresource,
            scope,
            "apiserver",
            dry_run if dry_run in {"", "All"} else "invalid",
        )

    async def serve(self, exchange: Exchange) -> web.StreamResponse | None:
        """Serve `/metrics` and `/metrics/slis`."""
        if exchange.info.path not in {"/metrics", "/metrics/slis"}:
            return None
        if exchange.info.verb not in {"get", "head"}:
            raise method_not_allowed()
        store = self._context.store
        if exchange.info.path == "/metrics":
            size_bytes = await _if_answered(store.size_bytes())
            body = metrics_text.metrics(self.measurements, self._context, size_bytes)
        else:
            has_store = await _if_answered(store.revision()) is not None
            body = metrics_text.slis(self.measurements, has_store=has_store)
        headers = {"Content-Type": "text/plain; version=0.0.4; charset=utf-8"}
        return web.Response(status=HTTPStatus.OK, body=body, headers=headers)


async def _if_answered(call: Awaitable[int]) -> int | None:
    """Return the store's answer, or None: the other metrics matter most while it is down."""
    try:
        async with asyncio.timeout(_STORE_TIMEOUT_S):
            return await call
    except (RpcError, TimeoutError) as error:
        logger.warning("the metrics lack an answer of the store", extra={"error": repr(error)})
        return None
