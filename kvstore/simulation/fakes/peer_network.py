"""A simulated network between the nodes of a `Simulator`.

A link between two nodes is up or down, and has an epoch that increases with each connect. Each
direction is a FIFO, as in TCP. When a link breaks, some of its messages in flight may still arrive,
even in the next epoch, like data in an old socket's buffer. They are marked stale.

Priority messages have a separate FIFO in each direction, as they have a separate connection. If the
sender's bandwidth is limited, a message takes time in proportion to its length, and delays those
behind it.

With `unordered`, messages are also duplicated and reordered, as on a datagram network.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Protocol

from kvstore.base.ids import MemberId
from kvstore.simulation.fakes.simulator import Simulator

_DUPLICATED = 0.05
_ON_TIME = 0.97
"""The probabilities that a message is duplicated, and is not late, with `unordered`."""
_READ_TIMEOUT_S = 5.0


class Endpoint(Protocol):
    """A node, as the network sees it."""

    @property
    def is_alive(self) -> bool: ...

    def link_up(self, peer: MemberId) -> None: ...

    def link_down(self, peer: MemberId) -> None: ...

    def deliver(self, sender: MemberId, message: bytes, *, is_stale: bool) -> None: ...


@dataclass(slots=True)
class _Direction:
    queue: deque[tuple[float, int, bytes]] = field(default_factory=deque)
    last_due: float = 0.0
    stalled_until: float = 0.0
    busy_until: float = 0.0
    """When a bandwidth-limited sender finishes sending the queued bytes."""
    is_pumping: bool = False


Pair = tuple[MemberId, MemberId]
_Lane = tuple[MemberId, MemberId, bool]
"""Sender, receiver, and whether this is the FIFO with priority."""


def pair_of(first: MemberId, second: MemberId) -> Pair:
    """Return the link between two nodes."""
    return (first, second) if first < second else (second, first)


def _lanes(sender: MemberId, receiver: MemberId) -> tuple[_Lane, _Lane]:
    return (sender, receiver, False), (sender, receiver, True)


class SimNetwork:
    """The links between all nodes."""

    def __init__(
        self,
        sim: Simulator,
        *,
        delay_s: tuple[float, float],
        leftovers: float = 0.5,
        unordered: bool = False,
    ) -> None:
        self._sim = sim
        self._delay_s = delay_s
        self._leftovers = leftovers
        self._unordered = unordered
        self._endpoints: dict[MemberId, Endpoint] = {}
        self._pairs = 0
        self._up: dict[Pair, int] = {}
        self._unnoticed: dict[Pair, int] = {}
        """The epochs of the broken links that their ends still take to be up."""
        self._cut: set[Pair] = set()
        self._directions: dict[_Lane, _Direction] = {}
        self._bytes_per_s: dict[MemberId, float | None] = {}
        self._epoch = 0
        self.can_connect: Callable[[MemberId, MemberId], bool] = lambda first, second: True
        """Whether two running nodes that are not partitioned can dial each other."""
        self.messages_sent = 0
        self.stale_messages = 0

    def attach(self, node: MemberId, endpoint: Endpoint) -> None:
        """Make a node reachable."""
        count = len(self._endpoints)
        self._pairs += count
        self._endpoints[node] = endpoint

    def endpoint(self, node: MemberId) -> Endpoint:
        """Return what was attached as `node`."""
        return self._endpoints[node]

    # --- links

    def is_up(self, first: MemberId, second: MemberId) -> bool:
        """Whether the two are connected."""
        return pair_of(first, second) in self._up

    def is_cut(self, first: MemberId, second: MemberId) -> bool:
        """Whether a partition separates the two."""
        return pair_of(first, second) in self._cut

    def connect_all(self) -> None:
        """Connect all running nodes that are not partitioned."""
        if len(self._up) == self._pairs:
            return
        nodes = [node for node in sorted(self._endpoints) if self._endpoints[node].is_alive]
        for position, first in enumerate(nodes):
            for second in nodes[position + 1 :]:
                self._connect(first, second)

    def break_link(
        self, first: MemberId, second: MemberId, *, loses_all: bool = False, is_silent: bool = False
    ) -> None:
        """Close a link. It may reconnect immediately.

        With `is_silent`, its ends notice that only when it reconnects, or their reads time out.
        """
        pair = pair_of(first, second)
        if (link_epoch := self._up.pop(pair, None)) is None:
            return
        rng, now = self._sim.rng, self._sim.now
        for direction_of in (*_lanes(first, second), *_lanes(second, first)):
            direction = self._direction(direction_of)
            if not loses_all and direction.queue and rng.random() < self._leftovers:
                lag = rng.random() * rng.choice((0.0, 0.1, 1.0))
                kept = rng.randint(0, len(direction.queue))
                for due, epoch, message in list(direction.queue)[:kept]:
                    arrival = max(due, direction.stalled_until, now) + lag
                    self._sim.at(arrival, self._hand, direction_of, epoch, message)
            self._directions[direction_of] = _Direction()
        if is_silent:
            self._unnoticed[pair] = link_epoch
            self._sim.after(_READ_TIMEOUT_S, self._notice, pair, link_epoch)
        else:
            self._report_down(first, second)

    def cut(self, first: MemberId, second: MemberId, *, loses_all: bool = False) -> None:
        """Close a link, and keep it down until `heal`."""
        self._cut.add(pair_of(first, second))
        self.break_link(first, second, loses_all=loses_all)

    def heal(self) -> None:
        """Remove all partitions, stalls and bandwidth limits."""
        self._cut.clear()
        self._bytes_per_s.clear()
        for direction in self._directions.values():
            direction.stalled_until = 0.0

    def stall(self, sender: MemberId, receiver: MemberId, until: float) -> None:
        """Delay one direction without losing messages. The other direction is unaffected."""
        for lane in _lanes(sender, receiver):
            direction = self._direction(lane)
            direction.stalled_until = max(direction.stalled_until, until)

    def limit_bandwidth(self, sender: MemberId, bytes_per_s: float | None) -> None:
        """Limit the bandwidth of each of a node's outgoing connections; None removes the limit."""
        self._bytes_per_s[sender] = bytes_per_s

    def drop_node(self, node: MemberId) -> None:
        """Close a dead node's links, and drop all messages in flight to it."""
        for peer in sorted(self._endpoints):
            if peer != node:
                for lane in _lanes(peer, node):
                    self._directions[lane] = _Direction()
                self.break_link(node, peer)

    # --- messages

    def send(
        self, sender: MemberId, receiver: MemberId, message: bytes, *, has_priority: bool = False
    ) -> bool:
        """Send over the link, if it is up."""
        epoch = self._up.get(pair_of(sender, receiver))
        if epoch is None:
            return False
        self.messages_sent += 1
        sim, rng = self._sim, self._sim.rng
        delay = rng.uniform(*self._delay_s)
        lane = (sender, receiver, has_priority)
        direction = self._direction(lane)
        if bytes_per_s := self._bytes_per_s.get(sender):
            direction.busy_until = max(direction.busy_until, sim.now) + len(message) / bytes_per_s
            delay += direction.busy_until - sim.now
        if self._unordered:
            for _ in range(2 if rng.random() < _DUPLICATED else 1):
                late = 1 if rng.random() < _ON_TIME else rng.choice((3, 10, 50))
                due = max(sim.now + delay * late, direction.stalled_until)
                sim.at(due, self._hand, lane, epoch, message)
            return True
        due = direction.last_due = max(direction.last_due, sim.now + delay)
        direction.queue.append((due, epoch, message))
        if not direction.is_pumping:
            direction.is_pumping = True
            sim.at(due, self._pump, lane, direction)
        return True

    def send_aside(
        self, sender: MemberId, receiver: MemberId, message: bytes, delay_s: float
    ) -> None:
        """Send a bulk message out of band, so that it does not delay others."""
        epoch = self._up.get(pair_of(sender, receiver))
        if epoch is not None:
            self._sim.after(delay_s, self._hand, (sender, receiver, False), epoch, message)

    # --- internals

    def _connect(self, first: MemberId, second: MemberId) -> None:
        pair = pair_of(first, second)
        if pair in self._up or pair in self._cut or not self.can_connect(first, second):
            return
        if pair in self._unnoticed:
            self._notice(pair, self._unnoticed[pair])
        self._epoch += 1
        self._up[pair] = self._epoch
        self._endpoints[first].link_up(second)
        self._endpoints[second].link_up(first)

    def _notice(self, pair: Pair, epoch: int) -> None:
        if self._unnoticed.get(pair) == epoch:
            del self._unnoticed[pair]
            self._report_down(*pair)

    def _report_down(self, first: MemberId, second: MemberId) -> None:
        for node, peer in ((first, second), (second, first)):
            if self._endpoints[node].is_alive:
                self._endpoints[node].link_down(peer)

    def _direction(self, direction: _Lane) -> _Direction:
        state = self._directions.get(direction)
        if state is None:
            state = self._directions[direction] = _Direction()
        return state

    def _pump(self, between: _Lane, direction: _Direction) -> None:
        if direction is not self._directions.get(between) or not direction.queue:
            direction.is_pumping = False
            return
        due, epoch, message = direction.queue[0]
        due = max(due, direction.stalled_until)
        if due > self._sim.now:
            self._sim.at(due, self._pump, between, direction)
            return
        direction.queue.popleft()
        if direction.queue:
            self._sim.at(max(direction.queue[0][0], self._sim.now), self._pump, between, direction)
        else:
            direction.is_pumping = False
        self._hand(between, epoch, message)

    def _hand(self, between: _Lane, epoch: int, message: bytes) -> None:
        sender, receiver, _ = between
        endpoint = self._endpoints[receiver]
        if not endpoint.is_alive:
            return
        is_stale = epoch != self._up.get(pair_of(sender, receiver))
        self.stale_messages += is_stale
        endpoint.deliver(sender, message, is_stale=is_stale)
