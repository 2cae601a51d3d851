"""A blocking client for an API server's faults and report, for tests and the command line."""

import asyncio
import builtins
import http
import json
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from urllib.parse import urlencode

from kvstore_kube.informer.connection import Connection
from kvstore_kube.informer.credential_plugin import CredentialPluginFailed

_TIMEOUT_S = 30.0
_RETRY_S = 0.05


class ControlFailed(RuntimeError):
    """The API server has refused a request about faults or the report."""


class _Control:
    feature = ""

    def __init__(self, connection: Callable[[], Connection], *, wait_s: float = _TIMEOUT_S) -> None:
        """Wait up to `wait_s` for a server that refuses connections, as it does in a `restart`."""
        self._connection = connection
        self._wait_s = wait_s

    async def _exchange(self, method: str, path: str, body: object) -> tuple[int, str]:
        import aiohttp  # slow to import, and most tests have no faults or report

        from kvstore_kube.informer.transport import Transport, described

        transport, deadline = Transport(self._connection()), time.monotonic() + self._wait_s
        headers = {"Content-Type": "application/json", "User-Agent": "kvstore"}
        timeout = aiohttp.ClientTimeout(total=_TIMEOUT_S)
        async with aiohttp.ClientSession(
            connector=transport.connector(1), timeout=timeout
        ) as session:
            while True:
                try:
                    async with transport.request(
                        session, method, path, headers, json=body
                    ) as response:
                        return response.status, (await response.read()).decode(errors="replace")
                except aiohttp.ClientConnectorError as error:
                    cause = error.__cause__ or error
                    if (
                        not isinstance(cause, ConnectionRefusedError)
                        or time.monotonic() >= deadline
                    ):
                        raise cause from None
                except aiohttp.ClientError as error:
                    raise ConnectionError(described(error)) from error
                except CredentialPluginFailed as error:
                    raise ControlFailed(str(error)) from error
                await asyncio.sleep(_RETRY_S)

    def _send(self, method: str, suffix: str = "", body: object = None) -> str:
        """Return the body of the response.

        Raises:
            ControlFailed: the response is an error.
            OSError: there is none.
        """
        exchange = self._exchange(method, f"/kvstore/{self.feature}{suffix}", body)
        with ThreadPoolExecutor(1) as thread:  # the caller's may have a running event loop
            status, text = thread.submit(asyncio.run, exchange).result()
        if status < http.HTTPStatus.BAD_REQUEST:
            return text
        try:
            message = json.loads(text)["message"]
        except (ValueError, KeyError, TypeError):
            message = f"{status} {text.strip()[:200]}"
        if status == http.HTTPStatus.NOT_FOUND and not suffix.startswith("/"):
            message = (
                f"the API server was started without --{self.feature}"
                f" (for envtest, KVSTORE_KUBE_{self.feature.upper()}=1;"
                f" for KubeCluster, {self.feature}=True)"
            )
        raise ControlFailed(message)


class Faults(_Control):
    """The faults that an API server injects. Each method may raise `ControlFailed`."""

    feature = "faults"

    def add(  # noqa: PLR0913  # one parameter per field
        self,
        kind: str,
        *,
        client: str | None = None,
        verbs: Sequence[str] | None = None,
        resource: str | None = None,
        namespace: str | None = None,
        name: str | None = None,
        after: int | None = None,
        count: int | None = None,
        probability: float | None = None,
        seed: int | None = None,
        seconds: float | None = None,
        code: int | None = None,
    ) -> int:
        """Add a fault, and return its id. docs/guides/testing_controllers.md lists the kinds."""
        scope = {"client": client, "verbs": verbs, "resource": resource, "namespace": namespace}
        choice = {"name": name, "after": after, "count": count, "probability": probability}
        fields = {"kind": kind, **scope, **choice, "seed": seed, "seconds": seconds, "code": code}
        body = {field: value for field, value in fields.items() if value is not None}
        return int(json.loads(self._send("POST", body=body))["id"])

    def hits(self, fault: int) -> int:
        """Return how often a fault has been injected."""
        return int(json.loads(self._send("GET", f"/{fault}"))["hits"])

    def list(self) -> builtins.list[dict[str, Any]]:
        """Return the faults, each with its `id` and `hits`."""
        return list(json.loads(self._send("GET"))["items"])

    def remove(self, fault: int) -> None:
        """Remove a fault, which releases what it holds back."""
        self._send("DELETE", f"/{fault}")

    def clear(self) -> None:
        """Remove all faults."""
        self._send("DELETE")


class Report(_Control):
    """What the clients of an API server have done. Each method may raise `ControlFailed`.

    A change that a client has made to an object `repeats` times is reported as a loop.
    """

    feature = "report"

    def get(self, *, repeats: int | None = None, reset: bool = False) -> dict[str, Any]:
        """Return the report, with the keys `clients`, `loops`, `rbac` and `truncated`."""
        return dict(json.loads(self._read("json", repeats, reset=reset)))

    def text(self, *, repeats: int | None = None, reset: bool = False) -> str:
        """Return the report as text."""
        return self._read("text", repeats, reset=reset)

    def reset(self) -> None:
        """Start again."""
        self._send("DELETE")

    def _read(self, form: str, repeats: int | None, *, reset: bool) -> str:
        query = {"format": form} | ({} if repeats is None else {"repeats": str(repeats)})
        return self._send("DELETE" if reset else "GET", f"?{urlencode(query)}")
