"""Metrics of calls: how many began, how they ended, and how long they took."""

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

_CLIENT_STREAMS = frozenset(("LeaseKeepAlive", "Watch"))
"""Methods whose clients send any number of messages, but for the health service's."""
_STREAM_APIS = {
    "/etcdserverpb.Lease/LeaseKeepAlive": "lease-keepalive",
    "/etcdserverpb.Watch/Watch": "watch",
}
"""Streams whose failures etcd counts, with its names for them."""


def _code_name(code: int) -> str:
    """Return a status as Go writes it: `DeadlineExceeded`."""
    if code == Code.OK:
        return "OK"
    if code == Code.CANCELLED:
        return "Canceled"
    return "".join(word.capitalize() for word in Code(code).name.split("_"))


_CODES = {int(code): _code_name(code) for code in Code}


class RpcCollector(Collector):
    """Makes metrics of the tallies of calls.

    A rate misses the first failure of a kind if its row appears only then. So `rows` has a row for
    each method and status from the start, as etcd does: a thousand, which are written without the
    library.
    """

    def __init__(
        self, methods: Mapping[str, Method], tallies: Tallies, listeners: Sequence[Listener]
    ) -> None:
        """`listeners` may grow later: it is read whenever metrics are asked for."""
        self._tallies = tallies
        self._listeners = listeners
        self._labels = {path: _labels(path, method) for path, method in sorted(methods.items())}
        self._heads = {
            path: ",".join(f'{name}="{value}"' for name, value in labels.items())
            for path, labels in self._labels.items()
        }

    def rows(self) -> bytes:
        """Return the counters of calls and messages in Prometheus' text format."""
        found: dict[str, list[Tally]] = {}
        for path, _, tally in self._tallies.items():
            found.setdefault(path, []).append(tally)
        lines: list[str] = []
        for name, help_text, attribute in (
            ("started", "Rpcs begun.", "started"),
            ("msg_received", "Messages on the wire, received.", "received"),
            ("msg_sent", "Messages on the wire, sent.", "sent"),
        ):
            lines += _header(f"grpc_server_{name}_total", help_text)
            for path, head in self._heads.items():
                count = sum(_count(tally, attribute) for tally in found.get(path, ()))
                lines.append(f"grpc_server_{name}_total{{{head}}} {count}\n")
        lines += _header("grpc_server_handled_total", "Rpcs ended, by status.")
        for path, head in self._heads.items():
            ended: Counter[int] = Counter()
            for tally in found.get(path, ()):
                ended.update(dict(tally.by_code()))
            lines += [
                f'grpc_server_handled_total{{grpc_code="{name}",{head}}} {ended[code]}\n'
                for code, name in _CODES.items()
            ]
        return "".join(lines).encode()

    def collect(self) -> Iterable[Metric]:
        """Yield the other metrics."""
        for direction in ("received", "sent"):
            yield counter(
                f"etcd_network_client_grpc_{direction}_bytes_total",
                f"Bytes {direction} on connections of gRPC.",
                sum(getattr(one, f"bytes_{direction}") for one in self._listeners),
            )
        found = list(self._tallies.items())
        by_version: Counter[tuple[str, str]] = Counter()
        failures: Counter[tuple[str, str]] = Counter()
        for path, version, tally in found:
            by_version["stream" if tally.is_stream else "unary", version] += tally.started
            if path in _STREAM_APIS:
                failures["receive", _STREAM_APIS[path]] += _failures(tally)
        yield counters(
            "etcd_server_client_requests_total",
            "Requests by the version that the client names.",
            ("type", "client_api_version"),
            sorted(by_version.items()),
        )
        yield counters(
            "etcd_network_server_stream_failures_total",
            "Streams that ended with an error, but for those that their clients left.",
            ("Type", "API"),
            sorted(failures.items()),
        )
        if any(tally.clock is not None for _, _, tally in found):
            yield histograms(
                "grpc_server_handling_seconds",
                "Time that rpcs took.",
                ("grpc_method", "grpc_service", "grpc_type"),
                self._times(found),
            )

    def _times(
        self, found: Iterable[tuple[str, str, Tally]]
    ) -> Iterator[tuple[tuple[str, ...], Histogram]]:
        merged: dict[str, Histogram] = {}
        for path, _, tally in found:
            total = merged.setdefault(path, Histogram(tally.seconds.bounds))
            total.sum += tally.seconds.sum
            total.counts = [
                mine + more for mine, more in zip(total.counts, tally.seconds.counts, strict=True)
            ]
        for path, total in merged.items():
            yield tuple(self._labels[path].values()), total


def _header(name: str, help_text: str) -> tuple[str, str]:
    return f"# HELP {name} {help_text}\n", f"# TYPE {name} counter\n"


def _labels(path: str, method: Method) -> dict[str, str]:
    _, service, name = path.split("/")
    kind = "unary"
    if not isinstance(method, UnaryMethod):
        is_both = name in _CLIENT_STREAMS and not service.startswith("grpc.")
        kind = "bidi_stream" if is_both else "server_stream"
    return {"grpc_method": name, "grpc_service": service, "grpc_type": kind}


def _count(tally: Tally, attribute: str) -> int:
    if attribute == "received" and not tally.is_stream:
        return tally.started  # each came with its one message
    count: int = getattr(tally, attribute)
    return count


def _failures(tally: Tally) -> int:
    return sum(n for code, n in tally.by_code() if code not in (Code.OK, Code.CANCELLED))
