"""RPC metrics: counts by method and status code, and latencies."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence

from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from kvstore.base.errors import Code
from kvstore.base.histogram import Histogram
from kvstore.rpc.call import Method, UnaryMethod
from kvstore.server.metrics.families import counter, counters, histograms
from kvstore.server.net.listener import Listener
from kvstore.wire.grpc.tallies import Tallies, Tally

_CLIENT_STREAMS = frozenset(("LeaseKeepAlive", "ServerReflectionInfo", "Watch"))
"""The bidirectional streaming methods. The health service's Watch is not one of them."""
_STREAM_APIS = {
    "/etcdserverpb.Lease/LeaseKeepAlive": "lease-keepalive",
    "/etcdserverpb.Watch/Watch": "watch",
}
"""The streams whose failures etcd counts, with its labels for them."""


def _code_name(code: int) -> str:
    """Return Go's name of a status code, such as `DeadlineExceeded`."""
    if code == Code.OK:
        return "OK"
    if code == Code.CANCELLED:
        return "Canceled"
    return "".join(word.capitalize() for word in Code(code).name.split("_"))


_CODES = {int(code): _code_name(code) for code in Code}


class RpcCollector(Collector):
    """Turns the RPC counters into metrics.

    Prometheus's `rate` misses the first failure of a kind if its series appears only then. So, as
    in etcd, `rows` exports every method and status from the start. These are a thousand series,
    which it formats without the client library, for speed.
    """

    def __init__(
        self, methods: Mapping[str, Method], tallies: Tallies, listeners: Sequence[Listener]
    ) -> None:
        """`listeners` is read at each scrape, so the caller may add to it later."""
        self._tallies = tallies
        self._listeners = listeners
        self._labels = {path: _labels(path, method) for path, method in sorted(methods.items())}
        self._label_texts = {
            path: ",".join(f'{name}="{value}"' for name, value in labels.items())
            for path, labels in self._labels.items()
        }
        self._unused = {path: _handled(labels, []) for path, labels in self._label_texts.items()}
        """The rows of each method while it has not been called, which is true of most."""

    def rows(self) -> bytes:
        """Return the counters of calls and messages in the Prometheus text format."""
        by_path: dict[str, list[Tally]] = {}
        for path, _, tally in self._tallies.items():
            by_path.setdefault(path, []).append(tally)
        lines: list[str] = []
        for name, help_text, attribute in (
            ("started", "Number of RPCs started.", "started"),
            ("msg_received", "Number of gRPC messages received.", "received"),
            ("msg_sent", "Number of gRPC messages sent.", "sent"),
        ):
            lines += _header(f"grpc_server_{name}_total", help_text)
            for path, labels in self._label_texts.items():
                count = sum(_count(tally, attribute) for tally in by_path.get(path, ()))
                lines.append(f"grpc_server_{name}_total{{{labels}}} {count}\n")
        lines += _header("grpc_server_handled_total", "Number of RPCs completed, by status code.")
        for path, labels in self._label_texts.items():
            lines.append(_handled(labels, by_path[path]) if path in by_path else self._unused[path])
        return "".join(lines).encode()

    def collect(self) -> Iterable[Metric]:
        """Yield the metrics that `rows` does not cover."""
        for direction in ("received", "sent"):
            yield counter(
                f"etcd_network_client_grpc_{direction}_bytes_total",
                f"Number of bytes {direction} on gRPC client connections.",
                sum(getattr(listener, f"bytes_{direction}") for listener in self._listeners),
            )
        tallies = list(self._tallies.items())
        by_version: Counter[tuple[str, str]] = Counter()
        failures: Counter[tuple[str, str]] = Counter()
        for path, version, tally in tallies:
            by_version["stream" if tally.is_stream else "unary", version] += tally.started
            if path in _STREAM_APIS:
                failures["receive", _STREAM_APIS[path]] += _failures(tally)
        yield counters(
            "etcd_server_client_requests_total",
            "Number of client requests, by the client's API version.",
            ("type", "client_api_version"),
            sorted(by_version.items()),
        )
        yield counters(
            "etcd_network_server_stream_failures_total",
            "Number of streams that failed, not counting cancellation by the client.",
            ("Type", "API"),
            sorted(failures.items()),
        )
        if any(tally.clock is not None for _, _, tally in tallies):
            yield histograms(
                "grpc_server_handling_seconds",
                "Latency of RPCs.",
                ("grpc_method", "grpc_service", "grpc_type"),
                self._times(tallies),
            )

    def _times(
        self, tallies: Iterable[tuple[str, str, Tally]]
    ) -> Iterator[tuple[tuple[str, ...], Histogram]]:
        merged: dict[str, Histogram] = {}
        for path, _, tally in tallies:
            total = merged.setdefault(path, Histogram(tally.seconds.bounds))
            total.sum += tally.seconds.sum
            total.counts = [
                mine + more for mine, more in zip(total.counts, tally.seconds.counts, strict=True)
            ]
        for path, total in merged.items():
            yield tuple(self._labels[path].values()), total


def _header(name: str, help_text: str) -> tuple[str, str]:
    return f"# HELP {name} {help_text}\n", f"# TYPE {name} counter\n"


def _handled(labels: str, tallies: list[Tally]) -> str:
    ended = dict.fromkeys(_CODES, 0)
    for tally in tallies:
        for code, count in tally.by_code():
            ended[code] = ended.get(code, 0) + count
    return "".join(
        f'grpc_server_handled_total{{grpc_code="{name}",{labels}}} {ended[code]}\n'
        for code, name in _CODES.items()
    )


def _labels(path: str, method: Method) -> dict[str, str]:
    _, service, name = path.split("/")
    kind = "unary"
    if not isinstance(method, UnaryMethod):
        is_both = name in _CLIENT_STREAMS and not service.startswith("grpc.health.")
        kind = "bidi_stream" if is_both else "server_stream"
    return {"grpc_method": name, "grpc_service": service, "grpc_type": kind}


def _count(tally: Tally, attribute: str) -> int:
    if attribute == "received" and not tally.is_stream:
        return tally.started  # a unary call has exactly one request
    count: int = getattr(tally, attribute)
    return count


def _failures(tally: Tally) -> int:
    return sum(n for code, n in tally.by_code() if code not in (Code.OK, Code.CANCELLED))
