"""Runs the `exec` section of a kubeconfig: a program that prints a token or a certificate."""

import asyncio
import os
import signal
import ssl
import sys
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from math import inf
from subprocess import DEVNULL, PIPE

import msgspec

from kvstore_kube.informer.api import Unreachable
from kvstore_kube.kube_api.objects import JsonObject, object_at, string_at

API_VERSIONS = ("client.authentication.k8s.io/v1", "client.authentication.k8s.io/v1beta1")
INTERACTIVE_MODES = ("Never", "IfAvailable", "Always")
TIMEOUT_S = 30.0
INTERACTIVE_TIMEOUT_S = 300.0
_STDERR_TIMEOUT_S = 2.0
_OUTPUT_BYTES_MAX = 1024 * 1024
_SHOWN_CHARS_MAX = 1000
_STDOUT, _STDERR = 1, 2
_TRY_IT = "Run it in a terminal to check it, or to log in again"


class CredentialPluginFailed(Unreachable):
    """A kubeconfig's `exec` program gave no credentials, so no request was sent."""


@dataclass(frozen=True, slots=True)
class Credential:
    """What a plugin has printed."""

    token: str = field(repr=False)
    tls: ssl.SSLContext | None
    """Presents the plugin's certificate, if it gave one."""
    expires_at: float
    """In Unix time."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CredentialPlugin:
    """A program that speaks the ExecCredential protocol."""

    command: tuple[str, ...] = field(repr=False)
    environment: Mapping[str, str] = field(repr=False)
    api_version: str
    interactive_mode: str
    install_hint: str
    cluster: JsonObject | None
    """What `provideClusterInfo` tells it."""
    tls_with: Callable[[bytes, bytes], ssl.SSLContext]
    """Returns the cluster's TLS context for a certificate and its key."""

    async def run(self) -> Credential:
        """Return a new credential. Cancellation kills the program.

        Raises:
            CredentialPluginFailed: it is missing, fails, takes too long, or prints something else.
        """
        has_terminal = sys.stdin is not None and not sys.stdin.closed and sys.stdin.isatty()
        is_interactive = has_terminal and self.interactive_mode != "Never"
        if self.interactive_mode == "Always" and not is_interactive:
            raise self._failed("needs a terminal", "Use one, or another interactiveMode")
        try:
            printed = await self._output(is_interactive=is_interactive)
        except (OSError, ValueError) as error:
            remedy = self.install_hint or "Install it, or correct exec.command in the kubeconfig"
            raise self._failed(f"cannot be started: {error}", remedy) from error
        try:
            return self._parsed(printed)
        except (ValueError, ssl.SSLError) as error:  # never show the output: it may be secret
            raise self._failed(f"printed no valid ExecCredential: {error}") from None

    async def _output(self, *, is_interactive: bool) -> bytes:
        spec = {
            "interactive": is_interactive,
            **({"cluster": self.cluster} if self.cluster else {}),
        }
        info = {"kind": "ExecCredential", "apiVersion": self.api_version, "spec": spec}
        told = {"KUBERNETES_EXEC_INFO": msgspec.json.encode(info).decode()}
        process, output = await asyncio.get_running_loop().subprocess_exec(
            _Output,
            *self.command,
            stdin=None if is_interactive else DEVNULL,
            stderr=None if is_interactive else PIPE,
            env={**os.environ, **self.environment, **told},
            start_new_session=not is_interactive,
        )
        timeout_s = INTERACTIVE_TIMEOUT_S if is_interactive else TIMEOUT_S
        try:
            async with asyncio.timeout(timeout_s):
                await output.is_complete.wait()
            if process.get_returncode() and not is_interactive:  # the cause may be on its way
                await asyncio.wait([output.stderr_closed], timeout=_STDERR_TIMEOUT_S)
        except TimeoutError:
            raise self._failed(f"did not finish in {timeout_s:g} s{output.complaint()}") from None
        finally:
            if process.get_returncode() is None and not is_interactive and sys.platform != "win32":
                with suppress(ProcessLookupError):  # it has just exited
                    os.killpg(process.get_pid(), signal.SIGKILL)  # a script's children too
                await output.has_exited.wait()
            process.close()
        if output.is_too_long:
            raise self._failed(f"printed more than {_OUTPUT_BYTES_MAX} bytes")
        if status := process.get_returncode():
            raise self._failed(f"exited with status {status}{output.complaint()}")
        return bytes(output.printed[_STDOUT])

    def _parsed(self, printed: bytes) -> Credential:
        document = msgspec.json.decode(printed)
        for name, expected in (("kind", "ExecCredential"), ("apiVersion", self.api_version)):
            if string_at(document, name) != expected:
                raise ValueError(f"its {name} is not {expected}")
        token, certificate, key, expiry = (
            string_at(object_at(document, "status"), name)
            for name in ("token", "clientCertificateData", "clientKeyData", "expirationTimestamp")
        )
        if not (token or certificate or key):
            raise ValueError("it has neither a token nor a certificate")
        if not token.isprintable():
            raise ValueError("its token has a line break or a control character")
        return Credential(
            token,
            self.tls_with(certificate.encode(), key.encode()) if certificate or key else None,
            datetime.fromisoformat(expiry).timestamp() if expiry else inf,
        )

    def _failed(self, cause: str, remedy: str = _TRY_IT) -> CredentialPluginFailed:
        return CredentialPluginFailed(
            f"the credential plugin {self.command[0]} {cause.rstrip('.')}. {remedy}"
        )


class _Output(asyncio.SubprocessProtocol):
    """Collects what a plugin prints, up to a limit."""

    def __init__(self) -> None:
        self.printed = {_STDOUT: bytearray(), _STDERR: bytearray()}
        self.is_too_long = False
        self.has_exited = asyncio.Event()
        self.is_complete = asyncio.Event()
        """Does not wait for the end of stderr, which a daemon of the plugin may inherit."""
        self.stderr_closed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._has_closed_stdout = False

    def pipe_data_received(self, fd: int, data: bytes) -> None:
        if len(self.printed[fd]) + len(data) <= _OUTPUT_BYTES_MAX:
            self.printed[fd] += data
        elif fd == _STDOUT:
            self.is_too_long = True
            self.is_complete.set()

    def pipe_connection_lost(self, fd: int, exc: Exception | None) -> None:
        self._has_closed_stdout |= fd == _STDOUT
        if fd == _STDERR:
            self.stderr_closed.set_result(None)
        self._check()

    def process_exited(self) -> None:
        self.has_exited.set()
        self._check()

    def _check(self) -> None:
        if self._has_closed_stdout and self.has_exited.is_set():
            self.is_complete.set()

    def complaint(self) -> str:
        """Return the end of its standard error, to be appended to a message."""
        text = " ".join(self.printed[_STDERR].decode(errors="replace").split())
        return f": {text[-_SHOWN_CHARS_MAX:]}" if text else ""
