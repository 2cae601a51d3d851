"""Short benchmark runs of each kind of workload, against one kvstore member."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from tempfile import gettempdir
from threading import Timer

import pytest
from click.testing import CliRunner

from kvstore.cli.umbrella import main
from kvstore.client import Client, Compacted
from kvstore.testing.program import KVSTORED
from kvstore_bench.drivers import Endpoint, LoadFailed, Loop, own_client
from kvstore_bench.machine import MEMORY_FILE_SYSTEMS, file_system_of
from kvstore_bench.measurement import Server
from kvstore_bench.members import Members
from kvstore_bench.reference import reference
from kvstore_bench.results import OURS, REFERENCE, load_results
from kvstore_bench.runner import Profile, run
from kvstore_bench.shapes import run as shapes
from kvstore_bench.shapes.catalog import SHAPES
from kvstore_bench.shapes.dataset import Dataset
from kvstore_bench.workload import To, load_workloads
from tests.support.clusters.process import KVSTORED as BREAKABLE
from tests.support.clusters.process import ClusterProcess
from tests.support.tools.bench_reports import report_in

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def member() -> Iterator[Server]:
    with Members(KVSTORED) as members:
        yield Server("kvstore", members)


@pytest.mark.etcd
@pytest.mark.skipif(
    file_system_of(Path(gettempdir())).split()[0] in MEMORY_FILE_SYSTEMS,
    reason="the temporary directory is in memory: nothing is measured there",
)
def test_the_command_measures_both_servers_and_writes_the_results(tmp_path: Path) -> None:
    words = ["bench", "put-one-member", "--quick", "--in-flight", "8", "--out", str(tmp_path)]
    result = CliRunner().invoke(main, words)
    assert result.exit_code == 0, result.output
    (file,) = tmp_path.glob("*.jsonl")
    assert load_results(file).cells == [("put-one-member", 8)]


def test_a_curve_is_measured_level_by_level(tmp_path: Path) -> None:
    keys = replace(load_workloads()["curve-keys"], members=1, levels=(1, 300), in_flight=8)
    report = report_in(tmp_path)
    short = Profile("test", rounds=1, seconds=0.5, warm_up_s=0.1)
    run(report, short, [keys], {REFERENCE: KVSTORED, OURS: KVSTORED}, tmp_path)
    results = load_results(report.file)
    assert results.cells == [("curve-keys", 1), ("curve-keys", 300)]


def test_tls_puts_and_their_background_load_are_measured() -> None:
    workloads = load_workloads()
    puts = replace(workloads["put-tls"], keys=300, beside="range", beside_in_flight=2)
    with Members(KVSTORED, is_secured=True) as members:
        server = Server("kvstore", members)
        server.prepare(puts)
        measured = server.measure(replace(puts, in_flight=8), warm_up_s=0.1, seconds=0.5)
    assert measured.load.status_check == "every trailer read"
    assert measured.load.operations > 8
    assert measured.beside_rate > 2
    assert measured.server_cpu_us > 0


def test_puts_with_authentication_are_measured_and_need_their_token() -> None:
    puts = replace(load_workloads()["put-auth"], keys=300, in_flight=8)
    with Members(KVSTORED, has_auth=True) as members:
        server = Server("kvstore", members)
        server.prepare(puts)
        assert server.measure(puts, warm_up_s=0.1, seconds=0.5).load.operations > 8
        server.compact_if_large()
        with pytest.raises(LoadFailed, match="grpc-status"):
            own_client.responses_to(Endpoint(members.endpoints[0]), [puts.call()])


@pytest.mark.parametrize(
    "name",
    [
        "put",
        "range-many-lengths",
        "reads-and-puts",
        "txn-update",
        "txn-three-keys",
        "txn-create-or-get",
        "txn-create-or-put",
        "put-new",
    ],
)
def test_realistic_workloads_are_measured_and_their_responses_checked(
    member: Server, name: str
) -> None:
    workload = replace(load_workloads()[name], keys=300, in_flight=16)
    member.prepare(workload)
    for _ in range(2):
        measured = member.measure(workload, warm_up_s=0.1, seconds=0.5)
        assert measured.load.operations > 16


@pytest.mark.parametrize("name", ["pages-at-one-revision", "pages-at-the-newest"])
def test_a_paginated_list_is_read_to_its_end(member: Server, name: str) -> None:
    workload = replace(load_workloads()[name], keys=1200)
    member.prepare(workload)
    measured = member.measure(workload, warm_up_s=0, seconds=0)
    assert measured.load.operations == 3
    assert measured.server_cpu_us > 0


def test_a_page_with_a_missing_key_is_detected(member: Server) -> None:
    workload = replace(load_workloads()["pages-at-the-newest"], keys=1200)
    member.prepare(workload)
    with Client(member.endpoint(workload.to)) as client:
        client.delete(workload.key(700))
    with pytest.raises(LoadFailed, match="500 of 1199 keys where 1200 are left"):
        member.measure(workload, warm_up_s=0, seconds=0)


def test_history_from_many_rounds_is_compacted(
    member: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    with Client(member.endpoint(To.LEADER)) as client:
        before = client.put("k", "1").header.revision
        client.put("k", "2")
        member.compact_if_large()
        assert client.get("k", revision=before) is not None
        monkeypatch.setattr("kvstore_bench.measurement.HISTORY_BYTES_MAX", 0)
        member.compact_if_large()
        with pytest.raises(Compacted):
            client.get("k", revision=before)


def test_a_restart_is_measured_until_the_first_response() -> None:
    restart = replace(load_workloads()["restart"], keys=300)
    with Members(KVSTORED) as members:
        server = Server("kvstore", members)
        server.prepare(restart)
        (killed,) = members.pids
        measured = server.measure(restart, warm_up_s=0, seconds=0)
        assert members.pids != [killed]
        assert server.endpoint(restart.to) == members.endpoints[0]
    assert measured.load.seconds > 0.1
    assert measured.anonymous_mib > 10


def test_a_stall_counts_toward_the_latency_of_all_requests_due_meanwhile() -> None:
    puts = load_workloads()["put-at-a-rate"]
    with ClusterProcess(BREAKABLE) as cluster:
        (member,) = cluster.members
        endpoint = Endpoint(member.endpoint)

        def stall() -> None:
            member.pause()
            Timer(0.6, member.resume).start()

        loop = Loop(
            in_flight=0,
            arrivals_per_s=500,
            connections=2,
            warm_up_s=0.2,
            seconds=1.0,
            on_start=stall,
        )
        load = own_client.run(endpoint, loop, puts.calls(seed=1))
    assert load.operations > 250
    assert load.max_ms > 550
    assert load.p50_ms > 50, "a closed loop would have had one slow call on each connection"


@pytest.mark.etcd
def test_both_stores_respond_alike_to_every_shape(tmp_path, monkeypatch):
    monkeypatch.setattr(shapes, "IDLE_S", 0.05)
    monkeypatch.setattr(shapes, "SETTLING_S", 0.0)
    monkeypatch.setattr(shapes, "WRITES", 2)
    dataset = Dataset(value_bytes=600, keys=600, is_random=True)
    programs = {REFERENCE: reference(None), OURS: KVSTORED}
    costs = list(shapes.measure(list(SHAPES), [dataset], programs, directory=tmp_path, seconds=0))
    assert [cost.shape for cost in costs if cost.server == OURS] == list(SHAPES)
    assert all(cost.cpu_ms > 0 for cost in costs if cost.shape != "idle")
