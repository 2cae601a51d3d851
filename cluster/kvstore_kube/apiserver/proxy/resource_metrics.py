"""Serves `metrics.k8s.io` from the kubelets' `/metrics/resource`, in place of metrics-server.

A kubelet is scraped only when a request needs it, so an idle cluster does no work.
"""

import asyncio
import logging
import math
from dataclasses import dataclass, field

import aiohttp
from aiohttp import web

from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.endpoints.resources import ResourceRequest
from kvstore_kube.apiserver.endpoints.responses import object_response
from kvstore_kube.apiserver.proxy.node_logs import kubelet_url
from kvstore_kube.apiserver.registry.selecting import selection
from kvstore_kube.apiserver.request.options import list_options
from kvstore_kube.kube_api import resource_metrics
from kvstore_kube.kube_api.built_in import NODES
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.errors import method_not_allowed, not_found, resource_not_found
from kvstore_kube.kube_api.objects import JsonObject, string_at
from kvstore_kube.kube_api.resource_metrics import GROUP, Key, Reading, Usage

logger = logging.getLogger(__name__)

FRESH_S = 5.0
"""How long the result of a scrape is reused, even if it failed."""
WINDOW_S_MAX = 60.0
"""An older scrape says little about the present, so two new ones are made."""
FIRST_WINDOW_S = 1.0
SCRAPE_TIMEOUT_S = 5.0
SCRAPE_BYTES_MAX = 1024 * 1024
SCRAPES_MAX = 64
_SHOWN = ("name", "namespace", "labels")


@dataclass(slots=True)
class _Scraped:
    """The last scrape of one node."""

    at: float = -math.inf
    readings: dict[Key, Reading] = field(default_factory=dict)
    usages: dict[Key, Usage] = field(default_factory=dict)
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)


class ResourceMetrics:
    """Serves NodeMetrics and PodMetrics. Only a pod's own node is believed about it."""

    def __init__(self, context: ServerContext) -> None:
        self._context = context
        self._nodes: dict[str, _Scraped] = {}
        self._scraping = asyncio.Semaphore(SCRAPES_MAX)

    async def serve(self, request: ResourceRequest) -> web.StreamResponse:
        """Serve a get or a list, which leaves out what cannot be measured.

        Raises:
            ApiError: 400, 404, 405.
        """
        info, resource = request.info, request.resource
        if info.subresource:
            raise resource_not_found()
        if info.verb not in resource.verbs:
            raise method_not_allowed()
        presenter = request.presenter(request.form)
        items = await self._measured(request)
        if info.name and not items:
            raise not_found(resource.kind.lower(), GROUP, info.name)
        shown = presenter.shown(items[0]) if info.name else presenter.shown_list(items)
        return object_response(request.http, shown, form=request.form)

    async def _measured(self, request: ResourceRequest) -> list[JsonObject]:
        resource, objects = request.resource, self._selected(request)
        is_pod = resource.is_namespaced
        path = ("spec", "nodeName") if is_pod else ("metadata", "name")
        self._nodes = {k: v for k, v in self._nodes.items() if self._context.find(NODES, "", k)}
        nodes = sorted({string_at(obj, *path) for obj in objects})
        by_node = dict(zip(nodes, await asyncio.gather(*map(self._usages, nodes)), strict=True))
        head = {"kind": resource.kind, "apiVersion": resource.api_version}
        items = []
        for obj in objects:
            usages = by_node[string_at(obj, *path)]
            if is_pod:
                fields = resource_metrics.pod_metrics(obj, usages)
            else:
                fields = resource_metrics.node_metrics(usages)
            if fields is not None:
                metadata = {k: v for k, v in obj["metadata"].items() if k in _SHOWN}
                metadata["creationTimestamp"] = self._context.now()
                items.append(head | {"metadata": metadata} | fields)
        return items

    def _selected(self, request: ResourceRequest) -> list[JsonObject]:
        """Return the Nodes or Pods that the request is about."""
        context, info = self._context, request.info
        stored = BY_PLURAL["", "v1", request.resource.plural]
        if info.name:
            entry = context.find(stored, info.namespace, info.name)
            return [] if entry is None else [entry.decoded()]
        wanted = list_options(request.http.query, is_watch=False)
        chosen = selection(stored, wanted.label_selector, wanted.field_selector)
        entries = context.cache.range(context.prefix(stored, info.namespace))
        return [entry.decoded() for entry in entries if chosen.selects(entry)]

    async def _usages(self, name: str) -> dict[Key, Usage]:
        entry = self._context.find(NODES, "", name)
        if entry is None:
            return {}
        last = self._nodes.setdefault(name, _Scraped())
        async with last.lock:
            age_s = self._context.clock.monotonic() - last.at
            if age_s < FRESH_S:
                return last.usages
            node = entry.decoded()
            before, now = last.readings, await self._scrape(node)
            if now and (not before or age_s > WINDOW_S_MAX):
                await asyncio.sleep(FIRST_WINDOW_S)
                before, now = now, await self._scrape(node)
            last.at, last.readings = self._context.clock.monotonic(), now
            last.usages = {
                key: usage
                for key, reading in now.items()
                if (usage := resource_metrics.usage(before.get(key), reading))
            }
            return last.usages

    async def _scrape(self, node: JsonObject) -> dict[Key, Reading]:
        """Return a kubelet's readings; none if it fails, so that the other nodes are served."""
        # Imported here, because most servers never need it and should start fast.
        from prometheus_client.parser import text_string_to_metric_families  # noqa: PLC0415

        url = f"{kubelet_url(node, is_tls=self._context.kubelet_tls is not None)}/metrics/resource"
        try:
            text, now = await self._read(url), self._context.clock.unix()
            return resource_metrics.readings(
                (sample.name, sample.labels, sample.value, float(sample.timestamp or now))
                for family in text_string_to_metric_families(text)
                for sample in family.samples
            )
        except (aiohttp.ClientError, OSError, ValueError, IndexError, OverflowError) as error:
            why = str(error) or type(error).__name__
            logger.warning("cannot scrape a kubelet", extra={"url": url, "error": why[:500]})
            return {}

    async def _read(self, url: str) -> str:
        body = bytearray()
        async with (
            self._scraping,
            aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(SCRAPE_TIMEOUT_S)) as http,
            http.get(url, ssl=self._context.kubelet_tls or True, allow_redirects=False) as found,
        ):
            found.raise_for_status()
            async for chunk in found.content.iter_any():
                body += chunk
                if len(body) > SCRAPE_BYTES_MAX:
                    raise ValueError(f"the response is larger than {SCRAPE_BYTES_MAX} bytes")
        return body.decode()
