"""The keys of a work queue, and the transactions on them. No I/O.

Under `name/`, where N is a number of 20 digits:

    items/N      an item, from its put to its acknowledgment
    claims/N     exists while a consumer works on item N; attached to that consumer's lease
    tries/N      its version counts the claims of item N
    tail         its version is the last number given to a producer, so producers never conflict
    floor        no item has, or will get, a lower number
    head         a hint: the number after the highest that was claimed
    waiters/N    an idle consumer; attached to its lease
    ticket       its version is the last number given to an idle consumer

Servers visit every key of a range, whatever the limit, and etcd also visits deleted keys until they
are compacted. So consumers read only a window, from `floor` to a little past `head`. Numbers have
gaps where a producer failed, and concurrent producers fill them in any order.

Idle consumers stand in line. The first watches the queue, and each of the others the one before
it. The line only saves work: any consumer can claim safely.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from kvstore.base.key_range import KeyRange
from kvstore.client.keys import Text, between, encoded, prefix
from kvstore.client.operations import (
    Comparison,
    CreateRevision,
    Delete,
    Get,
    ModRevision,
    Operation,
    Put,
    Txn,
    Value,
    Version,
)
from kvstore.client.values import Event, KeyValue, PutResult, RangeResult, TxnResult

_DIGITS: Final = 20
_LOOKAHEAD: Final = 16
_WINDOW_GROWTH: Final = 4
_FLOOR_LAG: Final = 64
"""A producer that the floor overtakes has to start again, so the floor stays this far behind."""
CHOICES_MAX: Final = 8
"""How many items one request tries to claim, in order. So many consumers can race, and all win."""


def _padded(number: int) -> bytes:
    return b"%0*d" % (_DIGITS, number)


def _number_of(key: bytes) -> int:
    return int(key[-_DIGITS:])


def drawn_number(result: TxnResult) -> int:
    """Return the number that `draw_item_number` or `draw_ticket` has drawn."""
    return _drawn(result).version


def _drawn(result: TxnResult) -> KeyValue:
    read = result.results[1]
    assert isinstance(read, RangeResult)
    return read.kvs[0]


@dataclass(frozen=True, slots=True)
class Window:
    """The item numbers [start, end) that a consumer reads."""

    start: int = 0
    end: int = _LOOKAHEAD


@dataclass(frozen=True, slots=True)
class Front:
    """The front of the queue at one revision."""

    revision: int
    items: Sequence[KeyValue]
    """All items up to some number, without their values."""
    unclaimed: Sequence[KeyValue]
    floor: int
    floor_revision: int
    head: int

    @property
    def window(self) -> Window:
        """The window to read next."""
        return Window(self.floor, max(self.floor, self.head) + _LOOKAHEAD)


@dataclass(frozen=True, slots=True)
class Claim:
    """A claimed item."""

    number: int
    value: bytes
    deliveries: int
    held: Comparison
    keys: tuple[bytes, ...]
    """What an acknowledgment deletes."""


class Layout:
    """Builds the requests of the queue `name`, and interprets their responses."""

    def __init__(self, name: Text) -> None:
        self.name = encoded(name)
        if not self.name:
            raise ValueError("the name of a queue must not be empty")
        self.items = prefix(self.name + b"/items/")
        self.markers = self.name + b"/markers/"
        self._claims = prefix(self.name + b"/claims/")
        self.watched = KeyRange(self._claims.start, self.items.end)
        self._tail, self._floor, self._head, self._ticket = (
            self.name + each for each in (b"/tail", b"/floor", b"/head", b"/ticket")
        )

    def _key(self, kind: bytes, number: int) -> bytes:
        return b"%s/%s/%s" % (self.name, kind, _padded(number))

    def _keys(self, kind: bytes, start: int, end: int) -> KeyRange:
        return between(self._key(kind, start), self._key(kind, end))

    # --- producers ---

    def draw_item_number(self) -> Txn:
        """Return the transaction that draws a number. Repeating it only leaves a gap."""
        create_floor = Txn([Version(self._floor) == 0], [Put(self._floor, _padded(0))])
        return Txn(success=[Put(self._tail, b""), Get(self._tail), create_floor])

    def add(self, drawn: TxnResult, value: bytes) -> Txn:
        """Return the transaction that adds an item, unless its number is no longer valid."""
        tail = _drawn(drawn)
        key = self._key(b"items", tail.version)
        compare = [
            Value(self._floor) < _padded(tail.version + 1),
            # Numbers start again if the queue is deleted.
            CreateRevision(self._tail) == tail.create_revision,
            Version(key) == 0,
        ]
        return Txn(compare, [Put(key, value)])

    # --- consumers ---

    def read(self, window: Window) -> Txn:
        """Return the read-only transaction whose result `front` takes."""
        items, claims = (self._keys(k, window.start, window.end) for k in (b"items", b"claims"))
        cursors = [Get(self._floor), Get(self._head), Get(self._tail)]
        return Txn(success=[Get(items, keys_only=True), Get(claims, keys_only=True), *cursors])

    def front(self, window: Window, result: TxnResult) -> Front | Window:
        """Return the front of the queue, or a better window if `window` does not show it."""
        items, claims, floor, head, tail = (
            read.kvs for read in result.results if isinstance(read, RangeResult)
        )
        claimed = {_number_of(kv.key) for kv in claims}
        front = Front(
            revision=result.header.revision,
            items=items,
            unclaimed=[kv for kv in items if _number_of(kv.key) not in claimed],
            floor=int(floor[0].value) if floor else 0,
            floor_revision=floor[0].mod_revision if floor else 0,
            head=int(head[0].value) if head else 0,
        )
        if front.floor < window.start:  # the queue has been deleted
            return front.window
        if front.unclaimed or not tail or tail[0].version < window.end:
            return front
        if window.end < front.window.end:
            return front.window
        lookahead = window.end - max(front.floor, front.head)
        return Window(front.floor, window.end + lookahead * _WINDOW_GROWTH)

    def claim(self, front: Front, choices: int, lease_id: int, ticket: int | None) -> Txn:
        """Return the transaction that claims the first item that is still free, of `choices`.

        With it, the consumer leaves the line, if it has a `ticket`.
        """
        otherwise: list[Operation] = []
        for item in reversed(front.unclaimed[:choices]):
            number = _number_of(item.key)
            claim = self._key(b"claims", number)
            take: list[Operation] = [
                Get(item.key),
                Put(self._key(b"tries", number), b"", previous=True),
                Put(claim, b"", lease=lease_id),
            ]
            if number >= front.head:
                take.append(Put(self._head, _padded(number + 1)))
            if ticket is not None:
                take.append(Delete(self._key(b"waiters", ticket)))
            is_free = [CreateRevision(item.key) == item.create_revision, Version(claim) == 0]
            otherwise = [Txn(is_free, take, otherwise)]
        return Txn(success=[*otherwise, *self._raise_floor(front)])

    def _raise_floor(self, front: Front) -> list[Txn]:
        floor = _number_of(front.items[0].key) - _FLOOR_LAG
        if floor < front.floor + _FLOOR_LAG:
            return []
        compare = [
            ModRevision(self._floor) == front.floor_revision,
            CreateRevision(self._keys(b"items", front.floor, floor)) == 0,
        ]
        return [Txn(compare, [Put(self._floor, _padded(floor))])]

    def claimed(self, result: TxnResult) -> Claim | None:
        """Return what `claim` has claimed, or None if others were faster."""
        choice = result.results[0]
        while isinstance(choice, TxnResult) and not choice.succeeded and choice.results:
            choice = choice.results[0]
        assert isinstance(choice, TxnResult)
        if not choice.succeeded:
            return None
        read, tries = choice.results[:2]
        assert isinstance(read, RangeResult)
        assert isinstance(tries, PutResult)
        number = _number_of(read.kvs[0].key)
        return Claim(
            number=number,
            value=read.kvs[0].value,
            deliveries=1 if tries.previous is None else tries.previous.version + 1,
            held=CreateRevision(self._key(b"claims", number)) == result.header.revision,
            keys=tuple(self._key(kind, number) for kind in (b"items", b"claims", b"tries")),
        )

    # --- idle consumers ---

    def draw_ticket(self) -> Txn:
        return Txn(success=[Put(self._ticket, b""), Get(self._ticket)])

    def waiter(self, ticket: int) -> bytes:
        return self._key(b"waiters", ticket)

    def ahead_of(self, ticket: int) -> tuple[KeyRange, KeyRange]:
        """Return the waiters just before `ticket`, where the nearest usually is, and the rest."""
        near = max(ticket - _LOOKAHEAD, 0)
        return self._keys(b"waiters", near, ticket), self._keys(b"waiters", 0, near)

    def offers_work(self, events: Sequence[Event]) -> bool:
        """Whether events in `watched` have added an item, or ended a claim without its item."""
        items = [event for event in events if event.kv.key in self.items]
        ended = {e.kv.key[-_DIGITS:] for e in events if e.is_delete and e.kv.key in self._claims}
        return any(not event.is_delete for event in items) or bool(
            ended - {event.kv.key[-_DIGITS:] for event in items}
        )
