"""A member started on etcd's files explains how to import them, and leaves them untouched."""

import json
from pathlib import Path

import pytest

from kvstore.cli.server import kvstored
from kvstore.server.data_directory import unusable_because
from tests.support.ports import free_ports

ETCD_WAL = "0000000000000000-0000000000000000.wal"


def touch(directory: Path, *files: str) -> None:
    for file in files:
        (directory / file).parent.mkdir(parents=True, exist_ok=True)
        (directory / file).write_bytes(b"etcd" * 1024)


@pytest.mark.parametrize(
    "files",
    [
        ("data/member/snap/db", f"wal/{ETCD_WAL}"),
        ("data/member/snap/db", "data/member/identity.json", "data/member/keyspace.lock"),
        (f"wal/{ETCD_WAL}",),
    ],
)
def test_on_the_files_of_etcd_a_member_names_the_restore_and_writes_nothing(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], files: tuple[str, ...]
) -> None:
    touch(tmp_path, *files)
    before = sorted(tmp_path.rglob("*"))
    client, peer = (f"https://127.0.0.1:{port}" for port in free_ports(2))
    flags = [
        f"--data-dir={tmp_path / 'data'}",
        f"--wal-dir={tmp_path / 'wal'}",
        f"--listen-client-urls={client}",
        f"--advertise-client-urls={client}",
        f"--listen-peer-urls={peer}",
        "--auto-tls",  # which writes certificates into the data directory
        "--peer-auto-tls",
    ]

    assert kvstored(flags, {}) == 1

    last = json.loads(capsys.readouterr().err.splitlines()[-1])
    assert "of etcd" in last["error"]
    assert "kvstorectl snapshot restore" in last["error"]
    assert "stacktrace" not in last
    assert sorted(tmp_path.rglob("*")) == before


def test_an_etcd_database_next_to_our_own_data_is_ignored(tmp_path: Path) -> None:
    touch(tmp_path / "member", "snap/db", "keyspace.1/data.mdb", "wal/0000000000000000.wal")
    assert not unusable_because(tmp_path, tmp_path / "member" / "wal")
