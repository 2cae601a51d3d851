"""Records what each client does, and serves it at `/kvstore/report`."""

from collections import Counter
from http import HTTPStatus

from aiohttp import web

from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.endpoints.responses import object_response, text_response
from kvstore_kube.apiserver.exchange import Exchange, Filter, Handler
from kvstore_kube.apiserver.filters import report_text
from kvstore_kube.apiserver.filters.facts import (
    FAULT_ANNOTATION,
    WRITES,
    Client,
    check_admin,
    client_of,
    object_of,
    shown,
)
from kvstore_kube.apiserver.filters.loops import Loops, Target
from kvstore_kube.apiserver.filters.rbac_usage import RbacUsage
from kvstore_kube.apiserver.filters.report_text import COUNTS
from kvstore_kube.kube_api.errors import bad_request, method_not_allowed, qualified
from kvstore_kube.kube_api.objects import JsonObject, string_at

PATH = "/kvstore/report"
ROWS_MAX = 10_000
"""The limit on combinations of client, verb and resource."""
REPEATS_DEFAULT = 10
_REPEATS_DIGITS_MAX = 9
_REVIEWS = frozenset({"authentication.k8s.io", "authorization.k8s.io"})
_PERIODIC = frozenset({"events", "events.events.k8s.io", "leases.coordination.k8s.io"})
"""Resources whose objects are meant to be rewritten."""


class Report(Filter):
    """The resource requests since the last reset."""

    def __init__(self, context: ServerContext) -> None:
        self._context = context
        self.reset()

    def reset(self) -> None:
        """Forget everything."""
        self._rows: dict[tuple[Client, str, str], Counter[str]] = {}
        self._is_truncated = False
        self._loops = Loops()
        self._usage = RbacUsage(self._context.rbac)
        self._context.rbac.observer = self._usage.observe

    async def around(self, proceed: Handler, exchange: Exchange) -> web.StreamResponse:
        """Count a request when it arrives, since a watch may outlast the test."""
        info = exchange.info
        if not info.is_resource:
            return await proceed(exchange)
        client, resource = client_of(exchange), qualified(info.resource, info.group)
        part = f"{resource}/{info.subresource}" if info.subresource else resource
        row = self._row((client, shown(info.verb), shown(part)))
        row["requests"] += 1
        response = await proceed(exchange)
        row["faults"] += FAULT_ANNOTATION in exchange.annotations
        if response.status >= HTTPStatus.BAD_REQUEST:
            is_conflict = object_of(response).get("reason") == "Conflict"
            row["conflicts" if is_conflict else "errors"] += 1
        elif _is_write(exchange):
            row["writes"] += 1
            if resource not in _PERIODIC:
                self._note_write(exchange, client, resource, object_of(response))
        return response

    def _row(self, key: tuple[Client, str, str]) -> Counter[str]:
        if key not in self._rows and len(self._rows) >= ROWS_MAX:
            self._is_truncated = True
            return Counter()
        return self._rows.setdefault(key, Counter())

    def _note_write(
        self, exchange: Exchange, client: Client, resource: str, obj: JsonObject
    ) -> None:
        info = exchange.info
        served = self._context.resources.find(info.group, info.version, info.resource)
        if served is None or info.verb not in {"create", "update", "patch"}:
            return
        name = info.name or string_at(obj, "metadata", "name")
        target = Target(resource, info.namespace if served.is_namespaced else "", name)
        if obj.get("kind") == served.kind:
            self._loops.written(target, client, obj, is_create=info.verb == "create")
        elif info.verb != "create":  # the response is a Scale, or has only the metadata
            self._loops.count(target, client, (f"({info.subresource or 'unknown'})",))

    def to_json(self, repeats_min: int = REPEATS_DEFAULT) -> JsonObject:
        """Return the report; a change that is repeated `repeats_min` times is a loop."""
        clients: dict[Client, list[JsonObject]] = {}
        for (client, verb, resource), row in self._rows.items():
            counts = {name: row[name] for name in COUNTS}
            clients.setdefault(client, []).append({"resource": resource, "verb": verb, **counts})
        return {
            "clients": [
                client._asdict()
                | {name: sum(row[name] for row in rows) for name in COUNTS}
                | {"resources": sorted(rows, key=lambda row: (row["resource"], row["verb"]))}
                for client, rows in sorted(clients.items())
            ],
            "loops": self._loops.found(repeats_min),
            "rbac": self._usage.to_json(),
            "truncated": self._is_truncated or self._loops.is_truncated or self._usage.is_truncated,
        }

    async def serve(self, exchange: Exchange) -> web.StreamResponse | None:
        """Return the report; for DELETE, also reset it."""
        http = exchange.http
        if exchange.info.path.rstrip("/") != PATH:
            return None
        check_admin(exchange, self._context.rbac)
        if http.method not in {"GET", "DELETE"}:
            raise method_not_allowed()
        form = http.query.get("format", "json")
        repeats = http.query.get("repeats", str(REPEATS_DEFAULT))
        if form not in {"json", "text"}:
            raise bad_request("format: must be json or text")
        if not (repeats.isdecimal() and len(repeats) <= _REPEATS_DIGITS_MAX and int(repeats)):
            raise bad_request("repeats: must be a positive integer")
        report = self.to_json(int(repeats))
        if http.method == "DELETE":
            self.reset()
        if form == "text":
            return text_response(report_text.text(report))
        return object_response(http, report)


def _is_write(exchange: Exchange) -> bool:
    info = exchange.info
    return (
        info.verb in WRITES and info.group not in _REVIEWS and "dryRun" not in exchange.http.query
    )
