"""Metrics of the traffic between a member and its peers."""

from collections.abc import Iterable, Mapping

from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from kvstore.base.ids import MemberId
from kvstore.member import Member
from kvstore.member.metrics import Transfers
from kvstore.server.metrics.families import Samples, counters, gauges, histograms
from kvstore.transport.transport import PeerTransport


class PeerCollector(Collector):
    """Collects the metrics of peer links and snapshot transfers."""

    def __init__(self, member: Member, transport: PeerTransport) -> None:
        self._member = member
        self._transport = transport

    def collect(self) -> Iterable[Metric]:
        metrics, transport = self._member.metrics, self._transport
        own = f"{self._member.id:x}"
        yield counters(
            "etcd_network_disconnected_peers_total",
            "Number of times that a peer disconnected.",
            ("Local", "Remote"),
            [((own, *labels), count) for labels, count in _by_member(metrics.lost_links)],
        )
        # Nothing is sent to a member that is down, but etcd's etcdMembersDown alert needs this
        # count to rise meanwhile, so failed dials count too.
        unsent = metrics.dropped_messages + transport.failed_dials
        for direction, label, help_text, failures in (
            (
                "received",
                "From",
                "Number of peer timeouts and protocol errors.",
                transport.broken_links,
            ),
            ("sent", "To", "Number of dropped messages and failed dials.", unsent),
        ):
            yield counters(
                f"etcd_network_peer_{direction}_bytes_total",
                f"Number of bytes {direction} on peer connections.",
                (label,),
                _by_member(transport.byte_counts(direction)),
            )
            yield counters(
                f"etcd_network_peer_{direction}_failures_total",
                help_text,
                (label,),
                _by_member(failures),
            )
        yield histograms(
            "etcd_network_peer_round_trip_time_seconds",
            "Round-trip time of pings to peers.",
            ("To",),
            [((f"{other:x}",), times) for other, times in sorted(transport.round_trips.items())],
        )
        yield from _transfers("send", "To", metrics.snapshots_sent)
        yield from _transfers("receive", "From", metrics.snapshots_received)


def _transfers(way: str, label: str, transfers: Transfers) -> Iterable[Metric]:
    name, labels = f"etcd_network_snapshot_{way}", (label,)
    arrived = {member: sum(seconds.counts) for member, seconds in transfers.seconds.items()}
    yield counters(
        f"{name}_success", "Number of completed snapshot transfers.", labels, _by_member(arrived)
    )
    yield counters(
        f"{name}_failures",
        "Number of failed snapshot transfers.",
        labels,
        _by_member(transfers.failures),
    )
    yield gauges(
        f"{name}_inflights_total",
        "Number of snapshot transfers in progress.",
        labels,
        _by_member(dict.fromkeys(transfers.under_way, 1)),
    )
    yield histograms(
        f"{name}_total_duration_seconds",
        "Duration of snapshot transfers.",
        labels,
        [((f"{member:x}",), seconds) for member, seconds in sorted(transfers.seconds.items())],
    )


def _by_member(values: Mapping[MemberId, int]) -> Samples:
    return [((f"{member:x}",), float(value)) for member, value in sorted(values.items())]
