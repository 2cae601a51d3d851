"""`kvstorectl backup` on intact and harmed directories."""

import hashlib
import json
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.backup.archive import Archive
from kvstore.backup.catalog import list_chains
from kvstore.backup.contents import LogSlice
from kvstore.backup.directory_target import DirectoryTarget
from kvstore.backup.errors import TargetUnavailable
from kvstore.backup.names import Changes, Origin
from kvstore.backup.source import stored_source
from kvstore.base.errors import StorageFull
from kvstore.base.etcd_ids import restored_cluster_id
from kvstore.base.limits import GIB
from kvstore.ctl.commands import run
from kvstore.mvcc import Store
from kvstore.simulation.fakes.simulator import SeededEntropy
from kvstore.wire.pb import rpc_pb2
from tests.support.simulated.backup_lab import KEY, POLICY, BackupLab, hash_of

pytestmark = pytest.mark.slow

Backup = Callable[..., tuple[int, str]]


@pytest.fixture(scope="module")
def lab() -> BackupLab:
    """One full backup at revision 1, and a piece of changes for each revision up to 9."""
    lab = BackupLab(1, policy=replace(POLICY, full_interval_s=1000.0))
    lab.write(8, pause_s=0.7)
    return lab


@pytest.fixture
def root(lab: BackupLab, tmp_path: Path) -> Path:
    for name, file in lab.target.stored.items():
        (path := tmp_path / "backups" / name).parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(file)
    (tmp_path / "key").write_text(KEY.secret.hex() + "\n")
    return tmp_path / "backups"


@pytest.fixture
def backup(root: Path, capfd: pytest.CaptureFixture[str]) -> Backup:
    def command(name: str, *flags: str) -> tuple[int, str]:
        key = [] if name == "list" else [f"--key-file={root.parent / 'key'}"]
        data_dir = [f"--data-dir={root.parent / 'restored'}"] if name == "restore" else []
        code = run(["backup", name, str(root), *key, *data_dir, *flags])
        return code, "".join(capfd.readouterr())

    return command


def piece_of(root: Path, revision: int) -> Path:
    return min(root.glob(f"*/changes/*/*-r{revision}-*"))


def assert_refused(backup: Backup, root: Path, *causes: str) -> None:
    """Assert that `verify` and `restore` both fail, say why, and leave nothing behind."""
    for name in ("verify", "restore"):
        code, said = backup(name)
        assert code == 1, said
        assert all(cause in said for cause in causes), said
    assert not (root.parent / "restored").exists()


def test_list_and_verify_show_what_can_be_restored(backup: Backup) -> None:
    (row,) = json.loads(backup("list", "-w", "json")[1])
    assert (row["from_revision"], row["to_revision"], row["full_backups"]) == (1, 9, 1)
    assert row["chain"] in backup("list")[1]
    assert backup("list", "-w", "fields") == (4, "Error: fields not supported as output format\n")
    code, said = backup("verify")
    assert (code, "intact from revision 1 " in said, "to revision 9 " in said) == (0, True, True)


@pytest.mark.parametrize(
    ("flags", "revision"), [((), 9), (("--to-revision=4",), 4), (("--to-time=10 min ago",), 9)]
)
def test_a_restore_has_the_originals_hash(
    backup: Backup, lab: BackupLab, root: Path, flags: tuple[str, ...], revision: int
) -> None:
    code, said = backup("restore", *flags)
    assert (code, said.startswith(f"restored revision {revision} ")) == (0, True), said
    keyspace = root.parent / "restored/member/keyspace.1"
    with closing(LmdbBackend(keyspace, quota_bytes=GIB)) as backend:
        assert hash_of(Store(backend)) == hash_of(lab.store, revision)
    assert "not empty" in backup("restore")[1]


def test_members_that_are_restored_to_different_states_get_different_cluster_ids(
    backup: Backup, root: Path
) -> None:
    four, five = "--to-revision=4", "--to-revision=5"
    said = [
        backup("restore", *flags, f"--data-dir={root.parent / str(n)}")[1]
        for n, flags in enumerate(
            ([four], [four], [five], [four, "--bump-revision=9", "--mark-compacted"])
        )
    ]
    first, same, other, bumped = (text.split()[-1] for text in said)
    assert first == same
    assert len({first, other, bumped}) == 3


def test_the_printed_flags_give_the_same_cluster_although_the_last_revision_goes_on(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    lab = BackupLab(1, policy=replace(POLICY, full_interval_s=1000.0))
    lab.write(2, pause_s=0.7)
    (tmp_path / "key").write_text(KEY.secret.hex())

    def restore(name: str, *flags: str) -> list[str]:
        for piece, content in lab.target.stored.items():
            DirectoryTarget(tmp_path / "backups").put(piece, content)
        place = [f"--key-file={tmp_path / 'key'}", f"--data-dir={tmp_path / name}"]
        member = ["--initial-cluster=a=http://a:1,b=http://b:1", f"--name={name}"]
        assert run(["backup", "restore", str(tmp_path / "backups"), *place, *member, *flags]) == 0
        return capfd.readouterr().err.partition("of cluster ")[2].splitlines()

    cluster, advice = restore("a", "--to-revision=3")
    grant = rpc_pb2.LeaseGrantRequest(TTL=60)
    lab.call(lab.leader(), "Lease/LeaseGrant", grant, rpc_pb2.LeaseGrantResponse)
    lab.elapse(2.0)
    assert restore("b", *advice.partition("with: ")[2].split())[0] == cluster


def test_a_restore_notes_its_source_for_the_first_leader(backup: Backup, root: Path) -> None:
    assert backup("restore", "--to-revision=4", "--bump-revision=100", "--mark-compacted")[0] == 0
    source = stored_source(root.parent / "restored")
    assert source is not None
    assert ([source.chain], source.revision) == (list_chains(DirectoryTarget(root)), 4)


def test_all_members_of_a_second_restore_begin_above_the_first_ones_revisions(
    backup: Backup, root: Path
) -> None:
    def begin_restored_chain(revision: int) -> None:
        chain = replace(original, cluster_id=revision, revision=revision, id=f"{revision:08x}")
        DirectoryTarget(root).put(str(Origin(chain, 9, "0000000a", chain.id)), b"")

    def restore(name: str, *flags: str) -> str:
        peers = "--initial-cluster=a=http://a:1,b=http://b:1,c=http://c:1"
        code, said = backup(
            "restore", peers, f"--name={name}", f"--data-dir={root.parent / name}", *flags
        )
        assert code == 0, said
        return said

    (original,) = list_chains(DirectoryTarget(root))
    begin_restored_chain(1003)  # clients may have seen more than that
    flags = [
        f"--chain={original.id}",
        "--to-revision=4",
        "--bump-revision=1000",
        "--mark-compacted",
    ]
    said = [restore("a", *flags), restore("b", *flags)]
    begin_restored_chain(2004)  # these two have started
    said.append(restore("c", *said[0].partition("other members with: ")[2].split()))
    assert "raised --bump-revision to 2000" in said[0]
    assert all("restored revision 4, bumped to 2004 " in text for text in said)
    assert len({text.partition("of cluster ")[2].split()[0] for text in said}) == 1


@pytest.mark.parametrize(
    ("flags", "cause"),
    [
        (["--to-revision=10"], "does not reach revision 10"),
        (["--to-time=2001-01-01T00:00:00Z"], "does not reach 2001"),
        (["--to-time=soon"], 'is no time; examples: "10 min ago"'),
        (["--to-time="], '"" is no time'),
        (["--to-time=9000-01-01"], "is in the future"),
        (["--to-time=4"], "did you mean --to-revision"),
        (["--to-time=1h ago", "--to-revision=4"], "mutually exclusive"),
        (["--chain=12345678"], 'no chain "12345678"'),
        (["--data-dir=/dev/null/data"], "Error: /dev/null/data: Not a directory"),
        (["--exact-bump"], "needs --bump-revision"),
        ([f"--bump-revision={2**63 - 1}", "--mark-compacted"], "use a smaller --bump-revision"),
        (["again"], "expected one target"),
    ],
)
def test_a_bad_request_is_refused(backup: Backup, flags: list[str], cause: str) -> None:
    code, said = backup("restore", *flags)
    assert (code != 0, cause in said) == (True, True), said


def test_a_wrong_path_is_told_from_an_empty_target(
    root: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    (chain,) = root.iterdir()
    for command, path, cause in (
        ("backup list", root / "typo", "typo does not exist"),
        ("backup list", root.parent, "holds no backup"),
        ("backup verify", chain, f"name the whole target, {root}"),
        ("snapshot restore", root, "use `kvstorectl backup restore`"),
        ("snapshot status", root, "use `kvstorectl backup verify`"),
    ):
        assert run([*command.split(), str(path)]) == 1
        assert cause in capfd.readouterr().err


def test_a_restore_onto_a_full_disk_says_so_and_leaves_nothing(
    backup: Backup, root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def reserve(*_: object, **__: object) -> None:
        raise StorageFull("2 bytes wanted, 1 free")

    monkeypatch.setattr(LmdbBackend, "reserve", reserve)
    code, said = backup("restore")
    assert (code, f"the disk of {root.parent / 'restored'} is full" in said) == (1, True), said
    assert not (root.parent / "restored").exists()


def test_a_restore_outlasts_throttling(backup: Backup, monkeypatch: pytest.MonkeyPatch) -> None:
    get, throttled = DirectoryTarget.get, set[str]()

    def get_at_second_attempt(target: DirectoryTarget, name: str) -> bytes | None:
        if "/changes/" in name and name not in throttled:
            throttled.add(name)
            raise TargetUnavailable("SlowDown")
        return get(target, name)

    monkeypatch.setattr(DirectoryTarget, "get", get_at_second_attempt)
    code, said = backup("restore")
    assert (code, said.count("SlowDown"), "restored revision 9 " in said) == (0, 1, True), said


def next_format(file: bytes) -> bytes:
    body = file[:8] + b"\x02" + file[9:-32]
    return body + hashlib.sha256(body).digest()


def altered(file: bytes) -> bytes:
    body = file[:-33] + bytes([file[-33] ^ 1])
    return body + hashlib.sha256(body).digest()


@pytest.mark.parametrize("pattern", ["*/changes/*/*-r5-*", "*/full/*/*.part", "*/full/*/*.end"])
@pytest.mark.parametrize(
    ("harm", "cause"),
    [
        (lambda file: file[:-40], "is truncated"),
        (lambda file: b"", "is truncated"),
        (lambda file: bytes(len(file)), "is damaged"),
        (lambda file: file[:-1] + bytes([file[-1] ^ 1]), "checksum mismatch"),
        (next_format, "has format version 2"),
        (altered, "authentication failed"),
    ],
)
def test_a_harmed_piece_is_named(
    backup: Backup, root: Path, pattern: str, harm: Callable[[bytes], bytes], cause: str
) -> None:
    piece = min(root.glob(pattern))
    piece.write_bytes(harm(piece.read_bytes()))
    assert_refused(backup, root, str(piece.relative_to(root)), cause)


@pytest.mark.parametrize("harm", [Path.unlink, lambda piece: piece.write_bytes(b"")])
def test_the_state_before_a_bad_piece_is_offered_and_restored(
    backup: Backup, root: Path, harm: Callable[[Path], object]
) -> None:
    harm(piece_of(root, 5))
    assert_refused(backup, root, "/changes/")
    assert "--to-revision 4 restores the state before that" in backup("restore")[1]
    assert backup("restore", "--to-revision=4")[1].startswith("restored revision 4 ")


def test_a_damaged_origin_is_reported_but_stops_no_restore(backup: Backup, root: Path) -> None:
    (origin,) = root.glob("*/origin/*")
    origin.write_bytes(b"")
    assert f"{origin.name} is truncated" in backup("verify")[1]
    assert backup("restore")[0] == 0


def test_a_missing_part_is_named(backup: Backup, root: Path) -> None:
    part = min(root.glob("*/full/*/*.part"))
    part.unlink()
    assert_refused(backup, root, f"{part.relative_to(root)} is missing")


def test_a_missing_manifest_is_named(backup: Backup, root: Path) -> None:
    manifest = min(root.glob("*/full/*/*.end"))
    manifest.unlink()
    assert_refused(backup, root, "no complete full backup")
    assert f"{manifest.parent.relative_to(root)} is unused" in backup("verify")[1]


def test_a_copy_of_another_piece_is_foreign(backup: Backup, root: Path) -> None:
    piece_of(root, 5).write_bytes(piece_of(root, 6).read_bytes())
    assert_refused(backup, root, f"{piece_of(root, 5).name} is foreign")


def test_a_valid_piece_of_another_history_is_foreign(backup: Backup, root: Path) -> None:
    archive = Archive(DirectoryTarget(root), KEY, SeededEntropy(Random(0)))
    name = str(piece_of(root, 5).relative_to(root))
    piece = Changes.parse(list_chains(archive.target)[0], name)
    assert piece is not None
    content = LogSlice.decode(piece, archive.read(name))
    archive.write(name, content._replace(digest_before=bytes(32)).encode())
    assert_refused(backup, root, name, "different histories")


def test_the_wrong_key_and_no_key_are_told_from_damage(backup: Backup, root: Path) -> None:
    (root.parent / "key").write_text("ab" * 32)
    assert_refused(backup, root, "wrong key", KEY.id.hex())
    assert "no key was given" in backup("restore", "--key-file=")[1]


def test_no_plain_text_is_stored_with_a_key() -> None:
    plain = BackupLab(1, key=None)
    value = Random(0).randbytes(40_000)
    encrypted = BackupLab(1)
    for each in (plain, encrypted):
        each.put(each.leader(), b"secret", value)
        each.elapse(1.0)
    assert [
        any(value[:64] in file for file in each.target.stored.values())
        for each in (plain, encrypted)
    ] == [True, False]


def test_a_target_with_two_clusters_needs_a_choice(backup: Backup, root: Path) -> None:
    (chain,) = list_chains(DirectoryTarget(root))
    DirectoryTarget(root).put(f"{replace(chain, cluster_id=7, id='0000000a')}/full/x", b"")
    assert "holds several clusters; choose with --chain" in backup("restore")[1]
    assert backup("restore", f"--chain={chain.id}")[0] == 0


def test_a_cluster_from_a_snapshot_of_the_same_members_needs_no_choice(
    backup: Backup, root: Path
) -> None:
    (chain,) = list_chains(DirectoryTarget(root))
    restored = restored_cluster_id(chain.cluster_id, b"snapshot")
    later = replace(chain, cluster_id=restored, revision=1000, id="0000000a")
    DirectoryTarget(root).put(f"{later}/full/x", b"")
    code, said = backup("restore", "--to-revision=5")
    assert code == 0, said


def test_an_older_chain_does_not_pass_for_a_newer_one_without_a_full_backup(
    backup: Backup, root: Path
) -> None:
    (chain,) = list_chains(DirectoryTarget(root))
    newer = replace(chain, unix_ms=chain.unix_ms + 60_000, id="0000000a")
    DirectoryTarget(root).put(f"{newer}/full/x", b"")
    assert f"{newer} has no complete full backup" in backup("restore")[1]
    assert backup("restore", "--to-revision=9")[0] == 0
