"""The keys of a work queue, and the transactions on them. No I/O.

Under `name/`, where N is a number of 20 digits:

    items/N      an item, from its put to its acknowledgment
    claims/N     exists while a consumer works on item N; attached to that consumer's lease
    tries/N      its version counts the claims of item N
    tail         its version counts the numbers given to producers, so producers never conflict
    offset       added to that version in a copy of the queue, where versions have started again
    floor        no item has, or will get, a lower number
    head         a hint: the number after the highest that was claimed
    gaps         runs of numbers above the floor that have no item, and will get none
    waiters/N    an idle consumer; attached to its lease
    ticket       its version is the last number given to an idle consumer

Servers visit every key of a range, whatever the limit, and etcd also visits deleted keys until they
are compacted. So consumers read only a window, from `floor` to a little past `head`. A number
stays unused if its producer fails, and concurrent producers add their items in any order.

Producers of earlier releases ignore `gaps`, and leave `tail` empty. That voids the gaps, and the
next current producer starts them anew, from its own number.

Idle consumers stand in line. The first watches the queue, and each of the others the one before
it. The line only saves work: any consumer can claim safely.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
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
from kvstore.client.recipes.work_gaps import DIGITS, END, Gaps, Span, outside, padded
from kvstore.client.values import Event, KeyValue, PutResult, RangeResult, TxnResult

_RESPECTS_GAPS: Final = b"2"
"""The value of `tail`."""
_LOOKAHEAD: Final = 16
_WINDOW_GROWTH: Final = 4
_FLOOR_LAG: Final = 64
"""A producer that the floor overtakes has to start again, so the floor stays this far behind."""
CHOICES_MAX: Final = 8
"""How many items one request tries to claim, in order. So many consumers can race, and all win."""


def _number_of(key: bytes) -> int:
    return int(key[-DIGITS:])


def drawn_number(result: TxnResult) -> int:
    """Return the number that `draw_ticket` has drawn."""
    return _reads(result)[0][0].version


def _reads(result: TxnResult) -> list[Sequence[KeyValue]]:
    return [read.kvs for read in result.results if isinstance(read, RangeResult)]


@dataclass(frozen=True, slots=True)
class Cursors:
    """The keys that describe a queue, at one revision. A missing key counts as 0."""

    tail: KeyValue | None
    offset: int
    offset_revision: int
    floor: int
    floor_revision: int
    head: int
    gaps: Gaps
    gaps_revision: int

    @classmethod
    def of(cls, result: TxnResult) -> "Cursors":
        """Interpret the last reads of a transaction."""
        tail, offset, floor, head, gaps = (kvs[0] if kvs else None for kvs in _reads(result)[-5:])
        are_respected = tail is not None and tail.value == _RESPECTS_GAPS
        return cls(
            tail=tail,
            offset=int(offset.value) if offset else 0,
            offset_revision=offset.mod_revision if offset else 0,
            floor=int(floor.value) if floor else 0,
            floor_revision=floor.mod_revision if floor else 0,
            head=int(head.value) if head else 0,
            gaps=Gaps.decoded(gaps.value) if gaps and are_respected else Gaps(),
            gaps_revision=gaps.mod_revision if gaps else 0,
        )

    @property
    def last(self) -> int:
        """The last number that was given to a producer."""
        return self.offset + (self.tail.version if self.tail else 0)

    @property
    def passed(self) -> int:
        """The highest number that consumers are known to have passed."""
        return max(self.floor, self.head, self.gaps.end) - 1

    @property
    def may_be_copied(self) -> bool:
        """Whether items may lie beyond `last`. A copied `tail` has version 1, and 2 once drawn."""
        return self.tail is not None and (self.tail.version in (1, 2) or self.last < self.passed)

    @property
    def window(self) -> "Window":
        """The window to read next."""
        return Window(self.floor, self.passed + 1 + _LOOKAHEAD, self.gaps.spans)


@dataclass(frozen=True, slots=True)
class Window:
    """The item numbers [start, end) that a consumer reads, except for those in `gaps`."""

    start: int = 0
    end: int = _LOOKAHEAD
    gaps: tuple[Span, ...] = ()


@dataclass(frozen=True, slots=True)
class Front:
    """The front of the queue at one revision."""

    revision: int
    items: Sequence[KeyValue]
    """All items up to some number, without their values."""
    unclaimed: Sequence[KeyValue]
    cursors: Cursors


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
        names = (b"/tail", b"/offset", b"/floor", b"/head", b"/gaps")
        cursors = [self.name + name for name in names]
        self._tail, self._offset, self._floor, self._head, self._gaps = cursors
        self._read_cursors = [Get(key) for key in cursors]
        self._ticket = self.name + b"/ticket"

    def _key(self, kind: bytes, number: int) -> bytes:
        return b"%s/%s/%s" % (self.name, kind, padded(number))

    def _keys(self, kind: bytes, start: int, end: int) -> KeyRange:
        return between(self._key(kind, start), self._key(kind, end))

    # --- producers ---

    def draw_item_number(self) -> Txn:
        """Return the transaction that draws a number, the `last` of its `Cursors`.

        Repeating it only leaves a number unused.
        """
        create_floor = Txn([Version(self._floor) == 0], [Put(self._floor, padded(0))])
        are_gaps_valid = [Value(self._tail) == _RESPECTS_GAPS, Version(self._gaps) > 0]
        void_gaps = Txn(are_gaps_valid, failure=[Put(self._gaps, Gaps().encoded())])
        draw = Put(self._tail, _RESPECTS_GAPS)
        return Txn(success=[draw, create_floor, void_gaps, *self._read_cursors])

    def read_overtaken(self, drawn: TxnResult) -> Txn:
        """Return the query for the last item that existed when a number no higher was drawn."""
        items = self._keys(b"items", Cursors.of(drawn).last, END)
        revision = drawn.header.revision
        last = Get(items, limit=1, descending=True, keys_only=True, max_create_revision=revision)
        return Txn(success=[last])

    def raise_offset(self, drawn: TxnResult, overtaken: TxnResult) -> Txn | None:
        """Return the transaction that moves the numbers past all used ones; None if they are."""
        cursors = Cursors.of(drawn)
        used = max([cursors.passed, *(_number_of(kv.key) for kv in _reads(overtaken)[0])])
        if used < cursors.last:
            return None
        offset = cursors.offset + used - cursors.last
        return Txn(self._same_numbering(cursors), [Put(self._offset, padded(offset))])

    def add(self, drawn: TxnResult, value: bytes) -> Txn:
        """Return the transaction that adds an item, unless its number is no longer valid."""
        cursors = Cursors.of(drawn)
        key = self._key(b"items", cursors.last)
        compare = [
            Value(self._floor) < padded(cursors.last + 1),
            Value(self._gaps) < padded(cursors.last + 1),
            *self._same_numbering(cursors),
            Version(key) == 0,
        ]
        success: list[Operation] = [Put(key, value)]
        if cursors.gaps.start == END:
            start_gaps = Put(self._gaps, Gaps(start=cursors.last).encoded())
            success.append(Txn([ModRevision(self._gaps) == cursors.gaps_revision], [start_gaps]))
        return Txn(compare, success)

    def _same_numbering(self, drawn: Cursors) -> list[Comparison]:
        assert drawn.tail is not None
        return [
            # Numbers start again if the queue is deleted.
            CreateRevision(self._tail) == drawn.tail.create_revision,
            ModRevision(self._offset) == drawn.offset_revision,
        ]

    # --- consumers ---

    def read(self, window: Window) -> Txn:
        """Return the read-only transaction whose result `front` takes."""
        reads = [
            Get(self._keys(kind, *span), keys_only=True)
            for span in outside(window.gaps, window.start, window.end)
            for kind in (b"items", b"claims")
        ]
        return Txn(success=[*reads, *self._read_cursors])

    def front(self, window: Window, result: TxnResult) -> Front | Window:
        """Return the front of the queue, or a better window if `window` does not show it."""
        cursors, reads = Cursors.of(result), _reads(result)[: -len(self._read_cursors)]
        if cursors.floor < window.start or not cursors.gaps.cover(window.gaps, floor=cursors.floor):
            return cursors.window  # the queue has been deleted, or its gaps are void
        items = [kv for kvs in reads[::2] for kv in kvs]
        claimed = {_number_of(kv.key) for kvs in reads[1::2] for kv in kvs}
        unclaimed = [kv for kv in items if _number_of(kv.key) not in claimed]
        last = END - 1 if cursors.may_be_copied else cursors.last
        if unclaimed or last < window.end:
            return Front(result.header.revision, items, unclaimed, cursors)
        if window.end < cursors.window.end:
            return cursors.window
        if cursors.last < window.end:
            return replace(cursors.window, end=END)
        lookahead = window.end - cursors.passed - 1
        return replace(cursors.window, end=window.end + lookahead * _WINDOW_GROWTH)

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
            if number >= front.cursors.head:
                take.append(Put(self._head, padded(number + 1)))
            if ticket is not None:
                take.append(Delete(self._key(b"waiters", ticket)))
            is_free = [CreateRevision(item.key) == item.create_revision, Version(claim) == 0]
            otherwise = [Txn(is_free, take, otherwise)]
        return Txn(success=[*otherwise, *self._raise_floor(front), *self._widen_gaps(front)])

    def _raise_floor(self, front: Front) -> list[Txn]:
        floor = _number_of(front.items[0].key) - _FLOOR_LAG
        if floor < front.cursors.floor + _FLOOR_LAG:
            return []
        compare = [
            ModRevision(self._floor) == front.cursors.floor_revision,
            CreateRevision(self._keys(b"items", front.cursors.floor, floor)) == 0,
        ]
        return [Txn(compare, [Put(self._floor, padded(floor))])]

    def _widen_gaps(self, front: Front) -> list[Txn]:
        old, numbers = front.cursors.gaps, [_number_of(kv.key) for kv in front.items]
        if (gaps := old.widened(numbers, lag=_FLOOR_LAG)) is None:
            return []
        compare = [
            ModRevision(self._gaps) == front.cursors.gaps_revision,
            *(
                CreateRevision(self._keys(b"items", *span)) < front.revision + 1
                for span in outside(old.spans, numbers[0], gaps.end)
            ),
        ]
        return [Txn(compare, [Put(self._gaps, gaps.encoded())])]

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
        ended = {e.kv.key[-DIGITS:] for e in events if e.is_delete and e.kv.key in self._claims}
        return any(not event.is_delete for event in items) or bool(
            ended - {event.kv.key[-DIGITS:] for event in items}
        )
