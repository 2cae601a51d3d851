"""A snapshot or backup file whose checksums match, but whose content is wrong, is refused."""

import struct

import pytest
from google_crc32c import extend

from kvstore.apply.backup_file import check_digest, chunks_of, framed
from kvstore.apply.snapshot import CorruptSnapshot
from kvstore.backend.schema import Tree
from tests.unit.apply.test_snapshot import build, filled, stream

HEADER, ITEMS, END = (
    chunk[:1] + chunk[5:] for chunk in stream(filled({Tree.AUTH: {b"k1": b"", b"k2": b""}}), 4096)
)
"""The kind and the body of each chunk."""
AUTH = Tree.AUTH.value


def sealed(*chunks):
    crc = 0
    for chunk in chunks:
        crc = extend(crc, chunk)
        yield chunk[:1] + struct.pack("<I", crc) + chunk[1:]


def test_the_unchanged_chunks_are_a_snapshot():
    assert build(sealed(HEADER, ITEMS, END))[0].require_complete().index == 70


@pytest.mark.parametrize(
    ("chunks", "problem"),
    [
        ([ITEMS], "begins with a chunk of kind 2"),
        ([HEADER, HEADER], "unexpected chunk of kind 1"),
        ([HEADER[:20]], "not a snapshot"),
        ([HEADER[: HEADER.index(b"members") + 10]], "the header is truncated"),
        ([HEADER + b"x"], "does not name each tree once"),
        ([HEADER.replace(AUTH, AUTH.upper())], "unknown tree"),
        ([HEADER, ITEMS, ITEMS], "more items than announced"),
        ([HEADER, ITEMS.replace(b"k2", b"k1")], "keys of AUTH out of order"),
        ([HEADER, END], "ended after 0 items"),
        ([HEADER, ITEMS + b"x", END], "ended after"),
        ([HEADER, ITEMS], "the end is missing"),
        ([HEADER[:9] + b"\x02" + HEADER[10:], ITEMS, END], "as version 2, holds version 1"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_malformed_snapshot_is_refused(chunks, problem):
    with pytest.raises(CorruptSnapshot, match=problem):
        build(sealed(*chunks))[0].require_complete()


FILE = b"".join(framed(sealed(HEADER, ITEMS, END)))


@pytest.mark.parametrize(
    ("content", "problem"),
    [
        (b"", "not a kvstore or etcd backup"),
        (b"x" + FILE[1:], "not a kvstore or etcd backup"),
        (FILE[:8] + b"\x09" + FILE[9:], "format version 9; .* use the release that wrote it"),
        (FILE[:12] + b"\xff" * 4 + FILE[16:], "a chunk of 4294967295 bytes"),
        (FILE[:40], "truncated"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_malformed_backup_file_is_refused(tmp_path, content, problem):
    (tmp_path / "backup").write_bytes(content)
    with pytest.raises(CorruptSnapshot, match=problem):
        list(chunks_of(tmp_path / "backup"))


def test_a_backup_file_without_its_checksum_is_refused(tmp_path):
    (tmp_path / "backup").write_bytes(FILE[:-32])
    with pytest.raises(CorruptSnapshot, match="truncated or has no checksum"):
        check_digest(tmp_path / "backup", lambda _: None)
