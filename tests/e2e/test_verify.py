"""`verify` catches wrong stores, passes right ones, and says why if it can do neither.

Nothing here is left to chance: on real members one client runs a fixed program, and a defect takes
every opportunity. What depends on time runs on simulated members.
"""

import os
import shlex
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import grpc
import pytest

from kvstore.check import Verdict, check, read_history
from kvstore.client import EVERYTHING, Client, Tls, prefix
from kvstore.simulation import SimulatedMembers
from kvstore.testing import Cluster
from kvstore.testing.chaos import Fault, FaultKind
from kvstore.testing.stateful import NotConsistent, NotDecided
from kvstore.testing.verify import CannotVerify, Verification, verify
from kvstore.testing.verify.scripts import Line, Script
from kvstore.testing.workload import Actor
from kvstore.wire.pb import rpc_pb2 as pb
from kvstore.wire.pb import rpc_pb2_grpc
from tests.support.clients.wrong_stores import DEFECTS, Defect, Proxy, wrong_store
from tests.support.clusters.process import KVSTORED, READY_LINE, MemberProcess, Place
from tests.support.ports import free_ports
from tests.support.tls.files import TlsFiles

pytestmark = [pytest.mark.slow]

TOUR = (
    "watch 0 0, progress 0 0, put 0 0, put 1 0, put 0 0, compare_and_set 0 0, compare_and_set 5 0, "
    "get 0 0, get_serializable 0 0, transfer 0 0, list_past 0 1, watch 0 1, watch 0 7, "
    "delete 0 0, lock 0 0, lock 0 0, renew 0 0, revoke 0 0, time_to_live 0 0"
)


def program(actions: str, fault: Fault | None = None) -> Path:
    lines = (text if text[1].isdigit() else f"c0 {text}" for text in actions.split(", "))
    file = Path("given.json")
    file.write_text(Script(tuple(map(Line.parse, lines)), fault).to_json())
    return file


def run(target: Any, actions: str = TOUR, **options: Any) -> Verification:
    defaults = {"programs": 2, "shrink_seconds": 0, "timeout_s": 30, "directory": "out"}
    return verify(target, replay=program(actions), **defaults | options)


def rows(result: Verification, verdict: Verdict) -> set[str]:
    return {row.guarantee for row in result.rows if row.verdict is verdict}


def command(*options: str, timeout: str = "30s") -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "kvstore.cli.umbrella", "verify", "--seconds=0.001", *options],
        env={**os.environ, "ETCDCTL_COMMAND_TIMEOUT": timeout},
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.fixture(autouse=True)
def in_tmp_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.fixture(scope="module")
def store() -> Iterator[Cluster]:
    with Cluster(1) as cluster:
        yield cluster


# --- right stores


def test_every_guarantee_holds_on_simulated_members() -> None:
    run(SimulatedMembers(3), f"{TOUR}, short_lease 0 0", programs=1).require()


def test_a_lease_is_renewed_although_its_program_outlasts_it(monkeypatch) -> None:
    renewals, renew = [], Actor.renew
    monkeypatch.setattr(Actor, "renew", lambda *given: renewals.append(renew(*given)))
    monkeypatch.setattr(Actor, "_do_get", lambda *_: time.sleep(0.4))
    run(SimulatedMembers(1), "short_lease 0 0" + ", get 0 0" * 10, programs=1)
    assert renewals == [True]


def test_leases_that_are_renewed_while_the_leader_is_paused_last() -> None:
    actions = ", ".join(f"c{client} short_lease 0 1" for client in (0, 1, 2) * 6)
    actions += ", c0 get 0 0, c1 get 0 0, c2 get 0 0" * 30
    given = program(actions, Fault(kind=FaultKind.PAUSE, member=0))
    result = verify(SimulatedMembers(3), faults=True, replay=given, programs=1, directory="out")
    assert {"lease safety", "lease expiry"} <= rows(result, Verdict.HOLDS), result.text


def test_generated_programs_with_faults_accuse_no_simulated_member() -> None:
    result = verify(SimulatedMembers(3), faults=True, programs=3, seed=1, directory="out")
    assert result.verdict is not Verdict.VIOLATED, result.text
    assert result.faults == {"kill": 1, "pause": 1, "isolate": 1}


def test_a_guarantee_that_was_never_exercised_is_undecided(store: Cluster) -> None:
    result = run(store.endpoints, "list_past 0 0, put 0 0, get_serializable 1 0")
    assert "writes" in rows(result, Verdict.HOLDS)
    assert {"serializable reads", "immutable history", "lock safety"} < rows(
        result, Verdict.UNKNOWN
    )
    with pytest.raises(NotDecided, match="never exercised"):
        result.require()


def test_it_stays_under_its_prefix_and_leaves_nothing(store: Cluster) -> None:
    with store.client() as client:
        start = client.put("mine0", "kept").header.revision
        leases = set(client.leases())
        assert not run(
            store.endpoints, f"{TOUR}, lease 0 0, delete_all 0 0", prefix="mine/"
        ).problem
        assert not client.range(prefix("mine/")).count
        assert set(client.leases()) <= leases
        client.put("end", "")
        with client.watch(EVERYTHING, start_revision=start + 1) as watch:  # so it is not compacted
            outside = (event.kv.key for event in watch if not event.kv.key.startswith(b"mine/"))
            assert next(outside) == b"end"


def test_writers_of_other_keys_do_no_harm(store: Cluster) -> None:
    def write(proxy: Proxy, _: Any) -> None:
        proxy.kv.Put(pb.PutRequest(key=b"unrelated"))

    with wrong_store(store.endpoints[0], Defect(pb.RangeRequest, "", "", write)) as proxy:
        result = run(proxy.endpoint)
    assert not result.problem
    assert "transactions" in rows(result, Verdict.HOLDS)


def test_tls_and_a_user_with_rights_to_the_prefix_alone(tmp_path: Path) -> None:
    files = TlsFiles(tmp_path)
    certificate, key = files.pair("client")
    tls = Tls.from_files(ca=files.path("ca"), certificate=certificate, key=key)
    port, peer = free_ports(2)
    url = f"https://127.0.0.1:{port}"
    urls = [f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
    place = Place(name="m", directory=tmp_path, client_port=port, peer_port=peer)
    member = MemberProcess(KVSTORED, place, [*urls, "--bcrypt-cost=4", *files.server_flags()])
    member.start()
    try:
        member.wait_for_log(READY_LINE)
        with Client(url, tls=tls) as client:
            for name in ("root", "ann"):
                client.user_add(name, "secret")
                client.role_add(name)
                client.user_grant_role(name, name)
            client.role_grant_permission("ann", prefix("verify/"), "readwrite")
            client.role_grant_permission("ann", prefix("readable/"), "read")
            client.auth_enable()
        ann = {"tls": tls, "user": "ann", "password": "secret"}
        assert not run(url, **ann).problem
        for forbidden in ("readable/", "other/"):
            with pytest.raises(CannotVerify, match=f"read and write the prefix '{forbidden}'"):
                run(url, **ann, prefix=forbidden)
        with pytest.raises(CannotVerify, match="Pass a valid --user"):
            run(url, **ann | {"password": "wrong"})
    finally:
        member.kill()


# --- wrong stores

PROGRAMS = {
    "grants_a_held_lock": "c0 lock 0 0, c1 lock 0 0",
    "loses_a_write": "put 0 0",
}


# A forgotten renewal shows only to a client that looks in time; tests/unit/testing has its history.
@pytest.mark.parametrize("name", sorted(DEFECTS.keys() - {"forgets_a_renewal"}))
def test_a_defect_violates_its_guarantee(store: Cluster, name: str) -> None:
    with wrong_store(store.endpoints[0], DEFECTS[name], chance=1) as proxy:
        result = run(proxy.endpoint, PROGRAMS.get(name, TOUR))
    assert DEFECTS[name].guarantee in rows(result, Verdict.VIOLATED), result.text
    with pytest.raises(NotConsistent):
        result.require()


def test_a_suspicion_is_confirmed_although_the_time_is_up(store: Cluster) -> None:
    with wrong_store(store.endpoints[0], DEFECTS["undoes_a_write"], chance=1) as proxy:
        result = run(proxy.endpoint, "put 0 0, get 0 0", programs=None, seconds=0.001)
    assert (result.verdict, result.programs) == (Verdict.VIOLATED, 2), result.text


def test_the_command_shrinks_a_failure_and_prints_its_replay(store: Cluster) -> None:
    given = program("get 1 0, put 0 0, put 2 0, get_serializable 0 0")
    with wrong_store(store.endpoints[0], DEFECTS["has_a_diverged_member"], chance=1) as proxy:
        first = command(
            f"--endpoints={proxy.endpoint}",
            f"--replay={given}",
            "--out=out",
            "--shrink-seconds=600",
        )
        assert first.returncode == 1, first.stderr
        assert "program: 2\n    c0 put 0 0\n    c0 get_serializable 0 0\n" in first.stdout
        options = shlex.split(first.stdout.partition("replay: kvstore verify ")[2])
        assert f"--endpoints={proxy.endpoint}" in options
        assert "verdict: VIOLATED" in command(*options, "--shrink-seconds=0").stdout
    history = read_history(Path("out/history.jsonl").read_text().splitlines())
    assert check(history).verdict is Verdict.VIOLATED
    assert "contradicts revision" in Path("out/timeline.html").read_text()


# --- neither


def test_without_a_cluster_the_command_is_undecided() -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        endpoint = f"127.0.0.1:{unused.getsockname()[1]}"
        done = command(f"--endpoints={endpoint}", timeout="100ms")
    assert done.returncode == 3
    assert f"no response from {endpoint}" in done.stderr


def test_a_full_store_is_named_as_the_cause() -> None:
    with Cluster(1) as cluster, grpc.insecure_channel(cluster.endpoints[0]) as channel:
        maintenance = rpc_pb2_grpc.MaintenanceStub(channel)
        member = maintenance.Status(pb.StatusRequest()).header.member_id
        maintenance.Alarm(pb.AlarmRequest(action="ACTIVATE", memberID=member, alarm="NOSPACE"))
        with pytest.raises(CannotVerify, match="the store is full"):
            run(cluster.endpoints)


def test_a_prefix_with_keys_is_refused_and_kept(store: Cluster) -> None:
    with store.client() as client:
        client.put("used/k", "v")
        with pytest.raises(CannotVerify, match="another client has written 'used/k'"):
            run(store.endpoints, prefix="used/")
        assert client.get("used/k") is not None


@pytest.mark.parametrize(
    "meddle",
    [
        lambda client, key: client.put(key, "theirs"),
        lambda client, key: client.delete(prefix("verify/")),
        lambda client, key: client.delete(key),
    ],
    ids=["put", "delete all", "delete one"],
)
def test_another_writer_under_the_prefix_is_no_violation(store: Cluster, meddle: Any) -> None:
    def once(proxy: Proxy, request: Any) -> None:
        if request.key.endswith(b"k/0") and not proxy.strikes and proxy.strikes_now():
            meddle(other, request.key)

    with (
        store.client() as other,
        wrong_store(store.endpoints[0], Defect(pb.RangeRequest, "", "", once), 1) as proxy,
        pytest.raises(NotDecided, match="another client"),
    ):
        run(proxy.endpoint, "put 0 0, get 0 0").require()


def test_a_program_that_cannot_be_replayed_is_refused(store: Cluster) -> None:
    file = program("put 0 0", Fault(kind=FaultKind.KILL, member=1))
    with pytest.raises(CannotVerify, match="pass --faults"):
        verify(store.endpoints, replay=file)
    file.write_text("[]")
    with pytest.raises(CannotVerify, match="is not a saved program"):
        verify(store.endpoints, replay=file)


def test_a_compaction_does_not_excuse_a_store_that_stops_responding() -> None:
    def compact_and_hang(_: Proxy, request: Any) -> None:
        if request.key.endswith(b"k/0"):
            other.compact(other.put("unrelated", "").header.revision)
            has_ended.wait()

    has_ended, defect = threading.Event(), Defect(pb.RangeRequest, "", "", compact_and_hang)
    with (
        Cluster(1) as cluster,
        cluster.client() as other,
        wrong_store(cluster.endpoints[0], defect) as proxy,
    ):
        try:
            result = run(proxy.endpoint, "get 0 0, get 0 0, get 0 0", programs=1, timeout_s=2)
        finally:
            has_ended.set()
    assert "stopped responding" in result.problem
