"""Malformed freelists and meta pages are reported as damage, and are never followed."""

import struct

import pytest

from kvstore.backend.damage import DAMAGED_FILE, Damage
from kvstore.backend.file_map import map_file
from kvstore.backend.freelist import Freelist
from kvstore.backend.lmdb_file import Meta, free_pages, parse_meta
from kvstore.base.errors import CorruptKeyspace, KeyspaceDamaged

PAGE_BYTES, ROOT = 512, 2
META = Meta(PAGE_BYTES, 1 << 20, last_page=4, txn_id=1, free_root=ROOT, main_root=3)
BRANCH, LEAF = 1, 2


def page(flags, node, place=256):
    header = struct.pack("<QHHHHH", ROOT, 0, flags, 18, place, place)
    return (header.ljust(256, b"\0") + node).ljust(PAGE_BYTES, b"\0")


def entry(count, number):
    return struct.pack("<HHHHQQQ", 16, 0, 0, 8, 1, count, number)


def by_freelist(_directory, root):
    free = Freelist(META, lambda *_: root).free()
    return {number for number, is_free in enumerate(free) if is_free}


def by_file(directory, root):
    (directory / "data").write_bytes(bytes(ROOT * PAGE_BYTES) + root + bytes(2 * PAGE_BYTES))
    with (directory / "data").open("rb") as file:
        return free_pages(file.fileno(), META)


@pytest.mark.parametrize("read", [by_freelist, by_file])
@pytest.mark.parametrize(
    "root",
    [
        page(BRANCH, struct.pack("<HHHH", ROOT, 0, 0, 0)),
        page(LEAF, entry(2, 4)),
        page(LEAF, entry(1, 4), place=PAGE_BYTES - 2),
    ],
    ids=["cycle", "count", "node beyond the page"],
)
def test_a_malformed_freelist_is_refused(tmp_path, read, root):
    assert read(tmp_path, page(LEAF, entry(1, 4))) == {4}
    with pytest.raises(CorruptKeyspace, match="freelist"):
        read(tmp_path, root)


@pytest.mark.parametrize("number", [1, 5])
def test_a_meta_page_or_a_missing_page_is_never_free(tmp_path, number):
    with pytest.raises(CorruptKeyspace, match="names a page that does not exist"):
        by_freelist(tmp_path, page(LEAF, entry(1, number)))


def test_a_truncated_meta_page_is_refused():
    with pytest.raises(CorruptKeyspace, match="meta page 1 is truncated"):
        parse_meta(bytes(100), number=1)


def test_damage_is_reported_even_if_it_cannot_be_recorded(tmp_path):
    (tmp_path / DAMAGED_FILE).mkdir()
    error = Damage(tmp_path).found("a wrong page")
    assert isinstance(error, KeyspaceDamaged)
    assert "a wrong page (and that could not be recorded" in str(error)


def test_a_map_beyond_the_address_space_is_an_error(tmp_path):
    with (
        (tmp_path / "data").open("w+b") as file,
        pytest.raises(OSError, match=r"cannot map \d+ bytes"),
    ):
        map_file(file.fileno(), 1 << 62)
