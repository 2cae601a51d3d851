"""Continuous backup to SeaweedFS on loopback; `scripts/s3_backup.sh` runs this."""

import json
import os
import select
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from kvstore.backup.errors import TargetFailed
from kvstore.backup.location import open_target, parse_location
from kvstore.wire.pb import rpc_pb2
from tests.e2e.backups import (
    LOST_S_MAX,
    Place,
    hash_kv,
    hash_of_directory,
    lose_all_disks,
    metric,
    wait_for_backup,
)
from tests.support.clients.target import Target
from tests.support.clients.writing_load import WritingLoad
from tests.support.clusters.process import KVSTORED, ClusterProcess, wait_until
from tests.support.ports import free_ports
from tests.support.storage.backup_targets import check_target
from tests.support.tools.commands import ctl

WEED = os.environ.get("KVSTORE_WEED", "")
pytestmark = [
    pytest.mark.skipif(not WEED, reason="run by tests/interop/scripts/s3_backup.sh"),
    pytest.mark.timeout(400),
]
_PORTS = [
    f"{part}.port{kind}" for part in ("s3", "master", "volume", "filer") for kind in ("", ".grpc")
]


class Seaweed:
    """One SeaweedFS process, whose administrator may create a bucket by writing to it."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._ports = dict(zip(_PORTS, free_ports(len(_PORTS)), strict=True))
        keys = {"accessKey": "dummy", "secretKey": "dummy-secret"}
        identity = {
            "name": "test",
            "credentials": [keys],
            "actions": ["Admin", "Read", "Write", "List"],
        }
        (directory / "s3.json").write_text(json.dumps({"identities": [identity]}))

    def url(self, prefix: str, bucket: str = "backups") -> str:
        return f"s3://{bucket}/{prefix}?endpoint=http://127.0.0.1:{self._ports['s3.port']}"

    def start(self) -> None:
        flags = [f"-{name}={port}" for name, port in self._ports.items()]
        flags += ["-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-dir=."]
        flags += ["-s3", "-s3.config=s3.json", "-s3.port.iceberg=0"]
        flags += ["-master.volumeSizeLimitMB=64", "-volume.max=40"]
        with (self._directory / "log").open("ab") as log:
            self.process = subprocess.Popen(
                [WEED, "server", *flags], cwd=self._directory, stdout=log, stderr=log
            )
        wait_until(self._accepts_writes, 90, f"no S3 server: {self._directory}", poll_s=0.5)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def _accepts_writes(self) -> bool:
        try:
            open_target(parse_location(self.url("probe"))).put("file", b"x" * 5000)
        except TargetFailed:
            return False
        return True


@pytest.fixture(scope="module")
def s3(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Seaweed]:
    """The server, with an environment that leads the library nowhere else."""
    with pytest.MonkeyPatch.context() as patch, socket.create_server(("127.0.0.1", 0)) as metadata:
        for name in list(os.environ):
            if name.startswith("AWS_") or name.lower().endswith("_proxy"):
                patch.delenv(name)
        patch.setenv("AWS_ACCESS_KEY_ID", "dummy")
        patch.setenv("AWS_SECRET_ACCESS_KEY", "dummy-secret")
        patch.setenv("AWS_METADATA_ENDPOINT", f"http://127.0.0.1:{metadata.getsockname()[1]}")
        server = Seaweed(tmp_path_factory.mktemp("seaweed"))
        try:
            server.start()
            yield server
        finally:
            server.kill()
        assert not select.select([metadata], [], [], 0)[0], "the library asked for credentials"


def test_a_bucket_is_a_target(s3: Seaweed) -> None:
    check_target(open_target(parse_location(s3.url("contract/nested"))))


def test_listing_and_deleting_go_beyond_one_page(s3: Seaweed) -> None:
    target, names = open_target(parse_location(s3.url("many"))), [f"a/{n}" for n in range(1100)]
    for name in names:
        target.put(name, b"x")
    assert target.files("a") == dict.fromkeys(names, 1)
    target.delete(names)
    assert target.files("a") == {}


def test_mistakes_are_named(s3: Seaweed, monkeypatch: pytest.MonkeyPatch) -> None:
    assert "s3://backups/empty holds no backup" in ctl("backup", "list", s3.url("empty"), code=1)
    assert "NoSuchBucket" in ctl("backup", "list", s3.url("a", bucket="none"), code=1)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wrong")
    assert "SignatureDoesNotMatch" in ctl("backup", "list", s3.url("a"), code=1)
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    with pytest.raises(ValueError, match="incomplete S3 credentials"):
        parse_location(s3.url("a"))


def test_the_loss_of_all_disks_loses_only_the_last_seconds(s3: Seaweed, tmp_path: Path) -> None:
    place = Place.with_new_key(s3.url("lost"), tmp_path)
    assert lose_all_disks(place, load_s=6.0) <= LOST_S_MAX


def test_the_store_serves_while_s3_hangs_or_is_down_and_then_catches_up(
    s3: Seaweed, tmp_path: Path
) -> None:
    place = Place.with_new_key(s3.url("outages"), tmp_path)
    flags = [*place.server_flags, "--backup-full-interval=2s", "--backup-retention=5s"]
    with (
        ClusterProcess(KVSTORED, flags=flags) as cluster,
        closing(Target("one", cluster.endpoints)) as client,
    ):
        (member,) = cluster.members
        with WritingLoad(client, writers=1) as load:
            wait_for_backup(cluster, 100)
            s3.process.send_signal(signal.SIGSTOP)
            wait_until(lambda: metric(member, "lag_seconds") > 5, 30, "no lag", poll_s=0.5)
            load.wait_for_progress(100)
            s3.process.send_signal(signal.SIGCONT)
            wait_for_backup(cluster, client.barrier(0))
        s3.process.terminate()
        s3.process.wait()
        with WritingLoad(client, writers=1) as more:
            wait_until(lambda: metric(member, "failures_total") > 1, 30, "no failure", poll_s=0.5)
            more.wait_for_progress(100)
        assert load.outcomes.failures == more.outcomes.failures == {}
        s3.start()
        revision = client.barrier(0)
        wait_for_backup(cluster, revision)

        def oldest() -> int:
            return int(
                json.loads(ctl("backup", "list", place.target, "-w", "json"))[0]["from_revision"]
            )

        wait_until(lambda: oldest() > 100, 60, "nothing expires", poll_s=2.0)
        expected = (revision, *hash_kv(client, 0, revision))
        s3.process.send_signal(signal.SIGSTOP)
        try:
            assert client.call("Put", rpc_pb2.PutRequest(key=b"in flight")).is_ok
            assert member.stop() == 0
        finally:
            s3.process.send_signal(signal.SIGCONT)
    ctl(*place.command("verify"))
    flags = [f"--to-revision={revision}", f"--data-dir={tmp_path / 'restored'}"]
    ctl(*place.command("restore", *flags))
    assert hash_of_directory(tmp_path / "restored") == expected
