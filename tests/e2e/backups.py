"""Continuous backup with real members: `python -m tests.e2e.backups`, or `make backups`.

* `lose_all_disks`: the restored cluster lacks at most the last 5 s of acknowledged writes.
* `restore_revisions`: random revisions, across compactions and elections, have the original's hash.
* `back_up_a_large_store`: the memory of the member and of the restore does not follow its size.
"""

import argparse
import re
import secrets
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from pathlib import Path
from random import Random
from typing import NamedTuple

from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.base.limits import GIB, KIB, MIB
from kvstore.mvcc import Store
from kvstore.wire.pb import rpc_pb2
from tests.support.clients.target import Target
from tests.support.clients.writing_load import Outcomes, WritingLoad, check_members_agree
from tests.support.clusters.process import KVSTORED, ClusterProcess, MemberProcess, wait_until
from tests.support.simulated.backup_lab import hash_of
from tests.support.tools.commands import ctl

LOST_S_MAX = 5.0
HEAP_BYTES_MAX = 600 * MIB
_VALUE_BYTES, _PUTS_PER_TXN = 16 * KIB, 64


class Place(NamedTuple):
    """A target with its key."""

    target: str
    key_file: Path

    @classmethod
    def with_new_key(cls, target: str, directory: Path) -> "Place":
        key_file = directory / "backup.key"
        key_file.write_text(secrets.token_hex(32))
        return cls(target, key_file)

    @property
    def server_flags(self) -> list[str]:
        return [f"--backup-target={self.target}", f"--backup-key-file={self.key_file}"]

    def command(self, name: str, *flags: str) -> list[str]:
        """Return the arguments of a `kvstorectl backup` command."""
        return ["backup", name, self.target, f"--key-file={self.key_file}", *flags]


def metric(member: MemberProcess, name: str) -> float:
    """Return the value of `kvstore_backup_<name>`."""
    with urllib.request.urlopen(f"http://{member.endpoint}/metrics", timeout=30) as response:
        (value,) = re.findall(
            rf"^kvstore_backup_{name} (.*)$", response.read().decode(), re.MULTILINE
        )
    return float(value)


def wait_for_backup(cluster: ClusterProcess, revision: int) -> None:
    """Wait until `revision` can be restored."""
    running = [member for member in cluster.members if member.is_running]
    wait_until(
        lambda: any(metric(member, "revision") >= revision for member in running),
        60,
        f"revision {revision} is not backed up",
        poll_s=0.2,
    )


def lose_all_disks(place: Place, load_s: float, kept_min: int = 0) -> float:
    """Return how long before the loss the oldest write that is not restored was acknowledged.

    The loss comes `load_s` after revision `kept_min` is backed up.
    """
    cluster = ClusterProcess(KVSTORED, 3, flags=place.server_flags)
    with cluster, closing(Target("original", cluster.endpoints)) as client:
        wait_for_backup(cluster, 1)
        with WritingLoad(client) as load:
            wait_for_backup(cluster, kept_min)
            seen, end = [(time.monotonic(), 0)], time.monotonic() + load_s
            while time.monotonic() < end:
                time.sleep(0.02)
                seen.append((time.monotonic(), load.acknowledged))
            for member in cluster.members:
                member.kill()
            lost_at = time.monotonic()
        for member in cluster.members:
            shutil.rmtree(member.data_dir)
        peers = ",".join(f"{member.name}={member.peer_url}" for member in cluster.members)
        point: Sequence[str] = ()
        for member in cluster.members:
            flags = [f"--data-dir={member.data_dir}", f"--name={member.name}", *point]
            flags += [
                f"--initial-cluster={peers}",
                f"--initial-cluster-token={cluster.directory.name}",
            ]
            said = ctl(
                *place.command(
                    "restore", *flags, f"--initial-advertise-peer-urls={member.peer_url}"
                )
            )
            point = said.partition("restore the other members with: ")[2].split()
        cluster.start()
        revision = client.barrier(0)
        assert revision >= kept_min
        written = load.outcomes.acknowledged
        kept = {value: at for value, at in written.items() if at <= revision}
        check_members_agree(client, Outcomes(kept, load.outcomes.unknown))

        # The restored cluster backs up to the same target, and leaves the first chain alone.
        client.call("Put", rpc_pb2.PutRequest(key=b"after", value=b"the restore"))
        wait_for_backup(cluster, revision + 1)

        # Its ID is not the one that the flags give, but a member with an empty disk finds it.
        emptied = cluster.members[client.leader()]
        emptied.kill()
        shutil.rmtree(emptied.data_dir)
        emptied.start()
        emptied.wait_for_log("the member was replaced", timeout_s=30)
        cluster.start()
        client.call("Put", rpc_pb2.PutRequest(key=b"after", value=b"the repair"), client.leader())
        wait_for_backup(cluster, revision + 2)
    assert ctl(*place.command("verify")).count("intact from") == 2
    assert f" from revision {revision}" in ctl("backup", "list", place.target)
    first_lost = next((n for n, at in enumerate(written.values()) if at > revision), None)
    if first_lost is None:
        return 0.0
    return lost_at - max(moment for moment, count in seen if count <= first_lost)


def hash_kv(client: Target, member: int, revision: int) -> tuple[int, int]:
    request = rpc_pb2.HashKVRequest(revision=revision)
    outcome = client.start("HashKV", request, member, timeout_s=300).outcome()
    assert isinstance(outcome.response, rpc_pb2.HashKVResponse), outcome
    return outcome.response.hash, outcome.response.compact_revision


def hash_of_directory(data_dir: Path) -> tuple[int, int, int]:
    """Return the revision, the hash and the compact revision, and remove the directory."""
    with closing(LmdbBackend(data_dir / "member/keyspace.1", quota_bytes=8 * GIB)) as backend:
        found = hash_of(Store(backend))
    shutil.rmtree(data_dir)
    return found.hash_revision, found.crc, found.compact_revision


def restore_revisions(place: Place, directory: Path, rng: Random, *, rounds: int, each: int) -> str:
    """Restore `each` revisions of every round, which has a killed leader and a compaction."""
    hashes: dict[int, tuple[int, int]] = {}
    flags = [*place.server_flags, "--backup-full-interval=8s"]
    with (
        ClusterProcess(KVSTORED, 3, flags=flags) as cluster,
        closing(Target("original", cluster.endpoints)) as client,
    ):
        wait_for_backup(cluster, 1)
        with WritingLoad(client, writers=8) as load:
            since = 1
            for _ in range(rounds):
                load.wait_for_progress(300)
                killed = cluster.members[client.leader()]
                killed.kill()
                load.wait_for_progress(300)
                cluster.start()
                leader = client.leader()
                until = client.barrier(leader)
                for revision in rng.sample(range(since + 1, until), each):
                    hashes[revision] = hash_kv(client, leader, revision)
                compaction = rpc_pb2.CompactionRequest(revision=rng.randrange(since + 1, until))
                assert client.call("Compact", compaction, leader).is_ok
                since = client.barrier(leader)
        wait_for_backup(cluster, since)
    data_dir = directory / "restored"
    for revision, expected in hashes.items():
        ctl(*place.command("restore", f"--to-revision={revision}", f"--data-dir={data_dir}"))
        assert hash_of_directory(data_dir) == (revision, *expected)
    ctl(*place.command("verify"))
    return ctl("backup", "list", place.target)


class Peaks:
    """The peak memory of a process. RSS includes the mapped data file, which the kernel evicts."""

    def __init__(self, pid: int) -> None:
        self._status = Path(f"/proc/{pid}/status")
        self._started = time.monotonic()
        self.heap = self.rss = 0

    def sample(self) -> None:
        with suppress(FileNotFoundError, ProcessLookupError):
            sizes = dict(re.findall(r"(\w+):\s+(\d+) kB", self._status.read_text()))
            self.heap = max(self.heap, KIB * int(sizes.get("RssAnon", 0)))
            self.rss = max(self.rss, KIB * int(sizes.get("VmHWM", 0)))

    def sample_until(self, is_done: Callable[[], bool]) -> None:
        while not is_done():
            assert time.monotonic() - self._started < 900
            for _ in range(10):
                self.sample()
                time.sleep(0.02)

    def report(self, what: str) -> None:
        print(
            f"{what}: {time.monotonic() - self._started:.0f} s, peak anonymous RSS "
            f"{self.heap // MIB} MiB, with mapped files {self.rss // MIB} MiB",
            flush=True,
        )
        assert 0 < self.heap < HEAP_BYTES_MAX


def back_up_a_large_store(directory: Path, rng: Random, size_bytes: int) -> None:
    """Back up a store as changes while it fills, and then in full; restore both."""
    changes = Place.with_new_key(str(directory / "changes"), directory)
    full = changes._replace(target=str(directory / "full"))
    flags = [*changes.server_flags, f"--quota-backend-bytes={4 * size_bytes}"]
    with (
        ClusterProcess(KVSTORED, flags=flags) as cluster,
        closing(Target("large", cluster.endpoints)) as client,
    ):
        (member,) = cluster.members
        wait_for_backup(cluster, 1)
        peaks = Peaks(member.pid)
        for _ in range(size_bytes // (_VALUE_BYTES * _PUTS_PER_TXN)):
            txn = rpc_pb2.TxnRequest()
            for _ in range(_PUTS_PER_TXN):
                put = txn.success.add().request_put
                put.key, put.value = rng.randbytes(16), rng.randbytes(_VALUE_BYTES)
            assert client.call("Txn", txn).is_ok
            peaks.sample()
        revision = client.barrier(0)
        wait_for_backup(cluster, revision)
        peaks.report(f"the member, writing {size_bytes // MIB} MiB and backing up the changes")
        member.stop()
        member.start(full.server_flags)
        cluster.start()
        peaks = Peaks(member.pid)
        peaks.sample_until(lambda: metric(member, "revision") == revision)
        peaks.report("the member, taking a full backup")
        expected = (revision, *hash_kv(client, 0, revision))
    for name, place in (("changes", changes), ("full backup", full)):
        arguments = place.command("restore", f"--data-dir={directory / 'restored'}")
        with subprocess.Popen([sys.executable, "-m", "kvstore.cli.control", *arguments]) as process:
            peaks = Peaks(process.pid)
            peaks.sample_until(lambda: process.poll() is not None)
        assert process.returncode == 0
        peaks.report(f"the restore from the {name}")
        assert hash_of_directory(directory / "restored") == expected
        shutil.rmtree(place.target)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=secrets.randbelow(10**6))
    parser.add_argument("--rounds", type=int, default=5, help="of 20 revisions each")
    parser.add_argument("--mib", type=int, default=2048, help="the size of the large store")
    options = parser.parse_args()
    print(f"seed {options.seed}", flush=True)
    rng = Random(options.seed)
    with tempfile.TemporaryDirectory(prefix="kvstore-backups-") as name:
        directory = Path(name)
        place = Place.with_new_key(str(directory / "lost"), directory)
        lost_s = lose_all_disks(place, load_s=10 + rng.random())
        print(f"all three disks lost: the restore lacks the last {lost_s:.2f} s", flush=True)
        assert lost_s <= LOST_S_MAX
        place = place._replace(target=str(directory / "revisions"))
        listed = restore_revisions(place, directory, rng, rounds=options.rounds, each=20)
        print(f"{listed}{20 * options.rounds} revisions have the original's HashKV", flush=True)
        back_up_a_large_store(directory, rng, options.mib * MIB)


if __name__ == "__main__":
    main()
