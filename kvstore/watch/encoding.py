"""Encodes WatchResponse messages, each event once for all watchers (rpc.proto, kv.proto).

A response is `header | watch_id | flags | events`, in field number order. Only the watch id differs
between the watchers of one range, so a response is three concatenated byte strings.
"""

from collections.abc import Sequence
from typing import Final

from kvstore.watch.interfaces import Change
from kvstore.wire.protobuf import encode_varint, message_field, varint_field

CREATED: Final = varint_field(3, 1)
CANCELED: Final = varint_field(4, 1)
FRAGMENT: Final = varint_field(7, 1)
NO_WATCHER: Final = -1
"""The watch id of a response that is not for a particular watcher."""

_EVENT_TAG: Final = b"\x5a"
_KV_TAG: Final = b"\x12"
_PREV_KV_TAG: Final = b"\x1a"
_DELETE_START: Final = b"\x08\x01" + _KV_TAG
"""The type of a delete event; that of a put is 0, and omitted."""

WITH_PREVIOUS: Final = 1
NO_PUT: Final = 2
NO_DELETE: Final = 4


class EncodedEvent:
    """An event as an `events` field, encoded lazily and at most once with and without `prev_kv`."""

    __slots__ = ("_change", "_with_previous", "_without_previous", "is_delete", "revision")

    def __init__(self, revision: int, change: Change) -> None:
        self.revision = revision
        self.is_delete = change.is_delete
        self._change = change
        self._without_previous: bytes | None = None
        self._with_previous: bytes | None = None

    def without_previous(self) -> bytes:
        """Return the field without `prev_kv`."""
        encoded = self._without_previous
        if encoded is None:
            encoded = self._without_previous = event_field(self._change, b"")
        return encoded

    def with_previous(self) -> bytes:
        """Return the field with `prev_kv`, if there was a previous version."""
        encoded = self._with_previous
        if encoded is None:
            previous = self._change.previous
            encoded = self._with_previous = (
                self.without_previous() if previous is None else event_field(self._change, previous)
            )
        return encoded


def event_field(change: Change, previous: bytes) -> bytes:
    """Return one `events` field of a response; an empty `previous` omits `prev_kv`."""
    key_value = change.key_value
    start = _DELETE_START if change.is_delete else _KV_TAG
    length = encode_varint(len(key_value))
    between = _PREV_KV_TAG + encode_varint(len(previous)) if previous else b""
    size = len(start) + len(length) + len(key_value) + len(between) + len(previous)
    return b"".join((_EVENT_TAG, encode_varint(size), start, length, key_value, between, previous))


def wanted(events: Sequence[EncodedEvent], style: int) -> Sequence[EncodedEvent]:
    """Return the events that pass the filters in `style`."""
    if style & NO_PUT:
        events = [event for event in events if event.is_delete]
    if style & NO_DELETE:
        events = [event for event in events if not event.is_delete]
    return events


def event_fields(events: Sequence[EncodedEvent], style: int) -> list[bytes]:
    """Return the encoded events, with `prev_kv` if `style` includes it."""
    if style & WITH_PREVIOUS:
        return [event.with_previous() for event in events]
    return [event.without_previous() for event in events]


def response_end(
    events: Sequence[EncodedEvent], fields: list[bytes], start: int, bytes_max: int
) -> int:
    """Return the end index of the response that begins at `start`.

    `fields` are the encoded `events`. The response ends on a revision boundary, and exceeds
    `bytes_max` only if it holds a single revision that does.
    """
    size, end = 0, start
    for position in range(start, len(fields)):
        if position > start and events[position].revision != events[position - 1].revision:
            end = position
        size += len(fields[position])
        if end > start and size > bytes_max:
            return end
    return len(fields)


def watch_id_field(watch_id: int) -> bytes:
    """Return the `watch_id` field, which is empty for id 0."""
    return varint_field(2, watch_id)


def compacted_fields(compact_revision: int) -> bytes:
    """Return the fields that follow the watch id when a compaction cancels a watcher."""
    return CANCELED + varint_field(5, compact_revision)


def refusal_fields(reason: str) -> bytes:
    """Return the fields that follow the watch id when a create request is rejected."""
    return CREATED + canceled_fields(reason)


def canceled_fields(reason: str) -> bytes:
    """Return the fields that follow the watch id when the server cancels a watcher."""
    return CANCELED + message_field(6, reason.encode())


def fragments(head: bytes, events: Sequence[bytes], bytes_max: int) -> list[bytes]:
    """Split `events` into messages that each begin with `head` (header and watch id).

    Each message is below `bytes_max` unless it holds a single event. All but the last have the
    `fragment` flag. No other message of the stream may be sent between them, because clients
    concatenate consecutive fragments.
    """
    size = len(head) + sum(map(len, events))
    if size < bytes_max or len(events) == 1:
        return [head + b"".join(events)]
    messages = []
    start = 0
    size = len(head) + len(FRAGMENT)
    for position, event in enumerate(events):
        size += len(event)
        if size >= bytes_max and position > start:
            messages.append(head + FRAGMENT + b"".join(events[start:position]))
            start = position
            size = len(head) + len(FRAGMENT) + len(event)
    messages.append(head + b"".join(events[start:]))
    return messages
