"""Load generators. Each runs one `Loop` against one endpoint and returns a `Load`.

`go_client` runs the program in `go/`, which uses etcd's Go client on all members at once.
`etcd_benchmark` wraps etcd's tool of that name. `own_client` is a minimal gRPC client, built on
`connection`, `responses` and `frames`. `watchers` keeps watch streams open during a run.
"""

import ssl
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import NamedTuple, Self

from kvstore_bench.latencies import Latencies, counted


@dataclass(frozen=True, slots=True)
class Endpoint:
    """The server to send requests to."""

    address: str
    tls: ssl.SSLContext | None = None
    token: str = ""
    """The auth token to send with every call, if any."""


class Call(NamedTuple):
    """One unary gRPC call."""

    path: str
    """The gRPC method."""
    body: bytes
    """The framed request."""
    number: int = 0
    """Lets a `Conversation` match the response to its request."""


class Conversation(Iterator[Call], ABC):
    """A source of calls that depend on earlier responses."""

    @abstractmethod
    def handle_response(self, call: Call, response: bytes) -> None:
        """Process the serialized response to `call`.

        Raises:
            LoadFailed: the response is wrong.
        """


@dataclass(frozen=True, slots=True, kw_only=True)
class Loop:
    """The intensity and duration of a load."""

    in_flight: int
    arrivals_per_s: int = 0
    """If set, the loop is open and `in_flight` is ignored."""
    connections: int | None
    """Number of connections that share the requests evenly; None picks a small number."""
    warm_up_s: float
    seconds: float
    on_start: Callable[[], None]
    """Called after the warm-up, when measurement begins."""


class LoadFailed(Exception):
    """A request failed with a status other than OK, or the load generator itself failed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Load:
    """The results of one loop, excluding the warm-up.

    In a closed loop, latency is measured from when a request is sent. In an open loop, it is
    measured from when the request was due, which avoids coordinated omission.
    """

    operations: int
    seconds: float
    p50_ms: float
    p99_ms: float
    p999_ms: float
    max_ms: float
    latencies: Latencies
    """Histogram of all calls, so that rounds can be merged."""
    driver: str
    driver_cpu_us: float
    """The load generator's CPU time per operation; it shares the machine with the servers."""
    status_check: str
    """How the driver verified that every response was OK."""

    @classmethod
    def of(
        cls,
        took_us: list[int],
        *,
        seconds: float,
        driver: str,
        driver_cpu_s: float,
        status_check: str,
    ) -> Self:
        """Build the results from per-call latencies.

        Raises:
            LoadFailed: no call completed.
        """
        if not took_us:
            raise LoadFailed(f"no response in {seconds:.1f} s")
        took_us = sorted(took_us)
        operations = len(took_us)

        def percentile(share: float) -> float:
            return took_us[int(len(took_us) * share)] / 1000

        return cls(
            operations=operations,
            seconds=seconds,
            p50_ms=percentile(0.5),
            p99_ms=percentile(0.99),
            p999_ms=percentile(0.999),
            max_ms=took_us[-1] / 1000,
            latencies=counted(took_us),
            driver=driver,
            driver_cpu_us=driver_cpu_s * 1e6 / operations,
            status_check=status_check,
        )

    @property
    def rate(self) -> float:
        """Throughput in operations per second."""
        return self.operations / self.seconds
