"""Validates a container's probes and lifecycle hooks."""

import re

from kvstore_kube.kube_api.field_errors import forbidden, invalid, required
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.validation.fields import NEGATIVE
from kvstore_kube.kube_api.validation.rules import Errors, among, in_range, needed, port_errors

PROBES = ("livenessProbe", "readinessProbe", "startupProbe")
_HANDLERS = ("exec", "httpGet", "tcpSocket", "grpc", "sleep")
_COUNTS = (
    *("initialDelaySeconds", "timeoutSeconds", "periodSeconds", "successThreshold"),
    "failureThreshold",
)
_GRACE = "terminationGracePeriodSeconds"
_HEADER = "[-A-Za-z0-9]+"
_BAD_HEADER = (
    "a valid HTTP header must consist of alphanumeric characters or '-' (e.g. 'X-Header-Name',"
    f" regex used for validation is '{_HEADER}')"
)
_LINUX_SIGNALS = (
    "ABRT ALRM BUS CHLD CLD CONT FPE HUP ILL INT IO IOT KILL PIPE POLL PROF PWR QUIT SEGV STKFLT"
    " STOP SYS TERM TRAP TSTP TTIN TTOU URG USR1 USR2 VTALRM WINCH XCPU XFSZ RTMIN RTMAX"
)
_SIGNALS = {
    "windows": ["SIGKILL", "SIGTERM"],
    "linux": sorted(
        [f"SIG{name}" for name in _LINUX_SIGNALS.split()]
        + [f"SIGRTMIN+{number}" for number in range(1, 16)]
        + [f"SIGRTMAX-{number}" for number in range(1, 15)]
    ),
}


def probe_errors(container: JsonObject, path: str, spec: JsonObject) -> Errors:
    """Validate the hooks and probes of a container of the pod `spec`."""
    lifecycle, where = object_at(container, "lifecycle"), f"{path}.lifecycle"
    for name in ("postStart", "preStop"):
        if name in lifecycle:
            yield from _handler(lifecycle[name], f"{where}.{name}", spec)
    if "stopSignal" in lifecycle and "os" not in spec:
        why = "may not be set for containers with empty `spec.os.name`"
        yield forbidden(f"{where}.stopSignal", why)
    elif signals := _SIGNALS.get(string_at(spec, "os", "name")):
        yield from among(lifecycle, where, "stopSignal", signals)
    for name in PROBES:
        if name in container:
            is_readiness = name == "readinessProbe"
            yield from _probe(container[name], f"{path}.{name}", spec, is_readiness=is_readiness)


def _probe(probe: JsonObject, path: str, spec: JsonObject, *, is_readiness: bool) -> Errors:
    yield from _handler(probe, path, spec)
    for name in _COUNTS:
        if probe.get(name, 0) < 0:
            yield invalid(f"{path}.{name}", probe[name], NEGATIVE)
    grace, successes = probe.get(_GRACE), probe.get("successThreshold", 1)
    if grace is not None and grace <= 0:
        yield invalid(f"{path}.{_GRACE}", grace, "must be greater than 0")
    if is_readiness and grace is not None:
        yield invalid(f"{path}.{_GRACE}", grace, "must not be set for readinessProbes")
    if not is_readiness and successes != 1:
        yield invalid(f"{path}.successThreshold", successes, "must be 1")


def _handler(owner: JsonObject, path: str, spec: JsonObject) -> Errors:
    kinds = [kind for kind in _HANDLERS if kind in owner]
    if not kinds:
        yield required(path, "must specify a handler type")
        return
    action, where = owner[kinds[0]], f"{path}.{kinds[0]}"
    if kinds[0] == "exec":
        yield from needed(action, where, "command")
    elif kinds[0] == "sleep":
        grace = spec.get(_GRACE, 30)
        why = f"must be non-negative and less than terminationGracePeriodSeconds ({grace})"
        yield from in_range(where, action.get("seconds", 0), 0, grace, why)
    else:
        yield from port_errors(action.get("port"), f"{where}.port")
        yield from among(action, where, "mode", ("Plaintext", "TLS"))
    if kinds[0] == "httpGet":
        yield from _http(action, where)
    for kind in kinds[1:]:
        yield forbidden(f"{path}.{kind}", "may not specify more than 1 handler type")


def _http(action: JsonObject, path: str) -> Errors:
    yield from among(action, path, "scheme", ("HTTP", "HTTPS"))
    for name in (string_at(header, "name") for header in list_at(action, "httpHeaders")):
        if re.fullmatch(_HEADER, name) is None:
            yield invalid(f"{path}.httpHeaders", name, _BAD_HEADER)
    yield from among(action, path, "protocol", ("HTTP1", "HTTP2"))
    if action.get("protocol") != "HTTP2":
        return
    if action.get("scheme") != "HTTP":
        yield invalid(f"{path}.protocol", "HTTP2", "is only supported with HTTP (H2C)")
    elif action.get("host"):
        yield invalid(f"{path}.host", action["host"], 'must be empty when `protocol` is "HTTP2"')
