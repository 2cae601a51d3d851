"""What was read lately is answered from memory, and always as the keyspace has it."""

import random
from itertools import chain
from operator import is_

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore.apply.fast.planning import plan_txn
from kvstore.backend.backend import Reader
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.mvcc.fast import recent_reads
from kvstore.mvcc.fast.recent_reads import RecentReads
from kvstore.mvcc.long_values import live_key_values
from kvstore.wire.pb import rpc_pb2
from kvstore.wire.protobuf import bytes_field, encode_varint
from tests.support.fast_paths import needs_fast_paths
from tests.support.keyspace import Keyspace

KEYS = [b"a", b"b", b"c", b"long" * 200]
WAYS = st.sampled_from(["put", "together", "planned", "delete"])


def write(keyspace: Keyspace, way: str, key: bytes, value: bytes) -> None:
    """Write in one of the ways that change a key."""
    with keyspace.request() as writer:
        if way == "put" or (way != "delete" and len(key) > 100):
            writer.put(key, value, 0)
        elif way == "together":
            writer.put_each([(bytes_field(1, key), encode_varint(len(value)) + value)])
        elif way == "planned":
            txn = rpc_pb2.TxnRequest()
            txn.success.add().request_put.CopyFrom(rpc_pb2.PutRequest(key=key, value=value))
            plan = plan_txn(txn.SerializeToString())
            assert plan is not None
            writer.carry_out([plan], bool)
    if way == "delete":
        keyspace.delete(key)


def found_one_by_one(keyspace: Keyspace, keys: list[bytes]) -> list[bytes | None]:
    """Read keys from the trees alone."""
    view = keyspace.store.view()
    found = [view.get(key) for key in keys]
    view.close()
    return [None if each is None else each.key_value for each in found]


@given(
    st.lists(
        st.tuples(
            WAYS,
            st.sampled_from(KEYS),
            st.sampled_from([b"short", b"x" * 5000]),
            st.lists(st.sampled_from([*KEYS, b"never"]), min_size=1, max_size=6),
        ),
        max_size=20,
    )
)
def test_keys_are_read_as_they_are_after_every_kind_of_write(
    steps: list[tuple[str, bytes, bytes, list[bytes]]],
) -> None:
    keyspace = Keyspace(MemoryBackend())
    for way, key, value, asked in steps:
        write(keyspace, way, key, value)
        view = keyspace.store.view()
        for _ in range(2):
            assert view.key_values(asked) == found_one_by_one(keyspace, asked)
        view.close()


def test_an_older_view_keeps_its_values() -> None:
    keyspace = Keyspace(MemoryBackend())
    keyspace.put(b"k", b"old")
    old = keyspace.store.view()
    before = old.key_value(b"k")
    keyspace.put(b"k", b"new")
    new = keyspace.store.view()
    after = new.key_value(b"k")
    assert before is not None
    assert after is not None
    assert (before[-3:], after[-3:]) == (b"old", b"new")
    assert (old.key_value(b"k"), new.key_value(b"k")) == (before, after)


@needs_fast_paths
def test_a_key_is_looked_up_once() -> None:
    keyspace = Keyspace(MemoryBackend())
    keyspace.put(b"k")
    keyspace.put(b"other")
    view = keyspace.store.look()
    first = view.key_value(b"k")
    assert view.key_value(b"k") is first
    keyspace.put(b"other")
    view = keyspace.store.look()
    assert view.key_value(b"k") is first
    keyspace.put(b"k")
    assert keyspace.store.look().key_value(b"k") != first


@needs_fast_paths
@pytest.mark.parametrize("way", ["put", "together", "planned"])
def test_a_key_that_is_written_stays_known_with_its_new_value(
    way: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    keyspace = Keyspace(MemoryBackend())
    keyspace.put(b"k", b"old")
    assert keyspace.store.look().key_value(b"k")
    write(keyspace, way, b"k", b"new")
    stored = found_one_by_one(keyspace, [b"k"])
    monkeypatch.delattr(recent_reads, "live_key_values")
    assert keyspace.store.look().key_values([b"k"]) == stored


@pytest.mark.parametrize(("value_bytes", "known"), [(10, 100), (1800, 49), (100_000, 0)])
def test_values_that_grow_stay_within_the_bounds(value_bytes: int, known: int) -> None:
    keyspace = Keyspace(MemoryBackend())
    keys = [b"%05d" % number for number in range(100)]
    for key in keys:
        keyspace.put(key, b"v")
    recent = RecentReads(keyspace.store.revision, bytes_max=100_000)
    recent.key_values(keyspace.backend.look(), keys)
    with keyspace.request() as writer:
        for key in [*keys, b"never read"]:
            writer.put(key, b"v" * value_bytes, 0)
    recent.advance(writer.revision, writer.changed)
    assert len(recent) == known
    txn = keyspace.backend.look()
    assert recent.key_values(txn, keys) == live_key_values(txn, keys)


@pytest.mark.parametrize("value_bytes", range(65_515, 65_530))
def test_a_write_keeps_the_values_that_a_read_would(value_bytes: int) -> None:
    keyspace, txn = stored([b"k"])
    written, read = (RecentReads(keyspace.store.revision) for _ in range(2))
    written.key_values(txn, [b"k"])
    with keyspace.request() as writer:
        writer.put(b"k", bytes(value_bytes), 0)
    written.advance(writer.revision, writer.changed)
    read.key_values(keyspace.backend.look(), [b"k"])
    assert len(written) == len(read)


def test_memory_is_bounded_and_long_values_are_not_kept() -> None:
    keyspace = Keyspace(MemoryBackend())
    keys = [b"%05d" % number for number in range(5000)]
    for key in keys:
        keyspace.put(key, b"v" * 100)
    keyspace.put(b"long", b"v" * 100_000)
    txn = keyspace.backend.begin_read()
    recent = RecentReads(keyspace.store.revision, bytes_max=200_000)
    for key in [*keys, b"long"]:
        assert recent.key_values(txn, [key]) == live_key_values(txn, [key])
    assert 300 < len(recent) < 200_000 / 300
    assert recent.key_values(txn, keys) == live_key_values(txn, keys)
    assert 300 < len(recent) < 200_000 / 300, "many that are read at once are bounded, too"
    txn.close()


def stored(*groups: list[bytes]) -> tuple[Keyspace, Reader]:
    keyspace = Keyspace(MemoryBackend())
    with keyspace.request() as writer:
        for key in chain(*groups):
            writer.put(key, b"v", 0)
    return keyspace, keyspace.backend.look()


def read_in_any_order(recent: RecentReads, txn: Reader, keys: list[bytes]) -> None:
    """Read most keys several times, a hundred together."""
    chosen = random.Random(1)
    for _ in range(len(keys) // 20):
        recent.key_values(txn, chosen.choices(keys, k=100))


def test_many_keys_that_are_read_once_displace_few_others() -> None:
    often = [b"a %05d" % number for number in range(24_000)]
    once = [b"b %05d" % number for number in range(24_000)]
    keyspace, txn = stored(often, once)
    recent = RecentReads(keyspace.store.revision, bytes_max=240 * len(often))
    read_in_any_order(recent, txn, often)
    known = recent.key_values(txn, often)
    for start in range(0, len(once), 100):
        recent.key_values(txn, once[start : start + 100])
    for _ in range(3):  # these pass the memory by
        recent.key_values(txn, often)
    again = recent.key_values(txn, often)
    assert sum(map(is_, known, again)) > 0.8 * len(often)


def test_keys_for_which_there_is_room_are_all_learned_at_once() -> None:
    keys = [b"%05d" % number for number in range(30_000)]
    keyspace, txn = stored(keys)
    recent = RecentReads(keyspace.store.revision)
    read_in_any_order(recent, txn, keys)
    assert len(recent) > 0.98 * len(keys)


def test_keys_that_fit_are_learned_soon_though_the_memory_is_full_of_others() -> None:
    before = [b"a %05d" % number for number in range(24_000)]
    now = [b"b %05d" % number for number in range(20_000)]
    keyspace, txn = stored(before, now)
    recent = RecentReads(keyspace.store.revision, bytes_max=240 * len(before))
    read_in_any_order(recent, txn, before)
    read_in_any_order(recent, txn, now)
    known = recent.key_values(Forgetful(), now)  # type: ignore[arg-type]
    assert sum(key_value is not None for key_value in known) > 0.9 * len(now)


def test_a_return_to_known_keys_is_noticed_at_once() -> None:
    often = [b"a %05d" % number for number in range(12_000)]
    once = [b"b %05d" % number for number in range(12_000)]
    keyspace, txn = stored(often, once)
    recent = RecentReads(keyspace.store.revision, bytes_max=240 * 20_000)
    read_in_any_order(recent, txn, often)
    known = recent.key_values(txn, often)[:100]
    for key in once * 4:
        recent.key_values(txn, [key + b" is missing"])
    assert recent.key_values(Forgetful(), often[:100]) == [None] * 100, "it is passed by"  # type: ignore[arg-type]
    for _ in range(8):
        recent.key_values(txn, often[:100])
    assert recent.key_values(Forgetful(), often[:100]) == known  # type: ignore[arg-type]


def test_one_hot_key_does_not_make_too_many_others_look_few() -> None:
    keys = [b"%05d" % number for number in range(60_000)]
    keyspace, txn = stored(keys)
    recent = RecentReads(keyspace.store.revision, bytes_max=240 * 20_000)
    chosen = random.Random(1)
    for _ in range(1000):
        recent.key_values(txn, [*chosen.choices(keys, k=95), *[keys[0]] * 5])
    assert len(recent) < 15_000


class Forgetful:
    """A reader without any key: what is found beside it was in memory."""

    def get_many(self, _tree: object, keys: list[bytes]) -> list[None]:
        return [None] * len(keys)
