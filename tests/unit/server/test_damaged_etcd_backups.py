"""A damaged etcd backup is refused by name, even with --skip-hash-check, and leaves no files."""

from random import Random

import pytest

from kvstore.apply.snapshot import CorruptSnapshot
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.server.restore.backup import restore
from kvstore.server.restore.bolt_file import BRANCH, IS_BRANCH, IS_LEAF, LEAF, PAGE, BoltFile
from kvstore.server.restore.bolt_writer import write_bolt_file
from kvstore.server.restore.etcd_backup import fill_from_etcd, summary_of_etcd
from kvstore.wire.pb import auth_pb2, kv_pb2
from tests.unit.server.test_etcd_backup import revision_key
from tests.unit.server.test_restore import plan

PAGE_BYTES = 4096


def put(revision):
    kv = kv_pb2.KeyValue(key=b"%d" % revision, value=b"v" * 500, version=1)
    kv.create_revision = kv.mod_revision = revision
    return revision_key(revision), kv.SerializeToString()


def written(path, **buckets):
    buckets = {"key": [*map(put, range(2, 20))], **buckets}
    with path.open("wb") as file:
        write_bolt_file(file, {name.encode(): buckets[name] for name in sorted(buckets)})
    return path


def first_page(data, kind):
    """Return the offset of the first page of a kind."""
    offsets = range(2 * PAGE_BYTES, len(data), PAGE_BYTES)
    return next(at for at in offsets if PAGE.unpack_from(data, at)[1] == kind)


def damage_both_meta_pages(data):
    data[40] ^= 1
    data[PAGE_BYTES + 40] ^= 1


def zero_a_leaf(data):
    PAGE.pack_into(data, first_page(data, IS_LEAF), 0, 0, 0, 0)


def lengthen_a_value(data):
    LEAF.pack_into(data, first_page(data, IS_LEAF) + PAGE.size, 0, 0, 1, PAGE_BYTES)


def link_a_branch_to_itself(data):
    at = first_page(data, IS_BRANCH)
    BRANCH.pack_into(data, at + PAGE.size, 0, 0, at // PAGE_BYTES)


@pytest.mark.parametrize(
    ("damage", "text"),
    [
        (bytearray.clear, "is empty"),
        (damage_both_meta_pages, "its meta pages are damaged"),
        (zero_a_leaf, "unexpected page type 0"),
        (lengthen_a_value, "extends beyond its page"),
        (link_a_branch_to_itself, "form a cycle"),
    ],
)
def test_a_damaged_page_is_named(tmp_path, damage, text):
    path = written(tmp_path / "db")
    damage(data := bytearray(path.read_bytes()))
    path.write_bytes(data)
    with pytest.raises(CorruptSnapshot, match=f"{path}.* {text}"), BoltFile(path) as file:
        list(file.items(b"key"))


@pytest.mark.parametrize(
    ("buckets", "text"),
    [
        ({"meta": [(b"term", bytes(9))]}, "term is not a valid number"),
        ({"meta": [(b"finishedCompactRev", revision_key(1 << 63))]}, "is not a valid revision"),
        ({"auth": [(b"authEnabled", b"\x01")]}, "root user does not exist"),
        ({"lease": [(b"\x07", b"")]}, "07 is not a valid lease ID"),
        ({"key": [(revision_key(2), b"\x0a\x05k")]}, "KeyValue"),
    ],
)
def test_a_damaged_record_leaves_no_data_directory(tmp_path, buckets, text):
    path = written(tmp_path / "db", **buckets)
    with pytest.raises(CorruptSnapshot, match=text):
        restore(path, plan(tmp_path / "data"), lambda _: None)
    assert not list(tmp_path.glob("data/*"))


def test_the_status_names_a_damaged_record(tmp_path):
    path = written(tmp_path / "db", key=[(revision_key(2), b"\x0a\x05k")])
    with pytest.raises(CorruptSnapshot, match=str(path)):
        summary_of_etcd(path, lambda _: None)


@pytest.mark.slow
def test_any_changed_byte_is_either_imported_or_refused_as_damage(tmp_path):
    root = auth_pb2.User(name=b"root", password=b"p", roles=["r", "root"])
    role = auth_pb2.Role(name=b"r", keyPermission=[{"key": b"k"}])
    path = written(
        tmp_path / "db",
        key=[*map(put, range(2, 5))],
        auth=[(b"authEnabled", b"\x01"), (b"authRevision", (4).to_bytes(8))],
        authRoles=[(b"r", role.SerializeToString())],
        authUsers=[(b"root", root.SerializeToString())],
        lease=[((7).to_bytes(8), b"\x08\x07\x10\x3c")],
        meta=[(b"consistent_index", (9).to_bytes(8)), (b"finishedCompactRev", revision_key(3))],
    )
    intact, random, refused = path.read_bytes(), Random(1), 0
    used = [at for at in range(2 * PAGE_BYTES, len(intact)) if set(intact[at : at + 8]) - {0, 118}]
    for at in used:
        data = bytearray(intact)
        data[at] ^= random.choice((1, 0x80, 0xFF))
        path.write_bytes(data)
        try:
            fill_from_etcd(path, MemoryBackend(), lambda _: None)
        except CorruptSnapshot:
            refused += 1
    assert 0 < refused < len(used)
