"""Remembers the KeyValues of keys that were read lately, for the next client that asks.

To look a key up in the engine takes a third of the time of a read, and half if its value is long.
Most programs read the same keys again and again.
"""

from collections import Counter
from itertools import islice
from typing import Final

from kvstore.backend.backend import Reader
from kvstore.base.limits import KIB, MIB
from kvstore.mvcc.layout import HISTORY_BYTES, LIVE
from kvstore.mvcc.long_values import live_key_values

RECENT_BYTES_MAX: Final = 128 * MIB
"""The most memory that they take."""
_KEY_VALUE_BYTES_MAX: Final = 64 * KIB
"""Sending a longer one costs far more than looking it up."""
_ENTRY_BYTES: Final = 200
"""What an entry takes beside the bytes of its key and KeyValue."""
_FORGOTTEN_SHARE: Final = 256
"""Such a part is forgotten at once: to look for the oldest entry may take a while."""
_FEW: Final = 10_000
"""To judge by so few keys would be a guess."""
_SAMPLE: Final = 1000
"""After so many keys the memory judges whether it helps."""
_PASSING: Final = 63 * _SAMPLE
"""For how many keys it is passed by if it does not."""
_CENSUS: Final = 4000
"""Of so many reads among 100,000 keys, some 80 repeat another; among a million, 8."""
_KNOWN_IN_A_ROW: Final = 8
"""If it knows the first key of so many calls that pass it by, it is asked again."""
_LEARNING: Final = 32 * _SAMPLE
"""For how many keys it does not judge if all that are read would fit."""


class RecentReads:
    """KeyValues of live keys at one revision, the newest. Only views of this revision may ask.

    Programs may read more keys than there is room for. Then most are not found here, and to ask for
    them and remember them costs more than it saves. So the memory is passed by, but for a sample,
    while it would not know half of the keys even when it is full.

    It also finds little when programs turn to other keys, though these may fit. A census of the
    keys that pass it by tells the two cases apart. And programs may return to keys that it knows,
    which one key of each call shows.
    """

    __slots__ = (
        "_asked",
        "_bytes_max",
        "_census",
        "_found",
        "_free_bytes",
        "_known",
        "_known_in_a_row",
        "_passing",
        "_sample",
        "revision",
    )

    def __init__(self, revision: int, bytes_max: int = RECENT_BYTES_MAX) -> None:
        self.revision = revision
        self._known: dict[bytes, bytes] = {}
        self._bytes_max = self._free_bytes = bytes_max
        self._asked = self._found = 0
        """Keys of the present sample."""
        self._sample = _SAMPLE
        """How many it takes."""
        self._passing = 0
        """For how many keys the memory is still passed by."""
        self._known_in_a_row = 0
        self._census: _Census | None = None

    def __len__(self) -> int:
        """Return how many keys are remembered."""
        return len(self._known)

    def key_values(self, txn: Reader, keys: list[bytes]) -> list[bytes | None]:
        """Return what `live_key_values` does; `txn` is asked for those that are not known."""
        if self._passing > 0:
            return self._pass_by(txn, keys)
        known = self._known
        found = [known.get(key) for key in keys]
        places = [place for place, key_value in enumerate(found) if key_value is None]
        self._asked += len(keys)
        self._found += len(keys) - len(places)
        if not places:
            return found
        stored = live_key_values(txn, [keys[place] for place in places])
        for index, key_value in enumerate(stored):
            if key_value is not None:
                place = places[index]
                found[place] = key_value
                self._remember(keys[place], key_value)
        if self._asked >= self._sample:
            self._judge()
        return found

    def advance(self, revision: int, changed: list[tuple[bytes, bytes]]) -> None:
        """Go on to `revision`; `changed` has the keys and records written since the last one.

        Keys that are known get their new KeyValues; no other key is learned from a write.
        """
        self.revision = revision
        known = self._known
        if not known:
            return
        for key, record in changed:
            before = known.get(key)
            if before is None:
                continue
            if record[0] == LIVE and _is_short(len(record) - HISTORY_BYTES):
                known[key] = key_value = record[HISTORY_BYTES:]
                self._free_bytes += len(before) - len(key_value)
            else:
                self._forget(key)
        self._make_room()

    def _pass_by(self, txn: Reader, keys: list[bytes]) -> list[bytes | None]:
        self._passing -= len(keys)
        self._known_in_a_row = self._known_in_a_row + 1 if keys and keys[0] in self._known else 0
        if self._known_in_a_row == _KNOWN_IN_A_ROW:
            self._passing = self._known_in_a_row = 0
        found = live_key_values(txn, keys)
        census = self._census
        if census is not None:
            census.add(keys, found)
            if census.reads >= _CENSUS:
                self._census = None
                if census.bytes_of_all() <= self._bytes_max:
                    self._passing, self._sample = 0, _LEARNING
        return found

    def _judge(self) -> None:
        """Pass by if a full memory would know less than half of what is read."""
        taken = self._bytes_max - self._free_bytes
        if len(self._known) > _FEW and 2 * self._found * self._bytes_max < self._asked * taken:
            self._passing, self._census = _PASSING, _Census()
        self._asked = self._found = 0
        self._sample = _SAMPLE

    def _remember(self, key: bytes, key_value: bytes) -> None:
        known = self._known
        if not _is_short(len(key_value)) or key in known:  # one may be asked for twice
            return
        known[key] = key_value
        self._free_bytes -= _size(key, key_value)
        self._make_room()

    def _make_room(self) -> None:
        while self._free_bytes < 0:
            for key in list(islice(self._known, len(self._known) // _FORGOTTEN_SHARE + 1)):
                self._forget(key)

    def _forget(self, key: bytes) -> None:
        self._free_bytes += _size(key, self._known.pop(key))


class _Census:
    """Estimates from some reads how much memory all keys would take that programs read now."""

    __slots__ = ("_bytes", "_hashes", "reads")

    def __init__(self) -> None:
        self.reads = self._bytes = 0
        self._hashes: list[int] = []
        """In place of the keys, which may be long."""

    def add(self, keys: list[bytes], found: list[bytes | None]) -> None:
        """Count the reads whose KeyValues could be remembered."""
        for index, key_value in enumerate(found):
            if key_value is not None and _is_short(len(key_value)):
                self.reads += 1
                self._bytes += _size(keys[index], key_value)
                self._hashes.append(hash(keys[index]))

    def bytes_of_all(self) -> int:
        """Return the estimate.

        The more keys were read once, and the fewer twice, the more have not come up yet (Chao's
        estimator). Keys that were read often say nothing about those.
        """
        times = list(Counter(self._hashes).values())
        once, twice = times.count(1), times.count(2)
        keys = len(times) + once * (once - 1) // (2 * (twice + 1))
        return keys * self._bytes // self.reads


def _is_short(key_value_bytes: int) -> bool:
    """Whether a KeyValue of this length is worth remembering."""
    return key_value_bytes <= _KEY_VALUE_BYTES_MAX


def _size(key: bytes, key_value: bytes) -> int:
    return len(key) + len(key_value) + _ENTRY_BYTES
