"""Mapping times to revisions on real members, across restarts and other events."""

import json
import random
import threading
import time
import urllib.error
import urllib.request
from bisect import bisect_right
from datetime import UTC, datetime
from pathlib import Path
from types import TracebackType
from typing import Any, Self

import pytest

from kvstore.client import Client, RpcError
from kvstore.ctl.past import revision_at
from kvstore.ctl.session import Session
from kvstore.ctl.settings import settings_from
from tests.support.clusters.process import KVSTORED, ClusterProcess, MemberProcess
from tests.support.tools.commands import ctl

pytestmark = [pytest.mark.slow]

MOMENTS = 1000
SLACK_MS = 4000
"""Timestamps are recorded a second apart, and may be late on a loaded machine."""


class TimedWrites:
    """Writes ten times a second, and records the time interval of each revision's put."""

    def __init__(self, endpoints: list[str]) -> None:
        self._endpoints = endpoints
        self._thread = threading.Thread(target=self._write)
        self._is_over = False
        self.begun: list[int] = []
        self.acknowledged: list[int] = []
        self.revisions: list[int] = []

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._is_over = True
        self._thread.join()

    def wait_for(self, more: int) -> None:
        """Wait for `more` additional writes."""
        wanted = len(self.revisions) + more
        while len(self.revisions) < wanted:
            assert self._thread.is_alive()
            time.sleep(0.05)

    def check(self, moment: int, revision: int) -> None:
        """Assert that `revision` was current at `moment`, or shortly before."""
        newest = bisect_right(self.begun, moment)  # later puts had not been sent yet
        assert newest == len(self.revisions) or revision < self.revisions[newest]
        oldest = bisect_right(self.acknowledged, moment - SLACK_MS) - 1
        assert oldest < 0 or revision >= self.revisions[oldest]

    def _write(self) -> None:
        with Client(self._endpoints) as client:
            while not self._is_over:
                begun = int(1000 * time.time())
                try:
                    revision = client.put("k", "v").header.revision
                except RpcError:
                    continue  # no leader at the moment
                self.begun.append(begun)
                self.acknowledged.append(int(1000 * time.time()))
                self.revisions.append(revision)
                time.sleep(0.1)


def times(member: MemberProcess, **request: list[int]) -> Any:
    """Query one member through the JSON gateway."""
    url = f"http://{member.endpoint}/v3/kvstore/times"
    with urllib.request.urlopen(url, json.dumps(request).encode(), timeout=30) as response:
        return json.load(response)


def leader_of(cluster: ClusterProcess) -> MemberProcess:
    while True:
        for member in cluster.members:
            status = json.loads(
                ctl("--endpoints", member.endpoint, "endpoint", "status", "-w", "json")
            )
            found = status[0]["Status"]
            if found["header"]["member_id"] == found.get("leader"):
                return member


def check_all(member: MemberProcess, writes: TimedWrites, rng: random.Random) -> None:
    first, last = writes.acknowledged[0] + SLACK_MS, writes.acknowledged[-1]
    moments = [rng.randint(first, last) for _ in range(MOMENTS)]
    for moment, found in zip(moments, times(member, moments=moments)["moments"], strict=True):
        writes.check(moment, int(found["revision"]))


def check_get_at(member: MemberProcess, writes: TimedWrites, rng: random.Random) -> None:
    """Look up revisions as `get --at` does, starting at the oldest available time."""
    running = Session(settings_from({"endpoints": member.endpoint}, {}))
    first, last = int(times(member)["oldest"]["unix_ms"]), writes.acknowledged[-1]
    for _ in range(MOMENTS):
        moment = rng.randint(first, last)
        text = datetime.fromtimestamp(moment / 1000, UTC).isoformat()
        writes.check(moment, revision_at(running, text))


def test_a_thousand_times_map_to_their_revisions_after_any_event(tmp_path: Path) -> None:
    rng = random.Random(4)
    with ClusterProcess(KVSTORED, 3) as cluster:
        with TimedWrites(cluster.endpoints) as writes:
            writes.wait_for(40)
            leader = leader_of(cluster)
            leader.kill()
            writes.wait_for(40)
            leader.start()
            writes.wait_for(20)
            compacted = writes.revisions[len(writes.revisions) // 3]
            ctl("--endpoints", cluster.endpoints[0], "compaction", str(compacted))
            writes.wait_for(20)
        for member in cluster.members:
            member.stop()
        cluster.start()
        with TimedWrites(cluster.endpoints) as later:  # one more timestamp for all to apply
            later.wait_for(30)
        for member in cluster.members:
            check_all(member, writes, rng)
            found = times(member)
            assert int(found["compact_revision"]) == compacted
            assert int(found["oldest"]["revision"]) >= compacted
        check_get_at(cluster.members[1], writes, rng)
        backup = tmp_path / "backup"
        ctl("--endpoints", cluster.endpoints[0], "snapshot", "save", str(backup))
    with ClusterProcess(KVSTORED) as alone:
        (member,) = alone.members
        member.stop()
        ctl(
            "snapshot", "restore", str(backup), "--data-dir", str(tmp_path / "data"),
            "--name", member.name, "--initial-cluster", f"{member.name}={member.peer_url}",
            "--initial-advertise-peer-urls", member.peer_url,
        )  # fmt: skip
        member.data_dir.rename(tmp_path / "former")
        (tmp_path / "data").rename(member.data_dir)
        alone.start()
        check_all(member, writes, rng)


def test_a_revision_maps_to_its_time() -> None:
    with ClusterProcess(KVSTORED) as cluster:
        (member,) = cluster.members
        with TimedWrites(cluster.endpoints) as writes:
            writes.wait_for(40)
        oldest = int(times(member)["oldest"]["revision"])  # earlier revisions have no timestamp
        known = [index for index, revision in enumerate(writes.revisions) if revision > oldest][:10]
        assert known
        made = times(member, revisions=[writes.revisions[index] for index in known])["revisions"]
        for index, found in zip(known, made, strict=True):
            assert int(found["revision"]) == writes.revisions[index]
            noted = int(found["unix_ms"])
            assert writes.begun[index] <= noted <= writes.acknowledged[index] + SLACK_MS


def test_too_many_lookups_are_refused_with_the_limit() -> None:
    with ClusterProcess(KVSTORED) as cluster, pytest.raises(urllib.error.HTTPError) as refusal:
        times(cluster.members[0], moments=[1] * 1001)
    with refusal.value as response:
        assert "at most 1000" in json.load(response)["message"]
