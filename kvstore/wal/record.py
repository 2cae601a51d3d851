"""The WAL record format, and the handling of damaged records: docs/internals/formats/wal.md.

Every segment has a random ID. A record starts with four bytes of that ID (the marker), and its CRC
is seeded with all of it, so neither a recycled file nor a client's value can be mistaken for a
record. A record holds the CRC of the previous one, which chains the records together. It also holds
the position that was durable when it was encoded, which distinguishes corruption before that
position from a write torn by a power failure.

A position counts record bytes from the beginning of the log, across segments.
"""

from enum import IntEnum
from struct import Struct
from typing import Final, NamedTuple

from google_crc32c import extend

RECORD_HEADER_BYTES: Final = 48
_SEALED_FROM: Final = 8
"""Marker and CRC come first, and are not covered by the CRC."""
_LEAD: Final = Struct("<4sI")
_SEALED: Final = Struct("<IIQQQBB6x")
assert _LEAD.size + _SEALED.size == RECORD_HEADER_BYTES

_STATE: Final = Struct("<QQQQ")
_LOWEST_BIT: Final = 1


class RecordType(IntEnum):
    """The kinds of records, and their fields."""

    ENTRY = 1
    """`index`, `term`, `kind`, data: the entry that follows the last one."""
    TRUNCATION = 2
    """`index`: this entry and all later ones are discarded."""
    HARD_STATE = 3
    """`term`, and the vote in `index`."""
    STATE = 4
    """The base at (`index`, `term`), and all other state except entries; see `State`."""
    RESET = 5
    """Like STATE, but discards all entries because a snapshot was installed."""


class Record(NamedTuple):
    """A decoded record; `end` is the offset after it."""

    type: int
    kind: int
    log_index: int
    term: int
    data: bytes
    previous: int
    durable: int
    crc: int
    end: int


class State(NamedTuple):
    """The data of a STATE or RESET record."""

    generation: int
    term: int
    vote: int
    last_index: int
    membership: bytes


class Seal(NamedTuple):
    """The record marker and the CRC seed, both derived from a segment's ID."""

    marker: bytes
    seed: int

    @classmethod
    def of(cls, segment_id: int) -> "Seal":
        """Return the seal of `segment_id`."""
        encoded = segment_id.to_bytes(8, "little")
        return cls(encoded[:4], extend(0, encoded))


def sealable(bits: int) -> int:
    """Convert 64 random `bits` to a segment ID whose marker is not all zeros."""
    return bits | _LOWEST_BIT


def encode(  # noqa: PLR0913, PLR0917  # the fields of a record, positional for the hot path
    seal: Seal,
    record_type: int,
    kind: int,
    index: int,
    term: int,
    data: bytes,
    previous: int,
    durable: int,
) -> tuple[bytes, int]:
    """Return (header, CRC); the record is the header followed by `data`."""
    sealed = _SEALED.pack(previous, len(data), durable, index, term, record_type, kind)
    crc = extend(extend(seal.seed, sealed), data)
    return _LEAD.pack(seal.marker, crc) + sealed, crc


def decode(seal: Seal, image: bytes, offset: int) -> Record | None:
    """Return the record at `offset` of `image`, or None if no intact one begins there."""
    if not image.startswith(seal.marker, offset) or offset + RECORD_HEADER_BYTES > len(image):
        return None
    previous, length, durable, index, term, record_type, kind = _SEALED.unpack_from(
        image, offset + _SEALED_FROM
    )
    data_from = offset + RECORD_HEADER_BYTES
    end = data_from + length
    if end > len(image):
        return None
    _, crc = _LEAD.unpack_from(image, offset)
    data = image[data_from:end]
    if extend(extend(seal.seed, image[offset + _SEALED_FROM : data_from]), data) != crc:
        return None
    return Record(record_type, kind, index, term, data, previous, durable, crc, end)


def size_named(seal: Seal, image: bytes) -> int:
    """Return the declared size of the record at the start of `image`, or 0 if there is none."""
    if not image.startswith(seal.marker) or len(image) < RECORD_HEADER_BYTES:
        return 0
    _, length, *_ = _SEALED.unpack_from(image, _SEALED_FROM)
    return RECORD_HEADER_BYTES + int(length)


def watermark_beyond(seal: Seal, image: bytes, offset: int, until: int | None = None) -> int:
    """Return the highest durable position in any intact record from `offset` on, or 0.

    Records are found by their marker, because their offsets and the chain are unknown after damage.
    `image` has only zeros from `until` on, so no record starts there.
    """
    highest = 0
    marker_at = image.find(seal.marker, offset, until)
    while marker_at >= 0:
        record = decode(seal, image, marker_at)
        if record is not None:
            highest = max(highest, record.durable)
        next_offset = record.end if record is not None else marker_at + 1
        marker_at = image.find(seal.marker, next_offset, until)
    return highest


def encode_state(state: State) -> bytes:
    """Return the data of a STATE or RESET record."""
    return _STATE.pack(state.generation, state.term, state.vote, state.last_index) + (
        state.membership
    )


def decode_state(data: bytes) -> State | None:
    """Decode the state in `data`; return None if it is too short."""
    if len(data) < _STATE.size:
        return None
    generation, term, vote, last_index = _STATE.unpack_from(data)
    return State(generation, term, vote, last_index, data[_STATE.size :])
