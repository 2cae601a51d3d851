"""`make_cluster_of_one`: a directory grows, moves, and outlives its cluster."""

import os
import shutil
import signal
import time

import pytest

from kvstore.base.clock import SystemClock
from kvstore.client import Compacted
from kvstore.embed import Node, StartTimeout, WrongDirectory, make_cluster_of_one
from tests.e2e.embed.processes import (
    application,
    members_of,
    opening,
    supervisors_of,
    wait_until_nothing_runs,
)

pytestmark = pytest.mark.slow


def test_a_lone_store_with_users_grows_and_then_moves_without_its_peers(hosts, monkeypatch):
    root = {"user": "root", "password": "pw", "flags": ["--bcrypt-cost=4"]}
    first = hosts.directories[0]

    def convert(number: int, **options):
        place = {"address": hosts.addresses[number], "secret": hosts.secret}
        return make_cluster_of_one(hosts.directories[number], **place, **options)

    with Node(first, **root) as lone:
        lease, granted_at = lone.client.grant(600).lease_id, time.monotonic()
        lone.client.user_add("root", "pw")
        lone.client.user_grant_role("root", "root")
        lone.client.auth_enable()
        revision = lone.client.put("k", "alone").header.revision
        with pytest.raises(WrongDirectory, match="first close its nodes"):
            convert(0)
    closed_s = 100 + time.monotonic() - granted_at

    with monkeypatch.context() as later:
        later.setattr(SystemClock, "unix", lambda _: time.time() + 100)
        assert convert(0, only_if_lone=True).is_dir()
    assert convert(1, only_if_lone=True) is None
    waiting = hosts.open(0, peers=2, wait=False, voters=2, **root)
    with pytest.raises(StartTimeout, match=hosts.addresses[1]):
        waiting.wait_ready(0.1)
    assert not (first / "embed" / "peer-key.pem").exists()
    second = hosts.open(1, peers=2, voters=2, **root)
    waiting.wait_ready()
    assert convert(0, only_if_lone=True) is None
    assert 0 < second.client.time_to_live(lease).ttl_s <= 600 - closed_s + 2
    assert second.client.put("k", "together").header.revision == revision + 1
    assert second.client.get("k", revision=revision).value == b"alone"

    second.close()
    hosts.directories[1].rename(hosts.directories[2])
    convert(2)
    with pytest.raises(WrongDirectory, match="is of cluster"):
        hosts.open(2, **root)
    with Node(
        hosts.directories[2], **hosts.options(2, **root) | {"peers": hosts.addresses[2]}
    ) as moved:
        assert moved.client.auth_status().is_enabled
        assert moved.client.get("k").value == b"together"
        assert moved.client.put("k", "moved").header.revision > 1_000_000_000
        with pytest.raises(Compacted):
            moved.client.get("k", revision=revision)


def test_writes_that_only_the_log_has_outlive_a_crash_at_each_step(data):
    with application() as app:
        assert app.run(opening(data) + "node.client.put('k', 'v')") is None
        for pid in (*members_of(data), app.process.pid, *supervisors_of(data)):
            os.kill(pid, signal.SIGKILL)
    wait_until_nothing_runs(data)

    for step in ("after_copy", "between_moves"):
        with application() as app:
            app.send(f"""
import os
from kvstore.base import failpoint
from kvstore.embed import make_cluster_of_one
failpoint.arm("cluster_of_one_{step}", lambda: os._exit(9))
make_cluster_of_one({str(data)!r}, address=None)
""")
            assert app.process.wait(120) == 9
    with pytest.raises(WrongDirectory, match="was interrupted"):
        Node(data)

    shutil.rmtree(make_cluster_of_one(data, address=None))
    with Node(data) as node:
        assert node.client.get("k").value == b"v"


def test_a_directory_without_data_is_refused(tmp_path):
    with pytest.raises(WrongDirectory, match="is no directory"):
        make_cluster_of_one(tmp_path / "typo", address=None)
    with pytest.raises(WrongDirectory, match="holds no data"):
        make_cluster_of_one(tmp_path, address=None)
