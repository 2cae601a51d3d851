import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore.base.errors import CorruptWal, WrongDataDirectory
from kvstore.base.limits import GIB, Limits
from kvstore.wal.recovery import Recovery, recover
from kvstore.wal.segment import HEADER_BYTES
from tests.unit.wal.log_bench import DIRECTORY, IDENTITY, Bench, append


def read_back(bench: Bench, piece_bytes: int) -> Recovery | str | None:
    try:
        return recover(
            DIRECTORY,
            bench.disk.names(DIRECTORY),
            bench.disk,
            IDENTITY,
            piece_bytes=piece_bytes,
        )
    except (CorruptWal, WrongDataDirectory) as refusal:
        return str(refusal)


@pytest.mark.slow
@given(
    sizes=st.lists(st.integers(0, 9000), min_size=1, max_size=10),
    piece_bytes=st.integers(HEADER_BYTES, 3 * HEADER_BYTES),
    released=st.integers(0, 10),
    damage=st.none() | st.tuples(st.integers(0, 9), st.integers(0, 20_000)),
)
def test_a_log_is_the_same_in_pieces_of_any_size(
    sizes: list[int], piece_bytes: int, released: int, damage: tuple[int, int] | None
) -> None:
    bench = Bench(limits=Limits(wal_segment_bytes=20_000))
    wal, _ = bench.open()
    for index, size in enumerate(sizes, start=1):
        append(wal, index, 1, size)
        wal.sync()
    base = min(released, len(sizes))
    wal.release(base, 1, b"members")
    wal.sync()
    if damage is not None:
        paths = bench.paths()
        path = paths[damage[0] % len(paths)]
        bench.disk.rot(path, damage[1] % len(bench.disk.read(path)))
    whole = read_back(bench, GIB)
    assert read_back(bench, piece_bytes) == whole
    if damage is None:
        assert isinstance(whole, Recovery)
        assert [len(entry.data) for entry in whole.entries] == sizes[base:]
