"""`componentstatuses`: the health of the control plane's components, probed on each request."""

import asyncio
import os

import aiohttp
from aiohttp import web

from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.endpoints.answers import answer_object
from kvstore_kube.apiserver.endpoints.objects_api import Asked
from kvstore_kube.apiserver.endpoints.options import list_options
from kvstore_kube.apiserver.registry.selecting import Selection, selection
from kvstore_kube.apiserver.storage.store import RpcError, Store, Tls, connect
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.errors import method_not_allowed, not_found
from kvstore_kube.kube_api.field_selectors import METADATA_NAME
from kvstore_kube.kube_api.objects import JsonObject, integer_at, string_at
from kvstore_kube.kube_api.times import unix_of

_LEASES = BY_PLURAL["coordination.k8s.io", "v1", "leases"]
_PORTS = {"controller-manager": 10257, "scheduler": 10259}
"""The components' localhost ports, as in kube-apiserver."""
_TIMEOUT_S = 2.0
OK = "ok"


class ComponentStatuses:
    """Checks the store's members, the controller manager and the scheduler."""

    def __init__(self, context: ServerContext, endpoints: str, tls: Tls | None) -> None:
        self._context = context
        self._endpoints = {f"etcd-{n}": one for n, one in enumerate(endpoints.split(","))}
        self._tls = tls

    async def serve(self, asked: Asked) -> web.StreamResponse:
        """Serve a get or list of component statuses.

        Raises:
            ApiError: 404, 405.
        """
        verb, name = asked.info.verb, asked.info.name
        if verb not in asked.resource.verbs:
            raise method_not_allowed()
        presenter = asked.presenter(asked.form)
        if verb == "get":
            if name not in _PORTS and name not in self._endpoints:
                raise not_found(asked.resource.kind.lower(), "", name)
            shown = presenter.shown(await self._status(name))
        else:
            wanted = list_options(asked.http.query, is_watch=False)
            chosen = selection(asked.resource, wanted.label_selector, wanted.field_selector)
            names = [one for one in (*_PORTS, *self._endpoints) if _selects(chosen, one)]
            shown = presenter.shown_list(await asyncio.gather(*map(self._status, names)))
        return answer_object(asked.http, shown, form=asked.form)

    async def _status(self, name: str) -> JsonObject:
        is_store = name in self._endpoints
        asking = self._store(self._endpoints[name]) if is_store else self._component(name)
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                message = await asking
        except TimeoutError:
            message = "context deadline exceeded"
        is_well = message == OK
        condition = {"type": "Healthy", "status": str(is_well), "message": message}
        return {
            "kind": "ComponentStatus",
            "apiVersion": "v1",
            "metadata": {"name": name, "creationTimestamp": None},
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
            async with aiohttp.ClientSession() as http, http.get(url, ssl=False) as answer:
                return OK if answer.ok else f"unhealthy http status code: {answer.status}"
        except aiohttp.ClientConnectorError as error:
            why = os.strerror(error.os_error.errno or 0).lower()
            return f'Get "{url}": dial tcp 127.0.0.1:{port}: connect: {why}'
        except (aiohttp.ClientError, OSError) as error:
            return f'Get "{url}": {error}'

    def _leads(self, name: str) -> bool:
        entry = self._context.find(_LEASES, "kube-system", name)
        spec = {} if entry is None else entry.decoded().get("spec") or {}
        renewed = string_at(spec, "renewTime")
        lasts_s = integer_at(spec, "leaseDurationSeconds")
        return bool(renewed) and unix_of(renewed) + lasts_s > self._context.clock.unix()


def _selects(chosen: Selection, name: str) -> bool:
    """Whether the selectors match a status, which has no labels and no field but its name."""
    fields = {METADATA_NAME: name}
    return chosen.labels.matches({}) and chosen.fields.matches(lambda one: fields.get(one, ""))
