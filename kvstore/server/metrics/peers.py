"""Metrics of the traffic between a member and its peers."""

from collections.abc import Iterable, Mapping

from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from kvstore.base.ids import MemberId
from kvstore.member import Member
from kvstore.member.meters import Transfers
from kvstore.server.metrics.families import Samples, counters, gauges, histograms
from kvstore.transport.transport import PeerTransport


class PeerCollector(Collector):
    """Reads the counts of the links and the transfers."""

    def __init__(self, member: Member, transport: PeerTransport) -> None:
        self._member = member
        self._transport = transport

    def collect(self) -> Iterable[Metric]:
        """Yield every metric of links and snapshots."""
        meters, transport = self._member.meters, self._transport
        own = f"{self._member.id:x}"
        yield counters(
            "etcd_network_disconnected_peers_total",
            "Links to members that broke.",
            ("Local", "Remote"),
            [((own, *labels), count) for labels, count in _by_member(meters.lost_links)],
        )
        # Nothing is sent to a member that is down, but etcd's alert etcdMembersDown needs this
        # count to rise meanwhile.
        unsent = meters.dropped_messages + transport.failed_dials
        for direction, label, help_text, failures in (
            ("received", "From", "Links that members broke.", transport.broken_links),
            ("sent", "To", "Dropped messages, and failed attempts to connect.", unsent),
        ):
            yield counters(
                f"etcd_network_peer_{direction}_bytes_total",
                f"Bytes {direction} on links to members.",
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
            "Time until members answered pings.",
            ("To",),
            [((f"{other:x}",), found) for other, found in sorted(transport.round_trips.items())],
        )
        yield from _transfers("send", "To", meters.snapshots_sent)
        yield from _transfers("receive", "From", meters.snapshots_received)


def _transfers(way: str, label: str, found: Transfers) -> Iterable[Metric]:
    name, labels = f"etcd_network_snapshot_{way}", (label,)
    arrived = {member: sum(seconds.counts) for member, seconds in found.seconds.items()}
    yield counters(f"{name}_success", "Snapshots that arrived.", labels, _by_member(arrived))
    yield counters(
        f"{name}_failures", "Snapshots that did not arrive.", labels, _by_member(found.failures)
    )
    yield gauges(
        f"{name}_inflights_total",
        "Snapshots under way.",
        labels,
        _by_member(dict.fromkeys(found.under_way, 1)),
    )
    yield histograms(
        f"{name}_total_duration_seconds",
        "Time that snapshots took.",
        labels,
        [((f"{member:x}",), seconds) for member, seconds in sorted(found.seconds.items())],
    )


def _by_member(values: Mapping[MemberId, int]) -> Samples:
    return [((f"{member:x}",), float(value)) for member, value in sorted(values.items())]
