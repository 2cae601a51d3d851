"""Written bbolt files read back whole; tests/conformance has bbolt itself check them."""

import io
from pathlib import Path

import pytest

from kvstore.server.restore.bolt_file import BoltFile
from kvstore.server.restore.bolt_writer import KEY_BYTES_MAX, KeyTooLong, write_bolt_file


@pytest.mark.parametrize("key_bytes", [8, 1300, KEY_BYTES_MAX])
def test_trees_of_every_size_read_back_in_order(tmp_path: Path, key_bytes: int) -> None:
    buckets = {
        b"%02d" % size: [(key.to_bytes(key_bytes), b"v" * (key % 4 * 700)) for key in range(size)]
        for size in range(24)
    }
    with (tmp_path / "db").open("wb") as file:
        write_bolt_file(file, buckets)
    with BoltFile(tmp_path / "db") as read:
        assert {name: list(read.items(name)) for name in read.buckets} == buckets
        assert read.size_bytes == (tmp_path / "db").stat().st_size


def test_a_key_that_bbolt_cannot_store_is_rejected() -> None:
    with pytest.raises(KeyTooLong, match="32769 bytes"):
        write_bolt_file(io.BytesIO(), {b"b": [(bytes(KEY_BYTES_MAX + 1), b"")]})
