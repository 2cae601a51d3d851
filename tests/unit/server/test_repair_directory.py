"""The files of a repair: nothing is deleted, and every step can be repeated after a crash."""

import asyncio
import contextlib
import os
from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

from kvstore.base import failpoint
from kvstore.base.entropy import SystemEntropy
from kvstore.base.errors import (
    CorruptWal,
    DamagedDataDirectory,
    DataLost,
    DiskEmptied,
    LogRolledBack,
    MemberFailed,
    MemberSuperseded,
    StorageFull,
)
from kvstore.base.ids import ClusterId, MemberId
from kvstore.base.limits import Limits
from kvstore.member.bootstrap import Identity, store_identity, stored_identity
from kvstore.member.repair.messages import Request, Response, Verdict
from kvstore.member.repair.recipient import IntactLog
from kvstore.raft.consensus import Membership
from kvstore.raft.membership import decode_membership
from kvstore.server.config.settings import ServerConfig, load
from kvstore.server.lifecycle import fetching
from kvstore.server.lifecycle.asking import request_after
from kvstore.server.lifecycle.checks import check_files, check_first_start
from kvstore.server.lifecycle.directory import COPIES_MAX, RepairDirectory
from kvstore.server.lifecycle.repair import repair
from kvstore.wal import RealDisk, WalIdentity, WriteAheadLog

OLD = Identity(cluster_id=ClusterId(7), member_id=MemberId(1), birth=5)
NEW = Identity(cluster_id=ClusterId(7), member_id=MemberId(0xABC), birth=6)
MEMBERS = Membership(voters=frozenset({MemberId(2)}), learners=frozenset({NEW.member_id}))
LIMITS = Limits(wal_segment_bytes=4096)
REQUEST = Request(cluster_id=ClusterId(7), peer_urls=("u",), new=NEW.member_id, cause="test")
STEPS = ("between_moves", "before_identity", "before_log", "before_end")


class Crash(Exception):
    pass


def crash() -> None:
    raise Crash


def damaged(directory: Path, *flags: str) -> tuple[ServerConfig, RepairDirectory]:
    config = load(["--data-dir", str(directory / "data"), *flags], {})
    store_identity(config.data_dir, OLD)
    for path in (config.wal_directory / "0.wal", config.data_dir / "member/keyspace.3/data.mdb"):
        path.parent.mkdir(parents=True)
        path.write_text("evidence")
    return config, RepairDirectory(config.data_dir, config.wal_directory)


@pytest.mark.parametrize("has_wal_dir", [False, True])
@pytest.mark.parametrize("step", STEPS)
def test_a_crash_at_any_step_loses_no_file_and_starts_no_member(
    tmp_path: Path, step: str, *, has_wal_dir: bool
) -> None:
    config, files = damaged(tmp_path, *(["--wal-dir", str(tmp_path / "wal")] * has_wal_dir))
    files.store_request(REQUEST)
    failpoint.arm(f"repair_{step}", crash)
    try:
        with pytest.raises(Crash):
            files.start_over(NEW, MEMBERS, LIMITS, SystemEntropy())
    finally:
        failpoint.disarm(f"repair_{step}")
    with pytest.raises(DataLost, match="unfinished repair"):
        check_files(config)
    assert files.stored_request() == REQUEST

    aside = files.start_over(NEW, MEMBERS, LIMITS, SystemEntropy())

    check_files(config)
    assert stored_identity(config.data_dir) == NEW
    assert files.copies() == [aside]
    kept = {path.name for path in tmp_path.glob("**/set-aside/abc/**/*") if path.is_file()}
    assert kept == {"0.wal", "data.mdb", "identity.json", "repair.json"}
    wal, found = WriteAheadLog.open(
        config.wal_directory,
        disk=RealDisk(),
        limits=LIMITS,
        identity=WalIdentity(NEW.cluster_id, NEW.member_id),
        entropy=SystemEntropy(),
    )
    wal.close()
    assert decode_membership(found.base.membership) == MEMBERS


def test_an_emptied_disk_leaves_nothing_aside(tmp_path: Path) -> None:
    files = RepairDirectory(tmp_path, tmp_path / "member" / "wal")
    files.member.mkdir()
    files.store_request(REQUEST)
    assert files.start_over(NEW, MEMBERS, LIMITS, SystemEntropy()) is None
    assert not files.record.exists()
    assert not files.copies()


@pytest.mark.parametrize(
    ("flags", "peers", "copies", "why"),
    [
        (["--auto-repair=false"], 1, 0, "--auto-repair is off"),
        (["--force-new-cluster"], 1, 0, "--force-new-cluster"),
        ([], 0, 0, "no other member is known"),
        ([], 1, COPIES_MAX, "Check the disk, remove them"),
    ],
)
def test_a_repair_that_is_not_attempted_says_why_and_changes_nothing(
    tmp_path: Path, flags: list[str], peers: int, copies: int, why: str
) -> None:
    config, files = damaged(tmp_path, *flags)
    files.store_peers([f"unix://{tmp_path}/nobody:1"] * peers)
    for number in range(copies):
        (files.member / "set-aside" / str(number)).mkdir(parents=True)
    with pytest.raises(CorruptWal, match=why):
        asyncio.run(repair(config, CorruptWal("0.wal is damaged")))
    assert (config.wal_directory / "0.wal").exists()
    assert not files.record.exists()


def as_member(directory: Path, name: str) -> ServerConfig:
    urls = {peer: f"unix://{directory}/{peer}:1" for peer in "abc"}
    return load(
        [
            *("--data-dir", str(directory / "data"), "--name", name),
            *("--initial-advertise-peer-urls", urls[name]),
            *("--initial-cluster", ",".join(f"{peer}={url}" for peer, url in urls.items())),
        ],
        {},
    )


@pytest.mark.parametrize("failure", [DataLost, DiskEmptied, LogRolledBack])
def test_a_loss_that_only_a_peer_could_tell_bars_the_next_start(
    tmp_path: Path, failure: type[DataLost]
) -> None:
    config, _ = damaged(tmp_path)
    with pytest.raises(failure, match="no other member is known"):
        asyncio.run(repair(config, failure("lost")))
    with pytest.raises(DataLost, match="unfinished repair"):
        check_files(config)


def test_a_duplicate_never_asks_again_and_starts_anew_with_the_right_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A supervisor restarts it, and it would evict the real member at that one's next restart."""
    asked: list[Request] = []

    async def respond(_url: str, _context: object, request: bytes, _connect_s: float) -> bytes:
        asked.append(Request.decode(request))
        return Response(
            verdict=Verdict.CONNECTED,
            is_confirmed=True,
            cluster_id=ClusterId(7),
            membership=MEMBERS,
        ).encode()

    monkeypatch.setattr("kvstore.server.lifecycle.asking.ask_for_repair", respond)
    monkeypatch.setattr("kvstore.server.lifecycle.requester.OBSTACLE_TIMEOUT_S", 0.0)
    config = as_member(tmp_path, "b")
    with pytest.raises(DataLost) as lost:
        asyncio.run(check_first_start(config, lambda _: None))
    with pytest.raises(MemberFailed, match="is a duplicate"):
        asyncio.run(repair(config, lost.value))

    asked.clear()
    with pytest.raises(DataLost) as lost:
        check_files(config)
    with pytest.raises(DataLost, match=r"running elsewhere.*member/duplicate"):
        asyncio.run(repair(config, lost.value))
    assert not asked

    check_files(as_member(tmp_path, "c"))
    assert {path.name for path in (config.data_dir / "member").iterdir()} == {"keyspace.lock"}


@pytest.mark.slow
def test_a_flipped_bit_in_the_identity_is_damage_or_changes_nothing(tmp_path: Path) -> None:
    store_identity(tmp_path, NEW)
    path = tmp_path / "member" / "identity.json"
    intact = path.read_bytes()
    for bit in range(8 * len(intact)):
        flipped = bytearray(intact)
        flipped[bit // 8] ^= 1 << bit % 8
        path.write_bytes(flipped)
        with contextlib.suppress(DamagedDataDirectory):
            assert stored_identity(tmp_path) == NEW


def test_a_fetch_without_space_logs_the_size_of_the_whole_keyspace(tmp_path, monkeypatch, caplog):
    async def fill_the_disk(*_):
        raise StorageFull("2 bytes wanted, 1 free")

    monkeypatch.setattr(fetching, "_transfer", fill_the_disk)
    monkeypatch.setattr(fetching, "_FULL_DISK_RETRY_S", 0.0)
    config, files = damaged(tmp_path)
    (files.keyspace(3) / "data.mdb").write_bytes(Random(1).randbytes(100_000))
    log = IntactLog(base_index=1, base_term=1, generation=3, removed=frozenset())
    fetch = fetching.KeyspaceFetch(config, files, fetching.storage_of(config, files), log)
    offer = Response(verdict=Verdict.ABSENT, is_confirmed=True, cluster_id=7, membership=MEMBERS)
    assert asyncio.run(fetch.run("u", lambda _: None, REQUEST, offer))
    logged = vars(caplog.records[-1])
    assert logged["damaged"] == str(files.keyspace(3))
    assert logged["bytes"] >= 100_000
    assert logged["reserve-bytes"] == config.limits.reserve_bytes


@pytest.mark.parametrize("has_wal_dir", [False, True])
def test_a_node_that_joins_again_and_again_keeps_its_damaged_and_its_newest_files(
    tmp_path: Path, *, has_wal_dir: bool
) -> None:
    config, files = damaged(tmp_path, *(["--wal-dir", str(tmp_path / "wal")] * has_wal_dir))
    for age, number in enumerate((2, 9, 8, 7, 6, 5, 4)):
        files.store_request(replace(REQUEST, was_removed=bool(age)))
        os.utime(files.record, (age, age))
        files.start_over(replace(NEW, member_id=number), MEMBERS, LIMITS, SystemEntropy())
    assert [path.name for path in files.copies()] == ["2"]
    files.prune_former_members()
    parent = config.wal_directory if has_wal_dir else files.member
    assert sorted(path.name for path in parent.glob("set-aside/*")) == ["2", "4", "5"]


def test_with_peers_an_identity_without_data_is_damage(tmp_path: Path) -> None:
    config = load(["--data-dir", str(tmp_path), "--peers=http://localhost:2380"], {})
    store_identity(tmp_path, OLD)
    with pytest.raises(DamagedDataDirectory):
        check_files(config)


@pytest.mark.parametrize("content", [b"", b"\xff\x00", b"[]", b"{}", b'{"cluster_id": null}'])
def test_a_damaged_record_starts_the_repair_over_and_its_files_are_kept(tmp_path, content):
    _, files = damaged(tmp_path)
    files.record.write_bytes(content)
    assert files.stored_request() is None
    aside = files.start_over(NEW, MEMBERS, LIMITS, SystemEntropy())
    files.prune_former_members()
    assert files.copies() == [aside]


def test_a_damaged_identity_does_not_prevent_a_repair(tmp_path):
    _, files = damaged(tmp_path)
    (files.member / "identity.json").write_text("{")
    assert files.identity() is None


def test_data_without_an_identity_is_repaired_if_there_are_peers_to_ask(tmp_path):
    members = "--initial-cluster=default=http://localhost:2380,other=http://127.0.0.1:1"
    config, files = damaged(tmp_path, members, "--auto-repair")
    (files.member / "identity.json").unlink()
    with pytest.raises(DamagedDataDirectory, match="is missing, though there is data"):
        check_files(config)


async def test_a_fetch_from_a_lost_or_newer_donor_keeps_the_files(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(fetching, "_RETRY_S", 0.0)
    config, files = damaged(tmp_path)
    log = IntactLog(base_index=1, base_term=1, generation=3, removed=frozenset())
    fetch = fetching.KeyspaceFetch(config, files, fetching.storage_of(config, files), log)
    offer = Response(verdict=Verdict.ABSENT, is_confirmed=True, cluster_id=7, membership=MEMBERS)
    async with await asyncio.start_server(lambda _, out: out.close(), "127.0.0.1", 0) as donor:
        url = f"http://127.0.0.1:{donor.sockets[0].getsockname()[1]}"
        assert not await fetch.run(url, lambda _: None, REQUEST, offer)
        assert url in caplog.records[-1].why
        with pytest.raises(MemberFailed, match="has a newer cluster version"):
            await fetch.run(url, lambda _: None, REQUEST, replace(offer, cluster_version=999))
    assert (files.keyspace(3) / "data.mdb").read_text() == "evidence"


def test_a_superseded_member_stays_down_and_its_files_are_never_pruned(tmp_path):
    config, files = damaged(tmp_path)
    files.abandon(MemberSuperseded("forced"))
    with pytest.raises(MemberSuperseded, match="abandoned records that forced") as verdict:
        check_files(config)
    files.store_request(request_after(verdict.value, config, files))
    aside = files.start_over(NEW, MEMBERS, LIMITS, SystemEntropy())
    check_files(config)
    assert files.copies() == [aside]
