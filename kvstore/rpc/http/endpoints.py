"""The health, version and metrics endpoints of the client port.

Response bodies, headers and the order of checks match etcd's, because scripts depend on them.
"""

import html
import json
import posixpath
from collections.abc import Callable, Mapping
from functools import partial
from urllib.parse import parse_qs, quote

from kvstore.base.errors import RpcError
from kvstore.base.version import ETCD_VERSION, STORAGE_VERSION
from kvstore.member import Member
from kvstore.rpc.http.health_checks import HealthChecks
from kvstore.rpc.services.maintenance import ALARM_NAMES
from kvstore.rpc.steps import run_step
from kvstore.wire.http import HttpHandler, HttpRequest, HttpResponse, Respond

VERSIONS = {"etcdserver": ETCD_VERSION, "etcdcluster": STORAGE_VERSION, "storage": STORAGE_VERSION}
"""The body of `/version`."""
_CHECK_PATHS = tuple(
    path
    for kind, names in HealthChecks.names.items()
    for path in (f"/{kind}", *(f"/{kind}/{name}" for name in names))
)
PROBE_PATHS = frozenset(("/health", "/metrics", *_CHECK_PATHS))
METRICS_TYPE = "text/plain; version=0.0.4; charset=utf-8"

NOT_FOUND = HttpResponse(
    status=404, body=b"404 page not found\n", headers={"x-content-type-options": "nosniff"}
)
_FAILED = HttpResponse(status=500, body=b"Internal Server Error\n")
_METHOD_NOT_ALLOWED = HttpResponse(
    status=405,
    body=b"Method Not Allowed\n",
    headers={"allow": "GET", "x-content-type-options": "nosniff"},
)


class HttpRoutes:
    """One route table for HTTP/1.1 and HTTP/2."""

    def __init__(
        self,
        member: Member,
        checks: HealthChecks,
        metrics: Callable[[], bytes],
        variables: Callable[[], Mapping[str, object]],
        gateway: HttpHandler | None,
    ) -> None:
        """`gateway` serves everything under `/v3/`; None disables it."""
        self._member = member
        self._checks = checks
        self._metrics = metrics
        self._variables = variables
        self._gateway = gateway
        self._probes: dict[str, HttpHandler] = {
            "/health": self._health,
            "/metrics": self._serve_metrics,
            **dict.fromkeys(_CHECK_PATHS, self._readiness),
        }
        self._routes: dict[str, HttpHandler] = {
            **self._probes,
            "/version": self._version,
            "/debug/vars": self._serve_variables,
        }

    def handle(self, request: HttpRequest, respond: Respond) -> None:
        """Route a request that arrived on the client port."""
        if (redirect := _redirect(request)) is not None:
            respond(redirect)
        elif self._gateway is not None and request.path.startswith(("/v3/", "/v3beta/")):
            run_step(partial(self._gateway, request, respond), lambda _: respond(_FAILED))
        else:
            self._dispatch(self._routes, request, respond)

    def handle_probe(self, request: HttpRequest, respond: Respond) -> None:
        """Route a request that arrived on a port for metrics and health only."""
        if (redirect := _redirect(request)) is not None:
            respond(redirect)
        else:
            self._dispatch(self._probes, request, respond)

    @staticmethod
    def refuse(_: HttpRequest, respond: Respond) -> None:
        """Respond with 404 on a port that serves only gRPC."""
        respond(NOT_FOUND)

    def _dispatch(
        self, routes: Mapping[str, HttpHandler], request: HttpRequest, respond: Respond
    ) -> None:
        route = routes.get(request.path)
        if route is None:
            respond(NOT_FOUND)
        elif request.method not in ("GET", "HEAD"):
            respond(_METHOD_NOT_ALLOWED)
        else:
            run_step(partial(route, request, respond), lambda _: respond(_FAILED))

    def _health(self, request: HttpRequest, respond: Respond) -> None:
        parameters = parse_qs(request.query)
        excluded = parameters.get("exclude", [])

        def report(problem: str) -> None:
            self._checks.count_health(is_healthy=not problem)
            respond(health_response(problem))

        for _, alarm in self._member.keyspace.tables.alarms.raised():
            if ALARM_NAMES[alarm] not in excluded:
                report(f"ALARM {ALARM_NAMES[alarm]}")
                return
        if parameters.get("serializable") == ["true"]:
            report("")
            return
        if self._member.consensus.leader is None:
            report("RAFT NO LEADER")
            return
        if self._member.is_recovering:
            report("RECOVERING")
            return

        def confirmed(error: RpcError | None) -> None:
            report("" if error is None else f"RANGE ERROR:{error.message}")

        self._member.read(confirmed)

    def _readiness(self, request: HttpRequest, respond: Respond) -> None:
        """Serve `/livez` or `/readyz`, or one of their individual checks."""
        _, kind, *rest = request.path.split("/")
        parameters = parse_qs(request.query, keep_blank_values=True)
        names = rest or [
            name for name in self._checks.names[kind] if name not in parameters.get("exclude", [])
        ]

        def done(lines: list[str], *, has_failed: bool) -> None:
            if has_failed:
                body, status = "".join(lines) + "\n", 503
            else:
                shown = "".join(lines) if "verbose" in parameters else ""
                body, status = f"{shown}ok\n", 200
            headers = {"x-content-type-options": "nosniff"}
            respond(HttpResponse(status=status, body=body.encode(), headers=headers))

        self._checks.run(kind, names, done)

    def _version(self, _: HttpRequest, respond: Respond) -> None:
        body = json.dumps(VERSIONS, separators=(",", ":")).encode()
        respond(HttpResponse(status=200, body=body, content_type="application/json"))

    def _serve_metrics(self, _: HttpRequest, respond: Respond) -> None:
        respond(HttpResponse(status=200, body=self._metrics(), content_type=METRICS_TYPE))

    def _serve_variables(self, _: HttpRequest, respond: Respond) -> None:
        variables = self._variables()
        lines = ",\n".join(
            f"{json.dumps(name)}: {json.dumps(value)}" for name, value in sorted(variables.items())
        )
        body = f"{{\n{lines}\n}}\n".encode()
        respond(HttpResponse(status=200, body=body, content_type="application/json; charset=utf-8"))


def _redirect(request: HttpRequest) -> HttpResponse | None:
    """Redirect a path with `//`, `.` or `..` to its canonical form, as Go's router does.

    A base URL with a trailing slash produces such paths. A 307 preserves the method and the body.
    """
    path = request.path
    if not path.startswith("/"):
        return None
    clean = posixpath.normpath("/" + path.lstrip("/"))
    if path.endswith("/") and clean != "/":
        clean += "/"
    if clean == path:
        return None
    # Quoted, because browsers read `/\name` as another host.
    location = quote(clean, safe="/%:@$&+,;=", encoding="latin-1")
    if request.query:
        location += f"?{request.query}"
    link = f'<a href="{html.escape(location)}">Temporary Redirect</a>.\n\n'
    return HttpResponse(
        status=307,
        body=link.encode() if request.method == "GET" else b"",
        content_type="text/html; charset=utf-8",
        headers={"location": location},
    )


def health_response(problem: str) -> HttpResponse:
    """Return the response to `/health`; a healthy one if `problem` is empty."""
    content = {"health": "false" if problem else "true", "reason": problem}
    body = json.dumps(content, separators=(",", ":")).encode()
    if problem:
        headers = {"x-content-type-options": "nosniff"}
        return HttpResponse(status=503, body=body + b"\n", headers=headers)
    return HttpResponse(status=200, body=body)
