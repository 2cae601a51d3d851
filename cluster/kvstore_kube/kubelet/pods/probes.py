"""Startup, readiness and liveness probes."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Protocol
from urllib.parse import urljoin, urlsplit

import aiohttp
import grpc
from grpc import aio

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.objects import (
    JsonObject,
    JsonValue,
    integer_at,
    list_at,
    member,
    object_at,
    string_at,
)
from kvstore_kube.kubelet.pods.pod_lifecycle import Health
from kvstore_kube.kubelet.runtime.interface import CannotStart
from kvstore_kube.kubelet.sandbox.container_config import expanded

logger = logging.getLogger(__name__)

_HTTP_OK = range(200, 400)
_REDIRECTS = (301, 302, 303, 307, 308)
_REDIRECTS_MAX = 10
_GRPC_METHOD = "/grpc.health.v1.Health/Check"
_GRPC_SERVICE_BYTES_MAX = 127
_SERVING = b"\x08\x01"


@dataclass(frozen=True, slots=True)
class Probe:
    """A probe's interval, timeout and thresholds."""

    spec: JsonObject
    delay_s: int
    period_s: int
    timeout_s: int
    successes: int
    failures: int


def probe_of(container: JsonObject, kind: str) -> Probe | None:
    """Parse a container's `startupProbe`, `readinessProbe` or `livenessProbe`."""
    spec = member(container, kind)
    if not isinstance(spec, dict):
        return None
    return Probe(
        spec,
        integer_at(spec, "initialDelaySeconds"),
        integer_at(spec, "periodSeconds", default=10) or 10,
        integer_at(spec, "timeoutSeconds", default=1) or 1,
        integer_at(spec, "successThreshold", default=1) or 1,
        integer_at(spec, "failureThreshold", default=3) or 3,
    )


class Tally:
    """Counts one probe's consecutive results; `is_good` flips when a threshold is reached."""

    def __init__(self, probe: Probe, *, is_good: bool) -> None:
        self.probe = probe
        self._successes = 0
        self._failures = 0
        self.is_good = is_good
        self.has_failed = False
        """Whether the probe has ever reached its failure threshold."""

    def count(self, *, succeeded: bool) -> None:
        """Record one result."""
        self._successes = self._successes + 1 if succeeded else 0
        self._failures = 0 if succeeded else self._failures + 1
        if self._successes >= self.probe.successes:
            self.is_good = True
        if self._failures >= self.probe.failures:
            self.is_good = False
            self.has_failed = True


class Prober(Protocol):
    """Executes probes against one container."""

    async def probe(self, probe: Probe) -> str | None:
        """Probe once, within `probe.timeout_s`. Return the error message, or None on success.

        Raises:
            CannotStart: the runtime could not start the probe's command.
        """
        ...


class ContainerHealth:
    """Runs the probes of one container run, and tracks their results.

    They start from `adopted`, the results that an earlier kubelet has reported, if any.
    """

    def __init__(
        self,
        container: JsonObject,
        prober: Prober,
        changed: Callable[[], None],
        failed: Callable[[str, str], None],
        adopted: Health | None = None,
    ) -> None:
        self._prober = prober
        self._changed = changed
        self._failed = failed
        known = adopted or Health(is_started=False, is_ready=False)
        startup = probe_of(container, "startupProbe")
        readiness = probe_of(container, "readinessProbe")
        liveness = probe_of(container, "livenessProbe")
        self._startup = Tally(startup, is_good=known.is_started) if startup else None
        self._readiness = Tally(readiness, is_good=known.is_ready) if readiness else None
        self._liveness = Tally(liveness, is_good=True) if liveness else None

    @property
    def failed_probe(self) -> JsonObject | None:
        """The spec of the failed probe that requires killing the container, if any."""
        if self._startup is not None and self._startup.has_failed:
            return self._startup.probe.spec
        if self._liveness is not None and not self._liveness.is_good:
            return self._liveness.probe.spec
        return None

    @property
    def health(self) -> Health:
        """The current probe results."""
        is_started = self._startup is None or self._startup.is_good
        is_ready = is_started and (self._readiness is None or self._readiness.is_good)
        return Health(is_started, is_ready, self.failed_probe is not None)

    async def run(self, started_s_ago: float = 0.0) -> None:
        """Run the startup probe until it passes, then the other probes until canceled.

        Initial delays count from the start of the container.
        """
        started_at = asyncio.get_running_loop().time() - max(started_s_ago, 0.0)
        if self._startup is not None and not self._startup.is_good:
            await self._loop("Startup", self._startup, started_at, until_good=True)
        async with asyncio.TaskGroup() as tasks:
            for kind, tally in (("Readiness", self._readiness), ("Liveness", self._liveness)):
                if tally is not None:
                    tasks.create_task(self._loop(kind, tally, started_at))

    async def _loop(
        self, kind: str, tally: Tally, started_at: float, *, until_good: bool = False
    ) -> None:
        probe = tally.probe
        await asyncio.sleep(max(started_at + probe.delay_s - asyncio.get_running_loop().time(), 0))
        while True:
            before = self.health
            try:
                why = await self._prober.probe(probe)
                tally.count(succeeded=why is None)
            except CannotStart as error:  # as in Kubernetes, it says nothing about the container
                why = f"{error.message} (not counted)"
            if why is not None:
                self._failed(kind, why)
            if self.health != before:
                self._changed()
            if until_good and (tally.is_good or tally.has_failed):
                return
            await asyncio.sleep(probe.period_s)


Exec = Callable[[list[str], float], Awaitable[tuple[int, str]]]
"""Runs a command in the container; returns its exit code and output."""


class NetworkProber:
    """Executes HTTP, TCP, gRPC and exec probes."""

    def __init__(self, pod_ip: str, container: JsonObject, execute: Exec) -> None:
        self._pod_ip = pod_ip
        self._container = container
        self._execute = execute

    async def probe(self, probe: Probe) -> str | None:
        """Probe once."""
        try:
            async with asyncio.timeout(probe.timeout_s):
                return await self._probe(probe)
        except CannotStart:
            raise
        except TimeoutError:
            return f"timed out after {probe.timeout_s}s"
        except aiohttp.ClientConnectorError as error:
            return str(error.os_error)
        except (OSError, aiohttp.ClientError) as error:
            return str(error) or type(error).__name__
        except Exception as error:  # no error may stop the probe loop
            logger.exception("unexpected error in a probe")
            return str(error) or type(error).__name__

    async def _probe(self, probe: Probe) -> str | None:
        if action := object_at(probe.spec, "exec"):
            # As in Kubernetes, only literal values count.
            env = {
                variable["name"]: string_at(variable, "value")
                for variable in list_at(self._container, "env")
            }
            command = [expanded(str(word), env) for word in list_at(action, "command")]
            code, output = await self._execute(command, probe.timeout_s)
            return None if code == 0 else output or f"exit code {code}"
        if action := object_at(probe.spec, "httpGet"):
            status = await http_status(action, self.host(action), self.port(action))
            is_good = status in _HTTP_OK
            return None if is_good else f"HTTP probe failed with statuscode: {status}"
        if action := object_at(probe.spec, "tcpSocket"):
            _, writer = await asyncio.open_connection(self.host(action), self.port(action))
            writer.close()
            return None
        action = object_at(probe.spec, "grpc")
        return await _grpc_check(
            f"{self._pod_ip}:{self.port(action)}", string_at(action, "service")
        )

    def host(self, action: JsonObject) -> str:
        """Return an action's host, which defaults to the pod IP."""
        return string_at(action, "host") or self._pod_ip

    def port(self, action: JsonObject) -> int:
        """Return an action's port number, resolving a named container port.

        Raises:
            OSError: the container has no port of that name.
        """
        wanted: JsonValue = action.get("port")
        if isinstance(wanted, int):
            return wanted
        for port in list_at(self._container, "ports"):
            if string_at(port, "name") == wanted:
                return integer_at(port, "containerPort")
        raise OSError(f"couldn't find port {wanted}")


async def http_status(action: JsonObject, host: str, port: int) -> int:
    """Send the GET request of a probe or hook, and return the response status.

    Certificates are not verified, and only redirects to the same host are followed.

    Raises:
        OSError, aiohttp.ClientError: there was no response, or too many redirects.
    """
    scheme = (string_at(action, "scheme") or "HTTP").lower()
    path = string_at(action, "path") or "/"
    headers = {
        string_at(header, "name"): string_at(header, "value")
        for header in list_at(action, "httpHeaders")
    }
    connector = aiohttp.TCPConnector(ssl=False)  # TLS without verification, so no trust store
    url = f"{scheme}://{host}:{port}{path if path.startswith('/') else '/' + path}"
    async with aiohttp.ClientSession(
        connector=connector, headers={"User-Agent": f"kube-probe/{release.current()}"}
    ) as http:
        for _ in range(_REDIRECTS_MAX + 1):
            async with http.get(url, headers=headers, allow_redirects=False) as response:
                status, further = (
                    response.status,
                    urljoin(url, response.headers.get("Location", "")),
                )
            if status not in _REDIRECTS or urlsplit(further).hostname != urlsplit(url).hostname:
                return status
            url = further
    raise OSError(f"stopped after {_REDIRECTS_MAX} redirects")


async def _grpc_check(address: str, service: str) -> str | None:
    """Call grpc.health.v1.Health/Check, encoding its small messages by hand."""
    if len(service.encode()) > _GRPC_SERVICE_BYTES_MAX:
        return f"the name of the service has more than {_GRPC_SERVICE_BYTES_MAX} bytes"
    request = b"\x0a" + bytes([len(service.encode())]) + service.encode() if service else b""
    async with aio.insecure_channel(address, [("grpc.enable_http_proxy", 0)]) as channel:
        check: aio.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(_GRPC_METHOD)
        try:
            response = await check(request)
        except grpc.RpcError as error:
            return str(error)
    return None if response == _SERVING else "service unhealthy (responded with NOT_SERVING)"
