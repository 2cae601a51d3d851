"""`componentstatuses`: the health of the control plane's components, probed on each request."""

import asyncio
import os

import aiohttp
from aiohttp import web

from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.endpoints.resources import ResourceRequest
from kvstore_kube.apiserver.endpoints.responses import object_response
from kvstore_kube.apiserver.registry.selecting import Selection, selection
from kvstore_kube.apiserver.request.options import list_options
from kvstore_kube.apiserver.storage.store import RpcError, Store, Tls, connect
from kvstore_kube.kube_api.built_in import LEASES
from kvstore_kube.kube_api.errors import method_not_allowed, not_found
from kvstore_kube.kube_api.field_selectors import METADATA_NAME
from kvstore_kube.kube_api.go_fields import zero_metadata
from kvstore_kube.kube_api.objects import JsonObject, integer_at, string_at
from kvstore_kube.kube_api.times import unix_of

_PORTS = {"controller-manager": 10257, "scheduler": 10259}
"""The components' localhost ports, as in kube-apiserver."""
_TIMEOUT_S = 2.0
OK = "ok"


class ComponentStatuses:
    """Checks the store's members, the controller manager and the scheduler."""

    def __init__(self, context: ServerContext, endpoints: str, tls: Tls | None) -> None:
        self._context = context
        self._endpoints = {f"etcd-{n}": endpoint for n, endpoint in enumerate(endpoints.split(","))}
        self._tls = tls

    async def serve(self, request: ResourceRequest) -> web.StreamResponse:
        """Serve a get or list of component statuses.

        Raises:
            ApiError: 404, 405.
        """
        verb, name = request.info.verb, request.info.name
        if verb not in request.resource.verbs:
            raise method_not_allowed()
        presenter = request.presenter(request.form)
        if verb == "get":
            if name not in _PORTS and name not in self._endpoints:
                raise not_found(request.resource.kind.lower(), "", name)
            shown = presenter.shown(await self._status(name))
        else:
            wanted = list_options(request.http.query, is_watch=False)
            chosen = selection(request.resource, wanted.label_selector, wanted.field_selector)
            names = [name for name in (*_PORTS, *self._endpoints) if _selects(chosen, name)]
            shown = presenter.shown_list(await asyncio.gather(*map(self._status, names)))
        return object_response(request.http, shown, form=request.form)

    async def _status(self, name: str) -> JsonObject:
        is_store = name in self._endpoints
        probe = self._store(self._endpoints[name]) if is_store else self._component(name)
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                message = await probe
        except TimeoutError:
            message = "context deadline exceeded"
        is_healthy = message == OK
        condition = {"type": "Healthy", "status": str(is_healthy), "message": message}
        return {
            "kind": "ComponentStatus",
            "apiVersion": "v1",
            "metadata": {"name": name} | zero_metadata(),
            "conditions": [condition],
        }

    async def _store(self, endpoint: str) -> str:
        async with connect(endpoint, tls=self._tls) as client:
            try:
                await Store(client, clock=self._context.clock).revision()
            except RpcError as error:
                return error.message
        return OK

    async def _component(self, name: str) -> str:
        """Return a component's health: OK if its leader lease is current, else probe its port."""
        if self._leads(f"kube-{name}"):
            return OK
        port = _PORTS[name]
        url = f"https://127.0.0.1:{port}/healthz"
        try:
            async with aiohttp.ClientSession() as http, http.get(url, ssl=False) as response:
                return OK if response.ok else f"unhealthy http status code: {response.status}"
        except aiohttp.ClientConnectorError as error:
            why = os.strerror(error.os_error.errno or 0).lower()
            return f'Get "{url}": dial tcp 127.0.0.1:{port}: connect: {why}'
        except (aiohttp.ClientError, OSError) as error:
            return f'Get "{url}": {error}'

    def _leads(self, name: str) -> bool:
        entry = self._context.find(LEASES, "kube-system", name)
        spec = {} if entry is None else entry.decoded().get("spec") or {}
        renewed = string_at(spec, "renewTime")
        lasts_s = integer_at(spec, "leaseDurationSeconds")
        return bool(renewed) and unix_of(renewed) + lasts_s > self._context.clock.unix()


def _selects(chosen: Selection, name: str) -> bool:
    """Whether the selectors match a status, which has no labels and no field but its name."""
    fields = {METADATA_NAME: name}
    return chosen.labels.matches({}) and chosen.fields.matches(lambda field: fields.get(field, ""))
