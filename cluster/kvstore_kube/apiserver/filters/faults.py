"""Injects faults into authorized resource requests, and serves `/kvstore/faults`."""

import asyncio
import logging
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from itertools import count

from aiohttp import web

from kvstore_kube.apiserver.authorization.rbac import action_of
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.endpoints.resources import read_body
from kvstore_kube.apiserver.endpoints.responses import error_response, object_response
from kvstore_kube.apiserver.exchange import Exchange, Filter, Handler, Lines
from kvstore_kube.apiserver.filters import disturbances, fault_rules
from kvstore_kube.apiserver.filters.facts import (
    BUILT_IN_USER,
    CONNECTS,
    FAULT_ANNOTATION,
    check_admin,
    client_of,
)
from kvstore_kube.apiserver.filters.fault_rules import Fault, InvalidFault, Spec
from kvstore_kube.apiserver.listener import Listener
from kvstore_kube.apiserver.request.info import is_true
from kvstore_kube.kube_api.errors import (
    ApiError,
    bad_request,
    conflict,
    method_not_allowed,
    not_found,
)

logger = logging.getLogger(__name__)

PATH = "/kvstore/faults"
FAULTS_MAX = 100
_OF_WATCHES = ("delay-watch", "expire-watch")
_OF_REQUESTS = tuple(kind for kind in fault_rules.KINDS if kind not in _OF_WATCHES)
_BACKLOG_S = 0.05
"""After a delay, events pass for this long: they have piled up meanwhile."""
_REOPEN_S = 0.1


@dataclass(slots=True, eq=False)
class _Watch:
    exchange: Exchange
    waiting: asyncio.Timeout | None = None
    """Set while the watch waits for an event or is held, so that it can be interrupted."""
    is_expired: bool = False

    def expire(self) -> None:
        self.is_expired = True
        if self.waiting is not None:
            self.waiting.reschedule(0)


class Faults(Filter):
    """The faults that have been added. Of those that hit a request, the oldest applies."""

    def __init__(self, context: ServerContext, listener: Callable[[], Listener]) -> None:
        self._context = context
        self._listener = listener
        self._faults: dict[Fault, asyncio.Event] = {}
        """Each with the event of its removal, which releases what it holds."""
        self._numbers = count(1)
        self._watches: dict[_Watch, None] = {}
        self._is_down = asyncio.Event()
        self._down_s = 0.0

    async def run(self) -> None:
        """End each restart, until cancelled. Then release all that is held."""
        try:
            while True:
                await self._is_down.wait()
                await asyncio.sleep(self._down_s)
                try:
                    await self._listener().open()
                except OSError as error:  # some connection has been given the port meanwhile
                    logger.warning("cannot listen again yet", extra={"error": str(error)})
                    self._down_s = _REOPEN_S
                else:
                    self._is_down.clear()
        finally:
            self._remove(*self._faults)

    # --- adding and removing

    async def serve(self, exchange: Exchange) -> web.StreamResponse | None:
        """List, add or remove faults."""
        http, path = exchange.http, exchange.info.path.rstrip("/")
        if path != PATH and not path.startswith(f"{PATH}/"):
            return None
        check_admin(exchange, self._context.rbac)
        number = path[len(PATH) + 1 :]
        if http.method == "POST" and not number:
            return await self._add(exchange)
        if http.method not in {"GET", "DELETE"}:
            raise method_not_allowed()
        found = [fault for fault in self._faults if number in ("", str(fault.id))]
        if number and not found:
            raise not_found("faults", "", number)
        if http.method == "DELETE":
            self._remove(*found)
        items = [fault.to_json() for fault in found]
        return object_response(http, items[0] if number else {"items": items})

    def _remove(self, *faults: Fault) -> None:
        for fault in faults:
            self._faults.pop(fault).set()

    async def _add(self, exchange: Exchange) -> web.Response:
        spec = self._checked(await read_body(exchange.http))
        if len(self._faults) >= FAULTS_MAX:
            spent = next((fault for fault in self._faults if fault.is_spent), None)
            if spent is None:
                raise bad_request(f"there are {FAULTS_MAX} faults: remove some")
            self._remove(spent)
        fault = Fault(next(self._numbers), spec)
        self._faults[fault] = asyncio.Event()
        if fault.spec.kind == "expire-watch":
            for watch in self._watches:
                if not watch.is_expired and self._is_hit(fault, watch.exchange):
                    watch.expire()
        is_restart = fault.spec.kind == "restart" and not fault.spec.is_scoped
        if is_restart:
            fault.hits = fault.spec.count or 1
            await self._restart(fault, spared=exchange.http.transport)
        response = object_response(exchange.http, fault.to_json(), code=HTTPStatus.CREATED)
        if is_restart:
            response.force_close()
        return response

    def _checked(self, body: bytes) -> Spec:
        try:
            spec = fault_rules.parse(body)
        except InvalidFault as error:
            raise bad_request(f"invalid fault: {error}") from None
        # A misspelled resource would hit nothing, and the test would pass for no reason.
        part = spec.resource.partition("/")[2]
        if not any(
            spec.names_resource(resource.group, resource.plural)
            and (not part or resource.subresource(part))
            for resource in self._context.resources.discovered()
        ):
            raise bad_request(f"invalid fault: resource: {spec.resource} is not served")
        return spec

    # --- requests

    def _is_hit(self, fault: Fault, exchange: Exchange) -> bool:
        client = client_of(exchange)
        return (
            exchange.http.transport is not None  # a client that has gone must not use up a count
            and (bool(fault.spec.client) or client.user != BUILT_IN_USER)
            and fault.spec.selects(exchange.info, client)
            and fault.draw()
        )

    def _hitting(self, exchange: Exchange, kinds: tuple[str, ...]) -> Fault | None:
        faults: Iterator[Fault] = (fault for fault in self._faults if fault.spec.kind in kinds)
        found = next((fault for fault in faults if self._is_hit(fault, exchange)), None)
        if found is not None:
            exchange.annotations[FAULT_ANNOTATION] = found.spec.kind
        return found

    async def around(self, proceed: Handler, exchange: Exchange) -> web.StreamResponse:
        """Serve a request, or do to it what a fault says."""
        info, user = exchange.info, exchange.user
        if info.verb == "watch":
            exchange.relay = partial(self._relay, _Watch(exchange))
        is_exposed = (
            self._faults
            and info.is_resource
            and info.subresource not in CONNECTS
            and user is not None
            and self._context.rbac.allows(user, action_of(info))
        )
        fault = self._hitting(exchange, _OF_REQUESTS) if is_exposed else None
        if fault is None:
            return await proceed(exchange)
        try:
            await read_body(exchange.http)  # while there is still a connection
        except ApiError as error:
            return error_response(exchange.http, error)
        return await self._suffer(proceed, exchange, fault)

    async def _suffer(
        self, proceed: Handler, exchange: Exchange, fault: Fault
    ) -> web.StreamResponse:
        http, info, kind = exchange.http, exchange.info, fault.spec.kind
        response: web.StreamResponse
        if kind in {"lose-response", "restart"}:
            response = await proceed(exchange)
            await (self._restart(fault) if kind == "restart" else self._hold(fault))
        elif kind == "delay-request":
            await disturbances.answer_early(http, disturbances.timeout_response(http))
            if http.transport is not None:
                http.transport.close()
            await self._hold(fault)
            return await proceed(exchange)
        else:
            await self._hold(fault)
            if kind == "slow-request":
                return await proceed(exchange)
            if kind == "conflict":
                return error_response(http, conflict(info.resource, info.group, info.name))
            if kind == "error":
                code = fault.spec.code or HTTPStatus.INTERNAL_SERVER_ERROR
                return error_response(http, disturbances.injected_error(code))
            response = disturbances.timeout_response(http)
        if http.transport is not None:
            http.transport.abort()
        return response

    async def _hold(self, fault: Fault) -> None:
        """Wait for the fault's duration, or until it is removed."""
        if (removed := self._faults.get(fault)) is not None:
            with suppress(TimeoutError):
                async with asyncio.timeout(fault.spec.duration_s):
                    await removed.wait()

    async def _restart(self, fault: Fault, *, spared: object = None) -> None:
        """Look like a server that was killed and starts again, but keep faults and report."""
        if not self._is_down.is_set():
            await self._listener().close(spared=spared)
            self._down_s = fault.spec.duration_s or 0
            self._is_down.set()

    # --- watches

    async def _relay(self, watch: _Watch, lines: Lines) -> Lines:
        """Pass on the events of a watch, unless a fault holds them back or drops them."""
        exchange, loop = watch.exchange, asyncio.get_running_loop()
        query = exchange.http.query
        is_resumed = query.get("resourceVersion", "0") not in {"", "0"} and not is_true(
            query.get("sendInitialEvents", "")
        )
        # A watch that begins with the current state cannot be too old.
        watch.is_expired = is_resumed and self._hitting(exchange, ("expire-watch",)) is not None
        self._watches[watch] = None
        passes_until = 0.0
        try:
            while not watch.is_expired:
                async with asyncio.timeout(None) as watch.waiting:
                    chunk = await anext(lines, None)
                    if chunk is None:
                        return
                    if loop.time() >= passes_until and (
                        fault := self._hitting(exchange, ("delay-watch",))
                    ):
                        await self._hold(fault)
                        passes_until = loop.time() + _BACKLOG_S if fault in self._faults else 0.0
                watch.waiting = None
                if not watch.is_expired:
                    yield chunk
        except TimeoutError:
            if not watch.is_expired:
                raise
        finally:
            del self._watches[watch]
        exchange.annotations[FAULT_ANNOTATION] = "expire-watch"
        yield disturbances.GONE_LINE
