"""A rolling upgrade from each release to this version, back, and forward again, under load.

`make upgrade` runs it. Three members are upgraded one by one, and then downgraded again.
Authenticated clients put, transact, watch, and hold leases and locks, and `kvstore.check` verifies
their history. While the cluster is mixed, each version leads and sends the other a snapshot, a
member joins, moves and leaves, users are added and deleted, and each version restores the other's
backup. If there is a newer cluster version than the release's, it is raised after the second
upgrade, and the release is then refused, both on a member's data and as a new member.

Version 0.1 does not batch authenticated requests. So in two more clusters, without authentication,
each version follows a leader of the other that batches many requests per entry.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import threading
from collections.abc import Sequence
from itertools import chain, pairwise
from pathlib import Path

from kvstore.base.cluster_version import CHECKSUMS, NEWEST_VERSION
from kvstore.base.errors import RpcError
from kvstore.check import History, Outcome, Verdict
from kvstore.client import EVERYTHING, Client, Put
from kvstore.testing import (
    KVSTORED,
    QUICK_ELECTIONS,
    Cluster,
    Member,
    Program,
    RecordingClient,
    wait_until,
)
from kvstore.testing.chaos import Load
from kvstore.wire.pb import rpc_pb2, versions_pb2, versions_pb2_grpc
from kvstore_bench.drivers import Endpoint, own_client
from kvstore_bench.workload import call_of
from tests.compatibility import stored
from tests.compatibility.operator import ROOT, Operator
from tests.compatibility.released import (
    CLUSTER_VERSIONS,
    Release,
    ReleaseMissing,
    released,
)

DIRECTORY = Path(".kvstore") / "upgrade"
"""Where the history and the timeline are written."""
SILENCE_MAX_S = 10.0
"""The longest write outage that a restart can explain: an election plus a client timeout of 3 s."""
_QUICK_TRIMS = ("--snapshot-count=100", "--snapshot-catchup-entries=50")
_TRIMMED_AFTER_S = 12.0
"""A checkpoint, every 10 s, releases log entries; a member that needs them gets a snapshot."""
_MISSED_ENTRIES = 300
_SETTLED = {f"settled/{number}": f"{number} was there before" for number in range(100)}
_INSTALLED = "installed a snapshot"
_CONVERTED = "the keyspace has checksums now"
_TOO_NEW = ("checkpoint: version 2", "keyspace has format 3", "this member supports at most")
_KEY_LENGTHS = range(1, 600)
_CONCURRENCY = 64


def main(arguments: Sequence[str]) -> int:
    """Run the scenario; return 0 if all checks pass."""
    parser = argparse.ArgumentParser(prog="make upgrade")
    parser.add_argument("--seed", type=int, default=1, help="what clients draw their requests from")
    parser.add_argument("commits", nargs="*", default=list(CLUSTER_VERSIONS), help="the releases")
    options = parser.parse_args(arguments)
    try:
        releases = [released(commit) for commit in options.commits]
    except ReleaseMissing as why:
        print(f"make upgrade: {why}", file=sys.stderr)
        return 2
    for release in releases:
        upgrade_under_load(release, options.seed)
        follow_many_puts(release, leading=KVSTORED, following=release.program)
        follow_many_puts(release, leading=release.program, following=KVSTORED)
    print("upgrade: ok")
    return 0


def upgrade_under_load(release: Release, seed: int) -> None:
    """Run the steps of the upgrade, and exit unless the clients' history holds."""
    print(f"upgrade: from {release.commit}, back and forward, seed {seed}", flush=True)
    flags = (*QUICK_ELECTIONS, *_QUICK_TRIMS)
    with Cluster(3, program=release.program, flags=flags, user=ROOT) as cluster:
        operator = Operator(cluster)
        operator.let_users_in()
        load = Load(cluster, seed=seed)
        load.run(_Upgrade(cluster, operator, load, release).run)
        silence_s = longest_silence_s(load.recorder.history())
        if silence_s > SILENCE_MAX_S:
            load.problems.append(f"no write was acknowledged for {silence_s:.1f} s")
        result = load.judged(DIRECTORY / release.commit)
        print(result.report.text, end="")
        for problem in result.problems:
            print(f"violated  {problem}")
        print(f"longest time without an acknowledged write: {silence_s:.2f} s")
        print(f"history: {result.history_file}\ntimeline: {result.timeline_file}")
        if result.verdict is not Verdict.HOLDS:
            raise SystemExit(f"upgrade: {result.verdict.value}")


def follow_many_puts(release: Release, *, leading: Program, following: Program) -> None:
    """Make one version apply the batched puts from a leader of the other version."""
    with Cluster(3, program=release.program, flags=QUICK_ELECTIONS) as cluster:
        follower, *others = cluster.members
        for member in (*others, follower):  # the member restarted last is a follower
            member.stop()
            member.program = following if member is follower else leading
            member.start()
            member.wait_until_healthy()
        leader = cluster.leader()
        assert leader in others, f"{leader.name} leads, though it was away"
        puts = [
            call_of(rpc_pb2.PutRequest(key=b"k" * length, value=b"v" * length))
            for length in _KEY_LENGTHS
        ]
        own_client.send_all(Endpoint(leader.endpoint), chain(puts, puts), _CONCURRENCY)
        hashes = set()
        for member in cluster.members:
            with member.client() as client:
                revision = client.range("k").header.revision
                hashes.add(client.hash_kv(revision).hash)
        print(f"{2 * len(puts)} puts from {leading.name} to {following.name}: {len(hashes)} hash")
        assert len(hashes) == 1, "members have applied the same entries in different ways"


def longest_silence_s(history: History) -> float:
    """Return the longest gap between two acknowledged writes, of any client."""
    completed = sorted(
        operation.returned
        for operation in history.operations
        if operation.outcome is Outcome.OK and operation.kind in {"put", "txn", "delete"}
    )
    return max(later - earlier for earlier, later in pairwise(completed))


class _Upgrade:
    """The steps of the upgrade, which run under load."""

    def __init__(self, cluster: Cluster, operator: Operator, load: Load, release: Release) -> None:
        self._cluster = cluster
        self._operator = operator
        self._load = load
        self._release = release
        self._first_version = CLUSTER_VERSIONS[release.commit]
        self._names = {KVSTORED.name: "today's", release.program.name: "released"}

    def run(self) -> None:
        """Upgrade all members, downgrade them, upgrade them again, and raise the version."""
        with self._cluster.client() as client:
            recorded = RecordingClient(client, self._load.recorder, "operator")
            recorded.txn(success=[Put(key, value) for key, value in _SETTLED.items()])
        for program in (KVSTORED, self._release.program):
            while waiting := [each for each in self._cluster.members if each.program != program]:
                leader = self._cluster.leader()
                followers = [member for member in waiting if member is not leader]
                self._replace(followers[0] if followers else leader, program)
                self._load.move_a_watch()
                if len(waiting) > 1:
                    self._while_mixed()
        first, *others = self._cluster.members
        self._replace(first, KVSTORED)
        self._operator.move_leader(first)
        can_rise = self._first_version < NEWEST_VERSION
        if can_rise:
            refusal = self._operator.raise_version(code=1)
            assert f"supports at most version {self._first_version}" in refusal
        for member in others:
            self._replace(member, KVSTORED)
        assert self._versions() == {self._first_version}
        if can_rise:
            self._raise_version()
            self._refuse_the_release()

    def _raise_version(self) -> None:
        self._say("the cluster version rises")
        assert f"cluster version {NEWEST_VERSION}" in self._operator.raise_version()
        wait_until(lambda: self._versions() == {NEWEST_VERSION}, what="all members to follow")
        if self._first_version < CHECKSUMS:
            wait_until(
                lambda: all(_CONVERTED in member.log() for member in self._cluster.members),
                what="all members to gain checksums",
            )
        leader = self._cluster.leader()
        follower = next(each for each in self._cluster.members if each is not leader)
        self._say(f"{leader.name} sends {follower.name} a snapshot, and its backup is restored")
        self._send_snapshot(follower)
        with tempfile.TemporaryDirectory(dir=self._cluster.directory) as scratch:
            self._restore(leader, KVSTORED, Path(scratch))

    def _refuse_the_release(self) -> None:
        leader = self._cluster.leader()
        member = next(each for each in self._cluster.members if each is not leader)
        self._say(f"the release does not start on the data of {member.name}")
        member.stop()
        member.program = self._release.program
        member.start()
        wait_until(lambda: not member.is_running, what="the release to refuse the data")
        self._say(f"  {member.log().strip()[-160:]}")
        assert any(words in member.log() for words in _TOO_NEW), member.log()
        member.program = KVSTORED
        member.start()
        member.wait_until_healthy()
        self._say("the release cannot join, and the same member can after its upgrade")
        with tempfile.TemporaryDirectory(dir=self._cluster.directory) as scratch:
            place = Path(scratch) / "joined"
            with self._operator.joined(KVSTORED, place, leader, refused=self._release):
                self._load.move_a_watch()

    def _versions(self) -> set[int]:
        request = versions_pb2.ClusterVersionStatusRequest()
        stub = versions_pb2_grpc.ClusterVersionStub
        return {
            self._operator.call(member, stub, "Status", request).version
            for member in self._cluster.members
        }

    def _replace(self, member: Member, program: Program) -> None:
        self._say(f"{member.name} becomes {self._names[program.name]}")
        code = member.stop()
        assert code == 0, f"{member.name} ended with {code}"
        member.program = program
        member.start()
        member.wait_until_healthy()

    def _while_mixed(self) -> None:
        """Make the member with the minority version the leader."""
        programs = [member.program for member in self._cluster.members]
        leader = next(each for each in self._cluster.members if programs.count(each.program) == 1)
        follower = next(each for each in self._cluster.members if each is not leader)
        kind = self._names[leader.program.name]
        self._say(f"{leader.name} ({kind}) leads, and sends {follower.name} a snapshot")
        self._operator.move_leader(leader)
        self._send_snapshot(follower)
        self._say(f"users are added by {leader.name} and known to all")
        self._operator.check_users(leader, self._cluster.members)
        with tempfile.TemporaryDirectory(dir=self._cluster.directory) as scratch:
            place = Path(scratch)
            self._say("a member of the other version joins, moves and leaves")
            with self._operator.joined(follower.program, place / "joined", leader):
                self._load.move_a_watch()
            self._say(f"a backup of {leader.name} is restored by the other version")
            self._restore(leader, follower.program, place)

    def _send_snapshot(self, member: Member) -> None:
        """Keep a member down until the others have compacted the entries that it needs."""
        member.stop()
        with self._cluster.leader().client() as client:
            for number in range(_MISSED_ENTRIES):
                self._put(client, "missed", str(number))
        threading.Event().wait(_TRIMMED_AFTER_S)
        member.start()
        member.wait_until_healthy()
        wait_until(lambda: _INSTALLED in member.log(), what=f"{member.name} to get a snapshot")

    def _restore(self, source: Member, program: Program, scratch: Path) -> None:
        """Take a backup of `source`, and run `program` on the restored data."""
        backup, data = scratch / "backup", scratch / "data"
        with source.client() as client:
            marker = f"of {source.name} at {self._load.elapsed_s:.3f}"
            self._put(client, "marker", marker)
            backup.write_bytes(b"".join(blob for blob, _ in client.snapshot()))
        ctl, environment = str(Path(sys.executable).with_name("kvstorectl")), dict(os.environ)
        if program is not KVSTORED:
            ctl = self._release.command("kvstorectl")
            environment |= self._release.environment
        subprocess.run(
            [ctl, "snapshot", "restore", backup, "--data-dir", data, *stored.RESTORED],
            env=environment,
            check=True,
            capture_output=True,
        )
        with (
            stored.alone(scratch / "restored", program, data=data) as member,
            Client(member.endpoint, user=ROOT[0], password=ROOT[1]) as client,
        ):
            kept = {kv.key.decode(): kv.value.decode() for kv in client.range(EVERYTHING).kvs}
            assert kept.items() >= {**_SETTLED, "marker": marker}.items()

    def _put(self, client: Client, key: str, value: str) -> None:
        """Retry a put until it is acknowledged, recording each attempt for the checker."""
        recorded = RecordingClient(client, self._load.recorder, "operator")

        def is_put() -> bool:
            try:
                recorded.put(key, value)
            except RpcError:
                return False
            return True

        wait_until(is_put, what=f"a put of {key}")

    def _say(self, what: str) -> None:
        print(f"{self._load.elapsed_s:7.2f} s  {what}", flush=True)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
