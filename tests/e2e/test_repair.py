"""Real members repair themselves, with the command line that they always had."""

import json
import shutil
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest
from click.testing import CliRunner

from kvstore.base.cluster_version import NEWEST_VERSION
from kvstore.cli.doctor import doctor
from kvstore.client import Client, prefix
from tests.support.clusters.process import (
    KVSTORED,
    READY_LINE,
    ClusterProcess,
    MemberProcess,
    wait_until,
)
from tests.support.tls.files import TlsFiles

pytestmark = [pytest.mark.slow]

ROOT = {"user": "root", "password": "secret"}


def has_cluster_version(member: MemberProcess) -> bool:
    with urllib.request.urlopen(f"http://{member.endpoint}/metrics", timeout=30) as response:
        return f"kvstore_cluster_version {NEWEST_VERSION}\n" in response.read().decode()


def repair_findings(member: MemberProcess, endpoint: str) -> list[str]:
    arguments = ["--json", "--data-dir", str(member.data_dir), "--endpoints", endpoint]
    found = json.loads(CliRunner().invoke(doctor, arguments).stdout)
    return [finding["text"] for finding in found if finding["check"] == "repair"]


def test_members_heal_with_tls_and_users_and_wait_without_a_majority(tmp_path: Path) -> None:
    with ClusterProcess(KVSTORED, 3, flags=["--bcrypt-cost=4"], tls=TlsFiles(tmp_path)) as cluster:
        one, two, three = cluster.members
        with Client(cluster.endpoints) as client:
            client.put("k", "v")
            before = {member.name: member.member_id for member in client.member_list()}
            client.user_add(ROOT["user"], ROOT["password"])
            client.user_grant_role(ROOT["user"], "root")
            client.auth_enable()

        wait_until(lambda: has_cluster_version(two), 60, "the cluster version does not rise")
        one.kill()
        (segment, *_) = sorted(one.data_dir.glob("member/wal/*.wal"))
        segment.write_bytes(b"damaged")
        with one.failpoint("repair_before_identity").armed("exit"):
            one.start()
            one.wait_for_exit(60)
        assert str(segment) in one.log()
        one.start()
        one.wait_for_log(READY_LINE)
        (kept,) = one.data_dir.glob(f"member/set-aside/*/wal/{segment.name}")
        assert kept.read_bytes() == b"damaged"
        wait_until(
            lambda: any("a new voter has caught up" in other.log() for other in (two, three)),
            60,
            "not promoted",
        )
        with Client(one.endpoint, **ROOT) as client:  # type: ignore[arg-type]
            assert [kv.value for kv in client.range("k").kvs] == [b"v"]
            after = {member.name: member.member_id for member in client.member_list()}
            client.auth_disable()
        assert "the keyspace has checksums now" not in one.log(), "it had them from the start"
        assert after == before | {one.name: int(kept.parents[1].name, 16)} != before

        for member in (two, three):
            member.kill()
            shutil.rmtree(member.data_dir)
        for member in (two, three):
            member.start()
        for member in (two, three):
            member.wait_for_log("--force-new-cluster, or restore a backup")
            assert not (member.data_dir / "member" / "identity.json").exists()
        unfinished, *waiting = repair_findings(two, one.endpoint)
        assert "is empty" in unfinished
        assert sorted(waiting) == sorted(
            f"member {before[member.name]:x} has lost its data, and waits to be replaced"
            for member in (two, three)
        )
        assert three.stop() == 0

        one.stop()
        one.start_with("--force-new-cluster")
        assert two.wait_for_exit(60) == 0
        assert "permanently removed" in two.log()
        with Client(one.endpoint) as client:
            assert [kv.value for kv in client.range("k").kvs] == [b"v"]
            assert [member.name for member in client.member_list()] == [one.name]


def damage_keyspace(member: MemberProcess) -> Path:
    (checkpoint,) = member.data_dir.glob("member/keyspace.*/checkpoint")
    checkpoint.write_bytes(b"damaged")
    return checkpoint.parent


def test_two_damaged_keyspaces_are_fetched_with_tls_users_and_crashes(tmp_path: Path) -> None:
    values = {f"k/{number}": bytes([number]) * 300_000 for number in range(10)}  # several chunks
    with ClusterProcess(KVSTORED, 3, flags=["--bcrypt-cost=4"], tls=TlsFiles(tmp_path)) as cluster:
        survivor, one, two = cluster.members
        for member in cluster.members:
            wait_until(partial(has_cluster_version, member), 60, "the version does not rise")
        with Client(cluster.endpoints) as client:
            lease = client.grant(600).lease_id
            for key, value in values.items():
                client.put(key, value, lease=lease)
            before = {member.name: member.member_id for member in client.member_list()}
            client.user_add(ROOT["user"], ROOT["password"])
            client.user_grant_role(ROOT["user"], "root")
            client.auth_enable()

        for member in (one, two):
            member.kill()
        damaged, _ = damage_keyspace(one), damage_keyspace(two)
        for member, failpoint in ((one, "fetch_before_switch"), (two, "fetch_after_switch")):
            with member.failpoint(failpoint).armed("exit"):
                member.start()
                member.wait_for_exit(60)
        for member in (one, two):
            member.start()
        for member in (one, two):
            member.wait_for_log(READY_LINE)
        survivor.stop()

        for member in (one, two):
            with Client(member.endpoint, **ROOT) as client:  # type: ignore[arg-type]
                found = client.range(prefix("k/")).kvs
                assert {kv.key.decode(): kv.value for kv in found} == values
                assert {kv.lease for kv in found} == {lease}
                assert {peer.name: peer.member_id for peer in client.member_list()} == before
            assert status_of(f"http://{member.endpoint}/v3/maintenance/snapshot", b"{}") == 400
            assert "the keyspace has checksums now" not in member.log(), "the copy had them"
        (kept,) = one.data_dir.glob(f"member/set-aside/*/{damaged.name}/checkpoint")
        assert kept.read_bytes() == b"damaged"


def test_the_last_keyspace_is_fetched_from_a_member_with_a_damaged_log(tmp_path: Path) -> None:
    with ClusterProcess(KVSTORED, 3, tls=TlsFiles(tmp_path)) as cluster:
        without_log, *others = cluster.members
        with Client(cluster.endpoints) as client:
            client.put("old", bytes(1_000_000))
            without_log.stop()
            client.put("new", "v")
        for member in others:
            member.kill()
            damage_keyspace(member)
        min(without_log.data_dir.glob("member/wal/*.wal")).write_bytes(b"damaged")

        for member in cluster.members:
            member.start()
        for member in cluster.members:
            member.wait_for_log(READY_LINE, timeout_s=60)
            with Client(member.endpoint) as client:
                assert [len(kv.value) for kv in client.range(prefix("")).kvs] == [1, 1_000_000]


def test_a_member_that_has_fetched_a_keyspace_can_be_forced_into_a_new_cluster() -> None:
    with ClusterProcess(KVSTORED, 2) as cluster:
        without_log, member = cluster.members
        with Client(member.endpoint) as client:
            client.put("old", bytes(1_000_000))
        without_log.stop()
        member.kill()
        damage_keyspace(member)
        min(without_log.data_dir.glob("member/wal/*.wal")).write_bytes(b"damaged")

        without_log.start()
        member.start()
        member.wait_for_log("recovering: no clients are served", timeout_s=60)
        member.stop()
        member.start_with("--force-new-cluster")
        member.wait_for_log(READY_LINE, timeout_s=60)
        with Client(member.endpoint) as client:
            assert [len(kv.value) for kv in client.range(prefix("")).kvs] == [1_000_000]


def status_of(url: str, body: bytes | None = None) -> int | None:
    try:
        with urllib.request.urlopen(url, body, timeout=30) as response:
            return int(response.status)
    except urllib.error.HTTPError as error:
        error.close()
        return error.code
    except urllib.error.URLError:
        return None


def test_a_killed_member_without_a_quorum_serves_no_older_state_than_before() -> None:
    with ClusterProcess(KVSTORED, 3, flags=["--bcrypt-cost=4"]) as cluster:
        member, *_ = cluster.members
        url, read = f"http://{member.endpoint}/v3/kv/range", b'{"key":"aw==","serializable":true}'
        with member.failpoint("checkpoint_before_save").armed("hold"):
            with Client(member.endpoint) as client:
                client.user_add(ROOT["user"], ROOT["password"])
                client.user_grant_role(ROOT["user"], "root")
                assert status_of(url, read) == 200
                client.auth_enable()
            for stopped in cluster.members:
                stopped.kill()
        member.start()
        wait_until(lambda: status_of(url, read) is not None, 60, "no client port")
        assert status_of(url, read) == 400


def test_a_member_without_its_volume_serves_nobody_and_the_volume_is_then_refused() -> None:
    with ClusterProcess(KVSTORED, 3, flags=["--bcrypt-cost=4"]) as cluster:
        member, *others = cluster.members
        with Client(cluster.endpoints) as client:
            client.put("k", "v", lease=client.grant(600).lease_id)
            client.user_add(ROOT["user"], ROOT["password"])
            client.user_grant_role(ROOT["user"], "root")
            client.auth_enable()
        member.stop()
        volume = member.data_dir.rename(member.data_dir.with_name("volume"))
        url = f"http://{member.endpoint}"
        paths = {"/ui/": None, "/v3/maintenance/snapshot": b"{}", "/v3/maintenance/status": b"{}"}

        with member.failpoint("checkpoint_before_save").armed("exit"):
            member.start()
            member.wait_for_exit(60)  # replaced, but without any data yet
        for other in others:  # the leader alone could promote it, and so have a quorum
            other.pause()
        member.start()
        with ThreadPoolExecutor() as pool:
            wait_until(lambda: status_of(f"{url}/livez") == 200, 60, "no probe is served")
            refusals = pool.map(status_of, [url + path for path in paths], paths.values())
            assert status_of(f"{url}/readyz") == 503
            assert status_of(f"{member.peer_url}/members") == 503
            assert list(refusals) == [503] * len(paths)
        for other in others:
            other.resume()
        member.wait_for_log(READY_LINE)
        assert status_of(f"{url}/v3/maintenance/snapshot", b"{}") == 400
        with Client(member.endpoint, **ROOT) as client:  # type: ignore[arg-type]
            assert [kv.value for kv in client.range("k").kvs] == [b"v"]

        member.stop()
        shutil.rmtree(member.data_dir)
        volume.rename(member.data_dir)
        member.start()
        assert member.wait_for_exit(60) == 1
        assert "has replaced at the same peer URL" in member.log()
