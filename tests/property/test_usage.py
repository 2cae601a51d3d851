"""The largest prefixes and keys, compared with sums over the stored records."""

from hypothesis import given, settings
from hypothesis import strategies as st

from kvstore.backend.memory_backend import MemoryBackend
from kvstore.backend.schema import REVISIONS
from kvstore.mvcc.key_value import decode_key_value
from kvstore.mvcc.layout import HISTORY_BYTES
from kvstore.mvcc.usage import NAME_BYTES_MAX, Kind, Largest, Rows, Usage
from tests.support.storage.keyspace import Keyspace

PIECES = st.sampled_from([b"/", b"a", b"a/", b"b/", b":", b"\xff", b"x" * 255])
KEYS = st.lists(PIECES, min_size=1, max_size=5).map(b"".join)


def measured(keyspace, prefix=b"", separator=b"/", depth=32, limit=20) -> tuple[Rows, int]:
    """Return the rows, and the number of slices."""
    view, pauses = keyspace.store.view(), 0
    slices = view.usage(Largest(prefix, separator=separator, depth=depth, limit=limit))
    try:
        while True:
            next(slices)
            pauses += 1
    except StopIteration as end:
        return end.value, pauses
    finally:
        view.close()


def numbers(usage: Usage) -> tuple[int, ...]:
    return usage.keys, usage.current_bytes, usage.history_versions, usage.history_bytes


def summed(rows) -> tuple[int, ...]:
    return tuple(map(sum, zip((0, 0, 0, 0), *rows, strict=True)))


def records(keyspace) -> list[tuple[bytes, tuple[int, ...]]]:
    """Return the key of each stored record, and what the record adds to the numbers."""
    current = {(kv.key, kv.mod_revision) for kv in keyspace.live()}
    txn, counted = keyspace.backend.begin_read(), []
    for place, record in txn.scan(REVISIONS):
        kv, size = decode_key_value(record[HISTORY_BYTES:]), len(place + record)
        is_current = (kv.key, kv.mod_revision) in current
        counted.append((kv.key, (1, size, 0, 0) if is_current else (0, 0, 1, size)))
    txn.close()
    return counted


@settings(max_examples=60, derandomize=True)
@given(st.data())
def test_rows_are_exact_and_their_parts_add_up(data):
    keyspace = Keyspace(MemoryBackend())
    keys = st.sampled_from(data.draw(st.lists(KEYS, min_size=1, max_size=12)))
    for key, size in data.draw(st.lists(st.tuples(keys, st.integers(-300, 900)), max_size=40)):
        keyspace.put(key, bytes(size)) if size >= 0 else keyspace.delete(key)
    if compacted := data.draw(st.integers(0, keyspace.store.revision)):
        keyspace.compact(compacted)
        keyspace.remove()
    prefix = data.draw(keys)[: data.draw(st.sampled_from([0, 0, 1, 2, 600]))]
    separator = data.draw(st.sampled_from([b"/", b":", b"a/"]))
    depth, limit = data.draw(st.sampled_from([1, 2, 32])), data.draw(st.integers(1, 12))
    rows, _ = measured(keyspace, prefix, separator, depth, limit)

    stored = records(keyspace)
    assert (rows[0][0], rows[0][1].name) == (0, prefix)
    for position, (level, usage) in enumerate(rows):
        covers = usage.name.__eq__ if usage.kind is Kind.KEY else lambda k: k.startswith(usage.name)  # noqa: B023
        if usage.kind is not Kind.REST:
            assert numbers(usage) == summed(added for key, added in stored if covers(key))
        end = next((at for at in range(position + 1, len(rows)) if rows[at][0] <= level), None)
        if parts := [part for at, part in rows[position + 1 : end] if at == level + 1]:
            assert summed(map(numbers, parts)) == numbers(usage)
            sizes = [part.total_bytes for part in parts if part.kind is not Kind.REST]
            assert sizes == sorted(sizes, reverse=True)

    def named(rows):
        return sorted(usage.total_bytes for _, usage in rows[1:] if usage.kind is not Kind.REST)

    assert named(rows) == named(measured(keyspace, prefix, separator, depth, 1000)[0])[-limit:]


def test_a_rewritten_key_stands_out_among_many_prefixes():
    keyspace = Keyspace(MemoryBackend())
    for number in range(300):
        keyspace.put(b"/apps/%d/name" % number)
    for _ in range(300):
        keyspace.put(b"/jobs/nightly/state", bytes(1000))
    keyspace.put(b"y" * 2000)
    rows, pauses = measured(keyspace, limit=3)
    assert [(level, usage.kind, usage.name) for level, usage in rows] == [
        (0, Kind.PREFIX, b""),
        (1, Kind.KEY, b"/jobs/nightly/state"),
        (1, Kind.PREFIX, b"/apps/"),
        (1, Kind.PREFIX, b"y" * NAME_BYTES_MAX),
    ]
    assert rows[1][1].history_versions == 299
    assert pauses >= 4, "a long history is read in slices"
