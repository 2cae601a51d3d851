"""The shapes' datasets, the comparison of responses, and the tables."""

from dataclasses import replace

import pytest
from click.testing import CliRunner

from kvstore.wire.pb import rpc_pb2
from kvstore_bench.cli import bench
from kvstore_bench.drivers import LoadFailed
from kvstore_bench.shapes.dataset import Dataset, Prefix
from kvstore_bench.shapes.meter import Memory
from kvstore_bench.shapes.run import Cost, require_equal_responses
from kvstore_bench.shapes.session import digest
from kvstore_bench.shapes.tables import Tables

SMALL = Dataset(value_bytes=100, keys=300, is_random=True)


def cost(server, cpu_ms, *, shape="list", dataset=SMALL, response="same"):
    return Cost(
        shape=shape,
        dataset=dataset,
        server=server,
        cpu_ms=cpu_ms,
        wall_ms=1.0,
        repetitions=1,
        memory=Memory(40.0, 52.0, 7.0),
        response=response,
    )


@pytest.mark.parametrize("is_random", [False, True])
def test_every_key_is_written_once_and_the_oldest_and_newest_have_no_ties(is_random):
    txns = list(replace(SMALL, is_random=is_random).writes(Prefix.OBJECTS))
    keys = [op.request_put.key for txn in txns for op in txn.success]
    assert sorted(keys) == [Prefix.OBJECTS.key(number) for number in range(300)]
    assert (keys != sorted(keys)) == is_random
    assert [len(txn.success) for txn in txns] == [1, 100, 100, 97, 1, 1]


def test_responses_may_differ_only_in_what_identifies_the_member():
    def listed(member, revision=5, value=b"v"):
        header = rpc_pb2.ResponseHeader(member_id=member, raft_term=member, revision=revision)
        return digest([rpc_pb2.RangeResponse(header=header, kvs=[{"value": value}])])

    assert listed(1) == listed(2)
    assert len({listed(1), listed(1, revision=6), listed(1, value=b"w")}) == 3
    as_json = digest([b'{"header": {"member_id": "1"}, "count": "2"}'])
    assert as_json == digest([b'{"count":"2","header":{"member_id":"2"}}'])
    assert as_json != digest([b'{"count":"3","header":{"member_id":"1"}}'])


def test_different_responses_fail_the_run():
    other = replace(SMALL, value_bytes=1024)
    require_equal_responses([cost("etcd", 1), cost("etcd", 1, dataset=other, response="longer")])
    with pytest.raises(LoadFailed, match="etcd and kvstore responded differently to list"):
        require_equal_responses([cost("etcd", 1), cost("kvstore", 1, response="wrong")])


def test_the_worst_dataset_decides_a_goal_and_grown_ones_have_their_own_table():
    ordered, grown = replace(SMALL, is_random=False), replace(SMALL, keys=3000)
    times = {ordered: (10, 4), SMALL: (10, 6), grown: (100, 120)}
    tables = Tables(
        [
            cost(server, cpu_ms, dataset=dataset)
            for dataset, sides in times.items()
            for server, cpu_ms in zip(("etcd", "kvstore"), sides, strict=True)
        ]
    )
    assert "| list | 0.40x (4.00 / 10.0) | 0.60x (6.00 / 10.0) | 0.5x | missed |" in tables.text()
    assert "| list | 20.0x / 10.0x |" in tables.text()
    assert "| kvstore | 40 | 52 | 7 | 12 (`list`) |" in tables.text()
    assert tables.missed_goals() == ["list, 0.5x: 0.60x"]


@pytest.mark.parametrize(
    ("words", "why"),
    [
        (["lsit"], "unknown shape lsit; see --list"),
        (["--kvstored", "/"], "neither an executable nor a checkout"),
        (["--no-etcd", "--check-goals"], "--check-goals needs etcd"),
    ],
)
def test_wrong_arguments_are_refused(words, why):
    result = CliRunner().invoke(bench, ["shapes", *words])
    assert result.exit_code == 2
    assert why in result.output
