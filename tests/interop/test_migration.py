"""Migrations from a live etcd 3.7 under faults, with a real kube-apiserver, and back to etcd."""

import http.client
import json
import os
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from itertools import count, pairwise
from pathlib import Path

import pytest

from kvstore.base.errors import Corrupt
from kvstore.client import EVERYTHING, Client, Put, RpcError, prefix
from kvstore.client.endpoints import Timing
from tests.conformance.test_export import status_of
from tests.conformance.test_import import protect, responses_of, token, write_history
from tests.support.clients.any_rpc import AnyRpc
from tests.support.clusters.etcd import real_etcd
from tests.support.clusters.process import ClusterProcess, Program, wait_until
from tests.support.clusters.restored import QUICK, restored_etcd, restored_kvstore
from tests.support.kube.real_apiserver import TOKEN, real_api_server, unverified
from tests.support.tls.files import TlsFiles
from tests.support.tools.commands import ctl
from tests.support.tools.migrating import Forwarder, confirm, line_with, migrating, save

pytestmark = pytest.mark.skipif(
    "KVSTORE_KUBERNETES" not in os.environ, reason="run by tests/interop/scripts/migration.sh"
)
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
HEADERS = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}


@contextmanager
def repeating(action: Callable[[int], None]) -> Iterator[None]:
    """Call `action` with 0, 1, 2 and so on, during the block."""
    done = threading.Event()

    def repeat() -> None:
        for number in count():
            if done.wait(0.02):
                return
            action(number)

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def root_of(cluster: ClusterProcess) -> Client:
    return Client(cluster.endpoints, user="root", password="pw")


def test_from_etcd_and_back_keys_history_leases_users_and_hash_are_equal(tmp_path: Path) -> None:
    there, back = tmp_path / "there.db", tmp_path / "back.db"
    with real_etcd(flags=QUICK) as first, closing(AnyRpc(first.endpoints[0])) as rpc:
        revision, compacted = write_history(rpc)
        expected = responses_of(rpc, revision, compacted, protect(rpc))
        with root_of(first) as client:
            history = list(client.history(EVERYTHING, since=compacted))
            save(client, there)
    with restored_kvstore(there) as ours:
        login = ("--endpoints", ours.endpoints[0], "--user", "root:pw")
        ctl(*login, "snapshot", "save", "--format", "etcd", str(back))
    assert status_of(back)["revision"] == revision
    with restored_etcd(back) as last, closing(AnyRpc(last.endpoints[0])) as rpc:
        assert responses_of(rpc, revision, compacted, token(rpc)) == expected
        with root_of(last) as client:
            assert list(client.history(EVERYTHING, since=compacted)) == history


def test_no_write_is_lost_with_tls_users_faults_and_a_writer_that_does_not_stop(
    tmp_path: Path, reference_etcd: Program
) -> None:
    tls, acknowledged = TlsFiles(tmp_path), list[str]()

    def write(number: int) -> None:
        with suppress(RpcError):  # the source is frozen in the end
            old.put(f"kept/{number}", "v")
            acknowledged.append(f"kept/{number}")
            old.put(f"brief/{number}", "v", ttl=1)

    with ClusterProcess(reference_etcd, flags=QUICK, tls=tls) as etcd, root_of(etcd) as old:
        old.user_add("root", "pw")
        old.user_grant_role("root", "root")
        old.auth_enable()
        old.put("expires before the command starts", "v", ttl=1)
        seed = save(old, tmp_path / "seed")
        standby = restored_kvstore(seed, 3, flags=QUICK[2:], tls=tls, is_standby=True)
        source = etcd.members[0].secured_endpoint
        with standby, root_of(standby) as new, closing(Forwarder(source)) as link:
            arguments = (
                ",".join(member.secured_endpoint for member in standby.members),
                "--endpoints", link.endpoint, "--user", "root:pw", "--cacert", tls.path("ca"),
                "--cert", tls.pair("client")[0], "--key", tls.pair("client")[1],
            )  # fmt: skip
            with repeating(write):
                with migrating(*arguments, "--take-over", "--max-pause", "1ms") as hasty:
                    line_with(hasty, "accepts writes again")
                with migrating(*arguments) as first:
                    line_with(first, "in step")
                    link.switch(source)
                    standby.members[0].kill()
                    standby.start()
                    compacted = old.put("mark", "v").header.revision
                    wait_until(lambda: new.get("mark") is not None, 60, "not following")
                    old.compact(compacted)
                    old.user_add("bob", "late")
                    with migrating(*arguments, "--confirm") as second:
                        line_with(first, "Error: ")
                        line_with(second, "Press Enter")
                        print(confirm(second))
            assert {kv.key.decode() for kv in new.range(EVERYTHING)} >= {*acknowledged}
            final = old.hash_kv()
            assert new.hash_kv(final.hash_revision).hash == final.hash
            with Client(standby.endpoints, user="bob", password="late") as bob:
                assert bob.user_get("bob").name == "bob"
            wait_until(lambda: not new.leases(), 60, "leases do not expire after the takeover")


def test_a_source_that_has_compacted_too_far_is_reported(tmp_path: Path) -> None:
    with real_etcd(flags=QUICK) as etcd, Client(etcd.endpoints) as old:
        standby = restored_kvstore(save(old, tmp_path / "seed"), is_standby=True)
        old.compact([old.put("k", "v") for _ in range(3)][-1].header.revision)
        with standby, Client(standby.endpoints) as new:
            with migrating("--endpoints", *etcd.endpoints, *standby.endpoints) as command:
                assert "new snapshot" in line_with(command, "compacted its history past")
            etcd.members[0].kill()
            lost = ("--endpoints", *etcd.endpoints, "--without-source")
            with migrating(*standby.endpoints, *lost) as command:
                line_with(command, "took over")
            assert new.put("k", "v").header.revision == 2


def test_kube_apiserver_moves_within_five_seconds_and_its_watch_resumes(tmp_path: Path) -> None:
    program = Path(os.environ["KVSTORE_KUBERNETES"], "kube-apiserver")
    written: list[tuple[float, str]] = []
    requests: list[tuple[float, float, int]] = []

    def connect() -> "closing[http.client.HTTPSConnection]":
        return closing(
            http.client.HTTPSConnection("127.0.0.1", port, context=unverified(), timeout=60)
        )

    def create(number: int) -> None:
        with connect() as connection:
            began = time.monotonic()
            body = json.dumps({"metadata": {"name": f"c{number}"}})
            connection.request("POST", CONFIG_MAPS, body, HEADERS)
            response = connection.getresponse()
            requests.append((began, time.monotonic(), response.status))
            if response.status == http.client.CREATED:
                version = json.load(response)["metadata"]["resourceVersion"]
                written.append((time.monotonic(), version))

    with (
        real_etcd() as etcd,
        Client(etcd.endpoints) as old,
        closing(Forwarder(etcd.endpoints[0])) as balancer,
        real_api_server(program, [f"--etcd-servers=http://{balancer.endpoint}"], tmp_path) as port,
        restored_kvstore(save(old, tmp_path / "seed"), 3, flags=(), is_standby=True) as standby,
        migrating(",".join(standby.endpoints), "--endpoints", *etcd.endpoints, "--confirm") as run,
        connect() as watching,
    ):
        with repeating(create):
            wait_until(lambda: len(written) > 20, 60, "no writes")
            path = f"{CONFIG_MAPS}?watch=true&resourceVersion={written[0][1]}"
            watching.request("GET", path, headers=HEADERS)
            events = watching.getresponse()
            line_with(run, "Press Enter")
            confirmed = time.monotonic()
            print(file=run.stdin, flush=True)
            print(line_with(run, "took over"), f"{time.monotonic() - confirmed:.2f} s: reported")
            assert run.wait() == 0
            print(f"{time.monotonic() - confirmed:.2f} s: the command has exited")
            balancer.switch(standby.endpoints[0])
            print(f"{time.monotonic() - confirmed:.2f} s: the balancer is switched")
            before = len(written)
            wait_until(lambda: len(written) > before + 20, 60, "no writes after the move")
        seen = [json.loads(events.readline())["object"]["metadata"] for _ in written[1:]]
        events.close()
        balancer.switch(etcd.endpoints[0])  # the standby stops first
    gap_s, began = max((later - earlier, earlier) for (earlier, _), (later, _) in pairwise(written))
    print(f"{len(written)} writes, at most {gap_s:.2f} s apart")
    print(f"that gap began {began - confirmed:+.2f} s from Enter, at load {os.getloadavg()[0]:.0f}")
    for sent, ended, status in requests:
        if began < ended <= began + gap_s + 0.01:
            print(f"{sent - confirmed:.2f} to {ended - confirmed:.2f} s: a request, {status}")
    assert [metadata["resourceVersion"] for metadata in seen] == [
        version for _, version in written[1:]
    ]
    assert gap_s < 5


def test_a_source_with_a_bumped_revision_is_compared_by_its_keys(tmp_path: Path) -> None:
    with real_etcd(flags=QUICK) as first, Client(first.endpoints) as client:
        client.put("k", "v")
        save(client, tmp_path / "first")
    bumped = restored_etcd(tmp_path / "first", "--bump-revision=1000", "--mark-compacted")
    with bumped as etcd, Client(etcd.endpoints) as old:
        seed = save(old, tmp_path / "seed")
        with restored_kvstore(seed, is_standby=True) as standby:
            last = [old.put(f"k{number}", "v") for number in range(3000)][-1].header.revision
            arguments = ("--endpoints", *etcd.endpoints, *standby.endpoints, "--take-over")
            with migrating(*arguments) as command:
                line_with(command, "pass --skip-hash-check")
            with migrating(*arguments, "--skip-hash-check") as command:
                line_with(command, "following")
                began = time.monotonic()
                line_with(command, f"took over at revision {last},")
                print(f"3000 revisions in {time.monotonic() - began:.1f} s")


def test_mistakes_are_named_and_disturb_no_running_migration(tmp_path: Path) -> None:
    def fails(source: str, destination: str, text: str) -> None:
        with migrating("--endpoints", source, destination, "--take-over") as command:
            print(line_with(command, text), end="")
            assert command.wait() == 1

    with (
        real_etcd(flags=QUICK) as etcd,
        real_etcd(flags=QUICK) as other,
        Client(etcd.endpoints) as old,
        Client(other.endpoints) as unrelated,
    ):
        old.put("k", "v")
        seed = save(old, tmp_path / "seed")
        held_back = (*QUICK, "--cluster-version-max=1")
        with (
            restored_kvstore(seed, is_standby=True) as standby,
            restored_kvstore(seed, is_standby=True) as second,
            restored_kvstore(seed, flags=held_back, is_standby=True) as older,
            migrating("--endpoints", *etcd.endpoints, *standby.endpoints, "--confirm") as running,
        ):
            (source,), (destination,), (wrong,) = etcd.endpoints, standby.endpoints, other.endpoints
            line_with(running, "Press Enter")
            fails(destination, source, "swapped")
            fails(destination, destination, "names it twice")
            fails(source, wrong, "not a standby")
            fails(wrong, destination, "the source only at 1")
            unrelated.put("another", "v")
            fails(wrong, destination, "the keys differ")
            unrelated.compact([unrelated.put("k", "v") for _ in range(3)][-1].header.revision)
            fails(wrong, destination, "check that --endpoints")
            fails(source, older.endpoints[0], "cluster version is below")
            other.members[0].kill()
            fails(wrong, destination, "Error: source: ")
            fails(source, wrong, "Error: destination: ")
            confirm(running)
            fails(source, destination, "already taken over")
            fails(source, second.endpoints[0], "frozen for another cluster")


def test_a_large_source_is_moved_although_the_command_is_killed(tmp_path: Path) -> None:
    def fill(name: str, keys: int, size: int) -> None:
        for start in range(0, keys, size):
            numbers = range(start, start + size)
            old.txn(success=[Put(f"{name}/{n:06}", "v" * 100, lease=n % 2001) for n in numbers])

    def write(number: int) -> None:
        with suppress(Corrupt):  # the source is frozen in the end
            acknowledged.append(old.put(f"late/{number}", "v", ttl=600).header.revision)

    acknowledged: list[int] = []
    flags, patient = (*QUICK, "--max-txn-ops=2000"), Timing(timeout_s=60)
    with real_etcd(flags=flags) as etcd, Client(etcd.endpoints, timing=patient) as old:
        for lease_id in range(1, 2001):
            old.grant(3600, lease_id=lease_id)
        fill("seed", 200_000, 2000)
        standby = restored_kvstore(save(old, tmp_path / "seed"), flags=(), is_standby=True)
        seeded = old.status().header.revision
        fill("more", 10_000, 500)
        old.delete(prefix("seed/00"))
        old.revoke(7)
        arguments = ("--endpoints", *etcd.endpoints, *standby.endpoints, "--take-over")
        with standby, Client(standby.endpoints, timing=patient) as new, repeating(write):
            with migrating(*arguments):
                wait_until(lambda: new.status().header.revision > seeded + 2, 120, "not following")
            began = time.monotonic()
            with migrating(*arguments) as command:
                print(line_with(command, "took over"), f"in all {time.monotonic() - began:.1f} s")
            final = old.hash_kv()
            assert final.hash_revision == acknowledged[-1]
            assert new.hash_kv().hash == final.hash
            assert sorted(new.leases()) == sorted(old.leases())


def test_a_snapshot_from_just_after_a_compaction_is_verified(tmp_path: Path) -> None:
    """For a revision that it has compacted to, etcd returns the hash from before the compaction."""
    with real_etcd(flags=QUICK) as etcd, Client(etcd.endpoints) as old:
        old.compact([old.put("k", "v") for _ in range(3)][-1].header.revision, physical=True)
        standby = restored_kvstore(save(old, tmp_path / "seed"), is_standby=True)
        old.put("later", "v")
        arguments = ("--endpoints", *etcd.endpoints, *standby.endpoints, "--take-over")
        with standby, migrating(*arguments) as command:
            line_with(command, "verified: HashKV")
            line_with(command, "took over at revision 5,")
