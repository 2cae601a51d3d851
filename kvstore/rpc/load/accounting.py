"""Books the wire layer's meters to their clients, once a second.

Parsing, handlers, apply and the steps of long requests are timed. Watchers are notified for many
clients at once, so that time is divided by bytes.
"""

from collections.abc import Callable, Iterable
from typing import Final

from kvstore.member import Member
from kvstore.rpc.clients import Clients
from kvstore.rpc.load.ledger import Ledger
from kvstore.rpc.load.prefixes import add_weight, shortened
from kvstore.rpc.load.report import Report
from kvstore.rpc.load.request_keys import keys_of
from kvstore.rpc.table import RPCS, Limit
from kvstore.wire.meters import Meter, Meters
from kvstore.wire.origin import Client, Origin

_INTERVAL_S: Final = 1.0
_WATCH: Final = "/etcdserverpb.Watch/Watch"

Watchers = Callable[[], Iterable[tuple[Client, str, int]]]
"""Returns the client, the address and the number of watchers of every watch stream."""


class Accounting:
    """Owns a member's meters and its ledger."""

    def __init__(self, member: Member, clients: Clients, watchers: Watchers) -> None:
        self._metrics = member.metrics
        self._clients = clients
        self._watchers = watchers
        self._monotonic = member.clock.monotonic
        self.meters = Meters(self._monotonic, member.metrics.shared_s, self._book)
        self._ledger = Ledger(self._monotonic())
        self._due = 0.0
        self._booked_watch_s = 0.0
        self.on_spent: Callable[[str, float], None] = lambda _user, _seconds: None
        """Gets a user's time for the requests that a limit can hold back."""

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
        watched_bytes = sum([meter.sent_bytes for meter in meters if meter.path == _WATCH])
        byte_s = (self._metrics.watch_s - self._booked_watch_s) / max(watched_bytes, 1)
        self._booked_watch_s = self._metrics.watch_s
        for meter in meters:
            shared_s = byte_s * meter.sent_bytes if meter.path == _WATCH else 0.0
            self._book_one(meter, meter.loop_s + shared_s)

    def _book_one(self, meter: Meter, loop_s: float) -> None:
        row = RPCS.get(meter.path)
        if row is not None and row.limit is Limit.LOGIN:
            client = meter.origin.last_login
        else:
            client = self._clients.of_meter(meter)
            # A watch goes on whatever its user owes, so its time would be a debt without end.
            if row is not None and row.limit is not Limit.EXEMPT and meter.path != _WATCH:
                self.on_spent(client.user, loop_s)
        costs = self._ledger.costs_of(client, meter.origin.address)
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
