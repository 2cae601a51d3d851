"""`kvstorectl audit` lists what the requests in a continuous backup really did."""

import json
import re
import tempfile
from contextlib import closing
from dataclasses import replace
from random import Random

import pytest

from kvstore.apply.command import OperationKind
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.backup.archive import Archive
from kvstore.backup.audit import Filter, plan_audit
from kvstore.backup.audit import audit as audit_records
from kvstore.backup.directory_target import DirectoryTarget
from kvstore.backup.envelope import seal, unseal
from kvstore.backup.errors import BadPiece
from kvstore.backup.logged_requests import LoggedRequest
from kvstore.backup.planning import Goal, listings
from kvstore.ctl.commands import run
from kvstore.simulation.fakes.simulator import SeededEntropy
from kvstore.testing import FaultUnavailable
from kvstore.testing.small_disk import SmallDisk
from kvstore.wire.pb import rpc_pb2
from tests.property.test_authors import author_of, put
from tests.support.simulated.backup_lab import KEY, POLICY, BackupLab, MemoryTarget, restored

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def lab():
    """Revisions 2 to 8 by several kinds of requests, then 9 to 28, with more full backups."""
    lab = BackupLab(1, policy=replace(POLICY, retention_s=1e6))
    leader = lab.leader()
    kind, payloads = OperationKind.PUT, [put(key)[1] for key in (b"app/a", b"app/b", b"other")]
    addresses = ["10.0.0.1:1", "10.0.0.2:2", "[::1]:3"]
    leader.node.member.propose_each(kind, payloads, lambda *_: None, addresses=addresses)
    txn = rpc_pb2.TxnRequest()
    txn.compare.add(key=b"app/a", target="VERSION", version=0)
    txn.success.add().request_put.key = b"not taken"
    txn.failure.add().request_put.key = b"app/a"
    lab.call(leader, "KV/Txn", txn, rpc_pb2.TxnResponse)
    everything = rpc_pb2.DeleteRangeRequest(key=b"app/", range_end=b"app0")
    for _ in range(2):
        lab.call(leader, "KV/DeleteRange", everything, rpc_pb2.DeleteRangeResponse)
    lab.call(leader, "KV/Put", rpc_pb2.PutRequest(key=b"lost", lease=9), rpc_pb2.PutResponse)
    lab.grant(leader, 7, 2)
    lab.put(leader, b"leased\n", b"confidential", 7)
    lab.elapse(5.0)
    lab.write(20, pause_s=0.7)
    return lab


@pytest.fixture
def root(lab, tmp_path):
    for name, file in lab.target.stored.items():
        DirectoryTarget(tmp_path / "backups").put(name, file)
    (tmp_path / "key").write_text(KEY.secret.hex())
    return tmp_path / "backups"


@pytest.fixture
def audit(root, capfd):
    def command(*words, code=0):
        flags = [f"--key-file={root.parent / 'key'}", "-w", "json"]
        assert run(["audit", str(root), *flags, *words]) == code
        out, err = capfd.readouterr()
        return [json.loads(line) for line in out.splitlines()], err

    return command


def revisions(rows):
    return [row["revision"] for row in rows if "revision" in row]


def test_each_changed_key_is_listed_once_with_its_author(audit):
    rows, _ = audit()
    fields = ("revision", "author", "request", "result", "key")
    assert [tuple(map(row.get, fields)) for row in rows[:9]] == [
        (2, "10.0.0.1:1", "put", "created", "app/a"),
        (3, "10.0.0.2:2", "put", "created", "app/b"),
        (4, "[::1]:3", "put", "created", "other"),
        (5, "local", "txn", "changed", "app/a"),
        (6, "local", "delete", "deleted", "app/a"),
        (6, "local", "delete", "deleted", "app/b"),
        (None, "local", "put", "refused", "lost"),
        (7, "local", "put", "created", "leased\\n"),
        (8, "lease expired", "lease expiry", "deleted", "leased\\n"),
    ]
    assert "lease not found" in rows[6]["error"]
    assert revisions(rows[9:]) == list(range(9, 29))
    assert "confidential" not in str(rows)


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        (["app/a"], [2, 5, 6]),
        (["app/"], []),
        (["app/", "--prefix"], [2, 3, 5, 6, 6]),
        (["--author=10.0.0.2:2"], [3]),
        (["--author=::1"], [4]),
        (["app/b", "--author=10.0.0.1"], []),
    ],
)
def test_changes_are_selected_by_key_and_author(audit, words, expected):
    rows, said = audit(*words)
    assert (revisions(rows), "no change matches" in said) == (expected, not expected)


def test_a_prefix_without_its_flag_gets_a_hint(audit):
    assert "--prefix" in audit("app/")[1]
    assert "--prefix" not in audit("app/a")[1]


def test_a_time_starts_the_replay_at_a_later_full_backup(audit):
    times = {row.get("revision"): row["time"] for row in audit()[0]}
    rows, said = audit(f"--since={times[20]}", f"--until={times[23]}")
    assert revisions(rows) == [20, 21, 22, 23]
    assert "from revision 1 " not in said


def test_a_missing_piece_is_reported_and_the_rest_is_listed(audit, root):
    min(root.glob("*/changes/*/*-r10-*")).unlink()
    rows, said = audit(code=1)
    assert "incomplete" in said
    assert 10 not in revisions(rows)
    assert {9, 28} <= {*revisions(rows)}


@pytest.mark.parametrize(
    ("words", "code", "cause"),
    [
        (["--since=4711"], 128, "is no time"),
        (["--since=1 min ago", "--until=2 min ago"], 128, "before --since"),
        (["--prefix"], 128, "needs a KEY"),
        (["--key-file="], 1, "no key was given"),
    ],
)
def test_a_mistake_is_named(audit, words, code, cause):
    rows, said = audit(*words, code=code)
    assert (rows, cause in said) == ([], True), said


def test_a_restore_that_ends_within_a_batch_has_its_authors(lab):
    machine = restored(lab.archive, Goal(revision=3))
    changes = ((b"app/a", 2), (b"app/b", 3), (b"other", 4))
    assert [author_of(machine, *change) for change in changes] == ["a10.0.0.1:1", "a10.0.0.2:2", ""]


def test_no_address_is_logged_while_a_member_may_be_too_old_for_it():
    lab = BackupLab(1, version=1)
    lab.write(2, pause_s=0.7)
    (stretch,), _ = plan_audit(listings(lab.target), Filter())
    records = audit_records(lab.archive, stretch, Filter(), MemoryBackend())
    assert [(record.revision, record.author) for record in records] == [(2, ""), (3, "")]


def test_every_change_to_users_and_roles_can_be_described():
    kinds = {kind for kind in OperationKind if kind.name.startswith("AUTH_")}
    for kind in kinds - {OperationKind.AUTH_ASSIGN_TOKEN}:
        request = LoggedRequest("", kind, b"")
        assert (request.is_administration, len(request.subjects())) == (True, 1), kind


def rewritten(lab, rename, rewrite=lambda _, content: content):
    """Return a copy of the backup, with valid checksums for other names or contents."""
    target = MemoryTarget()
    for name, file in lab.target.stored.items():
        content = rewrite(name, unseal(name, file, KEY))
        target.put(rename(name), seal(rename(name), content, KEY, bytes(32)))
    return Archive(target, KEY, SeededEntropy(Random(0)))


def test_changes_that_lead_to_another_revision_than_they_state_are_refused(lab):
    archive = rewritten(lab, lambda name: re.sub(r"(/changes/.*)-r28-", r"\1-r29-", name))
    (stretch,), _ = plan_audit(listings(archive.target), Filter())
    with pytest.raises(BadPiece, match=r"leads to revision 28, not 29.* the version that wrote it"):
        list(audit_records(archive, stretch, Filter(), MemoryBackend()))
    for name in [name for name in archive.target.stored if re.search("/full/.*-r28-", name)]:
        del archive.target.stored[name]
    with pytest.raises(BadPiece, match=r"leads to revision 28, not 29.* the version that wrote it"):
        restored(archive)


def test_a_full_backup_with_a_malformed_part_is_refused_with_the_way_around_it(lab):
    archive = rewritten(lab, str, lambda name, data: data[:-1] if name.endswith(".part") else data)
    with pytest.raises(BadPiece, match=r"\.part: .* Move .* away to use an earlier full backup"):
        restored(archive)


def test_a_full_backup_of_another_state_than_its_name_says_is_refused(lab):
    def later(name):
        return re.sub(
            r"(?<=/full/)\d+", lambda index: f"{int(index[0]) + 1:0{len(index[0])}}", name
        )

    with pytest.raises(BadPiece, match=r"is foreign: it holds the state at log entry .* Move "):
        restored(rewritten(lab, later))


def test_a_full_temporary_directory_is_named_and_keeps_no_decrypted_data(
    audit, tmp_path, monkeypatch
):
    try:
        disk = SmallDisk(tmp_path / "disk", size_mib=1)
    except FaultUnavailable as why:
        pytest.skip(str(why))
    with closing(disk), monkeypatch.context() as patch:
        disk.fill()
        patch.setattr(tempfile, "tempdir", str(disk.seen_from_outside))
        rows, said = audit(code=1)
        assert not rows
        assert "no space for the replay: set TMPDIR to a larger disk" in said
        disk.free()
        assert not list(disk.seen_from_outside.iterdir())
