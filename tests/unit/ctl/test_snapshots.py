"""How `kvstorectl snapshot save` writes to files, symlinks and pipes."""

import hashlib
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import grpc
import pytest

from kvstore.apply.backup_file import framed
from kvstore.apply.snapshot import CorruptSnapshot, head_of, snapshot_chunks
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.base.ids import ClusterId
from kvstore.ctl.commands import run
from kvstore.ctl.commands.snapshots import _save
from kvstore.ctl.failure import Stop
from kvstore.wire.pb import rpc_pb2, rpc_pb2_grpc

WHOLE = hashlib.sha256().digest()
"""The smallest valid backup: zero 512-byte blocks and a digest."""


def test_a_symlinks_target_is_replaced(tmp_path: Path) -> None:
    target, link = tmp_path / "target", tmp_path / "link"
    target.write_bytes(b"old")
    link.symlink_to(target)
    _save(link, iter([WHOLE]))
    assert link.is_symlink()
    assert target.read_bytes() == WHOLE
    assert {path.name for path in tmp_path.iterdir()} == {"target", "link"}


def test_a_pipe_is_written_to(tmp_path: Path) -> None:
    pipe, read = tmp_path / "pipe", []
    os.mkfifo(pipe)
    reader = threading.Thread(target=lambda: read.append(pipe.read_bytes()))
    reader.start()
    _save(pipe, iter([WHOLE[:10], WHOLE[10:]]))
    reader.join()
    assert read == [WHOLE]
    assert pipe.is_fifo()


def backup_without_data() -> bytes:
    with closing(MemoryBackend().begin_read()) as txn:
        head = head_of(txn, ClusterId(1), b"")
        return b"".join(framed(snapshot_chunks(txn, head, chunk_bytes_max=4096)))


@pytest.mark.parametrize(
    ("backup", "cause"),
    [
        (b"torn", "sha256 checksum not found"),
        (bytes(512) + WHOLE, "damaged on its way"),
        (backup_without_data(), "has not received its cluster's data"),
    ],
    ids=["truncated", "damaged", "empty"],
)
def test_a_bad_backup_does_not_replace_the_previous_one(
    tmp_path: Path, backup: bytes, cause: str
) -> None:
    file = tmp_path / "backup"
    file.write_bytes(b"old")
    with pytest.raises(CorruptSnapshot, match=cause):
        _save(file, iter([backup[:7], backup[7:]]))
    assert file.read_bytes() == b"old"
    assert list(tmp_path.iterdir()) == [file]


@pytest.mark.slow
def test_a_save_of_a_damaged_stream_fails(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    class Damaging(rpc_pb2_grpc.MaintenanceServicer):
        def Snapshot(self, *_):  # noqa: N802 - the name of the RPC
            yield rpc_pb2.SnapshotResponse(blob=bytes(512) + WHOLE)

    with ThreadPoolExecutor(1) as threads:
        server = grpc.server(threads)
        rpc_pb2_grpc.add_MaintenanceServicer_to_server(Damaging(), server)
        endpoint = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
        server.start()
        try:
            code = run(["--endpoints", endpoint, "snapshot", "save", str(tmp_path / "backup")])
        finally:
            server.stop(None).wait()
    assert code == 5
    assert "damaged on its way" in capfd.readouterr().err
    assert not list(tmp_path.iterdir())


def test_two_saves_do_not_mix_their_bytes(tmp_path: Path) -> None:
    def interrupted() -> Iterator[bytes]:
        yield WHOLE[:10]
        with pytest.raises(Stop, match="another snapshot save"):
            _save(file, iter([WHOLE]))
        yield WHOLE[10:]

    file = tmp_path / "backup"
    (tmp_path / "backup.part").write_bytes(b"left by a killed process" * 10)
    _save(file, interrupted())
    assert file.read_bytes() == WHOLE


@pytest.mark.slow
def test_a_signal_leaves_no_scratch_directory(tmp_path: Path) -> None:
    program = """
import pathlib, signal, sys
from kvstore.ctl.commands.snapshots import _scratch
with _scratch(pathlib.Path(sys.argv[1])) as scratch:
    (scratch / "received").touch()
    signal.raise_signal(signal.SIGTERM)
"""
    command = [sys.executable, "-c", program, str(tmp_path / "back.db")]
    assert subprocess.run(command, check=False).returncode == -signal.SIGTERM
    assert not [*tmp_path.iterdir()]
