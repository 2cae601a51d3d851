"""Probes and metrics in every phase, also while no member runs."""

from typing import Final
from urllib.parse import parse_qs

from kvstore.base.phase import Phase
from kvstore.rpc.http.endpoints import METRICS_TYPE, NOT_FOUND, PROBE_PATHS, health_response
from kvstore.server.lifecycle.loop import Lifecycle
from kvstore.wire.http import HttpHandler, HttpRequest, HttpResponse, Respond

_METRIC: Final = "kvstore_member_phase"


def phase_metric(current: Phase) -> bytes:
    """Render the metric by hand, since prometheus_client is slow to import."""
    lines = [f"# HELP {_METRIC} Whether the process is in this phase.", f"# TYPE {_METRIC} gauge"]
    lines += [f'{_METRIC}{{phase="{phase}"}} {int(phase is current)}' for phase in Phase]
    return "".join(f"{line}\n" for line in lines).encode()


def serve_in_phase(
    lifecycle: Lifecycle, member: HttpHandler | None, request: HttpRequest, respond: Respond
) -> None:
    """Pass a request to the handler of the `member`, unless the phase decides the response."""
    if member is None or (request.path == "/readyz" and lifecycle.phase is Phase.STOPPING):
        respond(_response(lifecycle.phase, request))
    else:
        member(request, respond)


def _response(phase: Phase, request: HttpRequest) -> HttpResponse:
    """Report a process that is alive, and not ready."""
    if request.path not in PROBE_PATHS:
        return NOT_FOUND
    if request.path == "/metrics":
        return HttpResponse(status=200, body=phase_metric(phase), content_type=METRICS_TYPE)
    if request.path == "/health":
        is_liveness = parse_qs(request.query).get("serializable") == ["true"]
        return health_response("" if is_liveness else phase.upper())
    if request.path.startswith("/livez"):
        return HttpResponse(status=200, body=b"ok\n")
    return HttpResponse(status=503, body=f"[-]phase failed: {phase}\n\n".encode())
