"""A piece whose checksum matches, but whose content or name is wrong, is refused."""

import hashlib
import struct

import pytest

from kvstore.backup.contents import LogSlice, Manifest, TimedEntry
from kvstore.backup.envelope import Key, seal, unseal
from kvstore.backup.errors import BadPiece, WrongKey
from kvstore.backup.location import parse_location
from kvstore.backup.names import Chain, Changes, Point
from kvstore.backup.source import SOURCE_FILE, stored_source
from kvstore.raft.consensus import Entry, EntryKind

FILE = seal("piece", b"content", None, bytes(32))
CHAIN = Chain(0, 1, 1, "0123abcd")


def resealed(offset, data):
    start = FILE[:offset] + data + FILE[offset + len(data) : -32]
    return start + hashlib.sha256(start).digest()


def test_a_piece_that_is_not_encrypted_cannot_replace_one_that_is():
    assert unseal("piece", FILE, None) == b"content"
    with pytest.raises(WrongKey, match="piece is not encrypted, but a key was given"):
        unseal("piece", FILE, Key(bytes(32)))


@pytest.mark.parametrize(
    "file",
    [
        *(resealed(12, struct.pack("<Q", size)) for size in (0, 6, 8, 2**64 - 1)),
        resealed(FILE.index(b"content"), b"C"),
    ],
    ids=["size 0", "size 6", "size 8", "largest size", "body"],
)
def test_a_body_that_does_not_match_its_header_is_refused(file):
    with pytest.raises(BadPiece, match="piece is damaged"):
        unseal("piece", file, None)


@pytest.mark.parametrize("content", [b"", b"g" * 64, b"\xff" * 64, b"a pass phrase", b"YWJj"])
def test_a_malformed_key_file_is_refused_with_the_command_that_makes_one(content):
    with pytest.raises(ValueError, match="openssl rand -hex 32"):
        Key.parse(content)


@pytest.mark.parametrize(("last", "extra"), [(4, b""), (6, b""), (5, b"x")])
def test_changes_must_hold_the_entries_that_their_name_states(last, extra):
    content = LogSlice(bytes(32), [TimedEntry(Entry(5, 1, EntryKind.COMMAND, b"x"), 0)]).encode()
    piece = Changes(CHAIN, 5, Point(last, 1, 0), 1, "0123abcd")
    with pytest.raises(BadPiece, match=f"{piece} is malformed"):
        LogSlice.decode(piece, content + extra)


def test_a_manifest_of_the_wrong_size_is_refused():
    with pytest.raises(BadPiece, match="end is malformed: 3 bytes"):
        Manifest.decode("end", b"abc")


def test_a_folder_with_an_impossible_date_is_no_chain():
    assert Chain.parse(str(CHAIN)) == CHAIN
    assert Chain.parse(str(CHAIN).replace("19700101", "19701301")) is None


def test_an_empty_target_is_not_the_working_directory():
    with pytest.raises(ValueError, match="the target is empty"):
        parse_location("")


def test_an_unreadable_note_of_a_restore_stops_no_member(tmp_path, caplog):
    (tmp_path / "member" / SOURCE_FILE).mkdir(parents=True)
    assert stored_source(tmp_path) is None
    assert caplog.messages == ["ignoring the note of a restore"]
