"""Books the wire layer's meters to their clients, once a second.

Parsing, handlers and the steps of long requests are timed. Applying writes and notifying watchers
are done for many clients at once, so their time is divided by requests and bytes.
"""

from collections.abc import Callable, Iterable
from typing import Final

from kvstore.member import Member
from kvstore.rpc.clients import Clients
from kvstore.rpc.load.ledger import Ledger
from kvstore.rpc.load.prefixes import add_weight, shortened
from kvstore.rpc.load.report import Report
from kvstore.rpc.load.request_keys import keys_of
from kvstore.wire.meters import Meter, Meters
from kvstore.wire.origin import Client, Origin

_INTERVAL_S: Final = 1.0
_BYTES_PER_OPERATION: Final = 8192
"""Applying this many bytes takes about as long as applying one small put."""
_WATCH: Final = "/etcdserverpb.Watch/Watch"
_WRITES: Final = frozenset(
    [f"/etcdserverpb.KV/{name}" for name in ("Put", "DeleteRange", "Txn")]
    + [f"/etcdserverpb.Lease/{name}" for name in ("LeaseGrant", "LeaseRevoke")]
    + [f"/v3lockpb.Lock/{name}" for name in ("Lock", "Unlock")]
    + [f"/v3electionpb.Election/{name}" for name in ("Campaign", "Proclaim", "Resign")]
)

Watchers = Callable[[], Iterable[tuple[Client, str, int]]]
"""Returns the client, the address and the number of watchers of every watch stream."""


class _Price:
    """The loop time per unit of one kind of shared work, between the last two collections."""

    def __init__(self) -> None:
        self._seconds = 0.0
        self._units = 0.0

    def update(self, total_s: float, total_units: float, own_units: float) -> float:
        """Return the price. Own requests that caused no such work must not inflate the sum."""
        seconds, units = total_s - self._seconds, max(total_units - self._units, own_units)
        self._seconds, self._units = total_s, total_units
        return seconds / units if units else 0.0


class Accounting:
    """Owns a member's meters and its ledger."""

    def __init__(self, member: Member, clients: Clients, watchers: Watchers) -> None:
        self._member = member
        self._metrics = member.metrics
        self._clients = clients
        self._watchers = watchers
        self._monotonic = member.clock.monotonic
        self.meters = Meters(self._monotonic, member.metrics.shared_s, self._book)
        self._ledger = Ledger(self._monotonic())
        self._due = 0.0
        self._apply_price = _Price()
        self._watch_price = _Price()

    def tick(self) -> None:
        """Collect the meters if that is due."""
        now = self._monotonic()
        if now >= self._due:
            self._due = now + _INTERVAL_S
            self.meters.collect()
            self._ledger.advance(now)

    def report(self) -> Report:
        """Return the load of this member's clients up to now."""
        self.meters.collect()
        now, ledger, report = self._monotonic(), self._ledger, Report()
        for client, address, load in ledger.loads(now):
            report.add(client, address, load)
        for client, address, watchers in self._watchers():
            report.add_watchers(client, address, watchers)
        report.others, report.forgotten = ledger.others(now), ledger.forgotten
        return report

    def count_slowed(self, user: str, origin: Origin) -> None:
        """Count a request that waits, or a stream that pauses, because of a rate limit."""
        self._metrics.slowed_requests += 1
        self._ledger.costs_of(Client(user, origin.host), origin.address).slowed += 1

    def count_refused(self, user: str, origin: Origin) -> None:
        """Count a request that fails because of a rate limit."""
        self._metrics.refused_requests += 1
        self._ledger.costs_of(Client(user, origin.host), origin.address).refused += 1

    def _book(self, meters: list[Meter]) -> None:
        written = watched_bytes = 0.0
        for meter in meters:
            if meter.path in _WRITES:
                written += _written(meter)
            elif meter.path == _WATCH:
                watched_bytes += meter.sent_bytes
        metrics = self._metrics
        applied = metrics.applied_operations + metrics.applied_bytes / _BYTES_PER_OPERATION
        write_s = self._apply_price.update(metrics.apply.sum, applied, written)
        watched_byte_s = self._watch_price.update(metrics.watch_s, 0.0, watched_bytes)
        for meter in meters:
            shared_s = 0.0
            if meter.path in _WRITES:
                shared_s = write_s * _written(meter)
            elif meter.path == _WATCH:
                shared_s = watched_byte_s * meter.sent_bytes
            self._book_one(meter, meter.loop_s + shared_s)

    def _book_one(self, meter: Meter, loop_s: float) -> None:
        costs = self._ledger.costs_of(self._clients.of_meter(meter), meter.origin.address)
        costs.requests += meter.requests
        costs.received_bytes += meter.received_bytes
        costs.sent_bytes += meter.sent_bytes
        costs.loop_s += loop_s
        costs.methods[meter.path] = costs.methods.get(meter.path, 0.0) + loop_s
        sampled_s = sum([seconds for _, seconds in meter.samples])
        for message, seconds in meter.samples:
            key, _ = keys_of(meter.path, message)
            if key:
                share = seconds / sampled_s if sampled_s else 1 / len(meter.samples)
                add_weight(costs.prefixes, shortened(key), share * loop_s)


def _written(meter: Meter) -> float:
    return meter.requests + meter.received_bytes / _BYTES_PER_OPERATION
