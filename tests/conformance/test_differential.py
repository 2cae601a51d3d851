"""Runs generated operations on etcd and on our server; see `tests.conformance.differential`."""

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from kvstore.wire.pb import rpc_pb2
from tests.conformance.differential.differences import COUNTED, Allowed
from tests.conformance.differential.errors import (
    OCCURRENCES_MIN,
    SERVED_ERRORS,
)
from tests.conformance.differential.operations import OpenWatch, Operation, Unary
from tests.conformance.differential.ranges import RangeGenerator
from tests.conformance.differential.runner import Run
from tests.conformance.differential.statistics import Statistics
from tests.support.clients.target import Target
from tests.support.clusters.process import ClusterProcess, Program
from tests.support.readme import ROOT

pytestmark = [pytest.mark.etcd, pytest.mark.slow, pytest.mark.timeout(1800)]

FULL_OPERATIONS = 20_000
SMALL_OPERATIONS = 600
FULL_RANGES = 3000
SMALL_RANGES = 400
SERVERS_ARE_COMPILED = any(
    any(Path(entry).glob("kvstore__mypyc.*"))
    for entry in os.environ.get("PYTHONPATH", "").split(os.pathsep)
)
"""As in `make test-all`. The tests themselves always import the sources."""


@contextmanager
def target_of(name: str, program: Program, members: int) -> Iterator[Target]:
    """A fresh cluster and connections to it."""
    with ClusterProcess(program, members) as cluster:
        target = Target(name, cluster.endpoints)
        try:
            target.wait_until_versions_are_decided()
            yield target
        finally:
            target.close()


@contextmanager
def running(
    reference: Program, candidate: Program, members: int, statistics: Statistics
) -> Iterator[Run]:
    """Two fresh clusters and a run over them."""
    with ExitStack() as stack:
        theirs = stack.enter_context(target_of("reference", reference, members))
        ours = stack.enter_context(target_of("candidate", candidate, members))
        is_itself = reference == candidate
        run = Run(theirs, ours, statistics, is_compared_with_itself=is_itself)
        stack.callback(run.close)
        yield run


@pytest.mark.parametrize("members", [1, 3])
def test_generated_operations_have_the_same_responses_and_hashes(
    reference_etcd: Program, candidate: Program, members: int, *, full: bool
) -> None:
    operations = int(
        os.environ.get("KVSTORE_DIFFERENTIAL_OPS", FULL_OPERATIONS if full else SMALL_OPERATIONS)
    )
    seed = int(os.environ.get("KVSTORE_DIFFERENTIAL_SEED", members))
    statistics = Statistics()
    with running(reference_etcd, candidate, members, statistics) as run:
        try:
            run.run(seed, operations)
        finally:
            print(statistics.report())
        if operations >= FULL_OPERATIONS:
            rare = {
                text: n
                for text in SERVED_ERRORS
                if (n := statistics.errors[text]) < OCCURRENCES_MIN
            }
            assert statistics.fragmented_responses >= OCCURRENCES_MIN
            assert not rare, f"errors met fewer than {OCCURRENCES_MIN} times: {rare}"
            unmet = {
                entry.name
                for entry in run.differences
                if not statistics.differences[entry] and entry in COUNTED
            }
            assert not unmet, f"entries of the table of differences that nothing exercised: {unmet}"


@pytest.mark.parametrize("build", ["compiled", "plain"] if SERVERS_ARE_COMPILED else ["plain"])
def test_generated_ranges_over_many_keys_have_the_same_responses(
    reference_etcd: Program, candidate: Program, build: str, *, full: bool
) -> None:
    if build == "plain":
        candidate = replace(
            candidate, environment={**candidate.environment, "PYTHONPATH": str(ROOT)}
        )
    operations = int(
        os.environ.get("KVSTORE_DIFFERENTIAL_OPS", FULL_RANGES if full else SMALL_RANGES)
    )
    seed = int(os.environ.get("KVSTORE_DIFFERENTIAL_SEED", build == "plain"))
    with running(reference_etcd, candidate, 1, Statistics()) as run:
        run.run(seed, operations, partial(RangeGenerator, long_keys_after=operations // 3))


def _unary(rpc: str, request: object) -> Operation:
    assert isinstance(
        request,
        rpc_pb2.RangeRequest
        | rpc_pb2.CompactionRequest
        | rpc_pb2.HashKVRequest
        | rpc_pb2.PutRequest
        | rpc_pb2.TxnRequest,
    )
    return Unary(rpc=rpc, request=request, member=0)


FRESH_STORE: tuple[Operation, ...] = (
    _unary("Range", rpc_pb2.RangeRequest(key=b"\0", range_end=b"\0")),
    _unary("Range", rpc_pb2.RangeRequest(key=b"a", revision=1)),
    _unary("Range", rpc_pb2.RangeRequest(key=b"a", revision=2)),
    _unary("HashKV", rpc_pb2.HashKVRequest()),
    _unary("HashKV", rpc_pb2.HashKVRequest(revision=1)),
    _unary("HashKV", rpc_pb2.HashKVRequest(revision=2)),
    _unary("Txn", rpc_pb2.TxnRequest()),
    OpenWatch(stream=0, request=rpc_pb2.WatchCreateRequest(key=b"a", start_revision=1)),
    _unary("Compact", rpc_pb2.CompactionRequest(revision=-1)),
    _unary("Compact", rpc_pb2.CompactionRequest(revision=0)),
    _unary("Compact", rpc_pb2.CompactionRequest(revision=0)),
    _unary("HashKV", rpc_pb2.HashKVRequest()),
    _unary("Compact", rpc_pb2.CompactionRequest(revision=1)),
    _unary("Compact", rpc_pb2.CompactionRequest(revision=1)),
    _unary("Compact", rpc_pb2.CompactionRequest(revision=2)),
    _unary("Put", rpc_pb2.PutRequest(key=b"a", value=b"first")),
    _unary("Put", rpc_pb2.PutRequest(key=b"a", value=b"first")),
    _unary("Range", rpc_pb2.RangeRequest(key=b"a", revision=1)),
    _unary("HashKV", rpc_pb2.HashKVRequest()),
)


def test_a_fresh_store_gives_the_same_first_responses(
    reference_etcd: Program, candidate: Program
) -> None:
    with running(reference_etcd, candidate, 1, Statistics()) as run:
        for operation in FRESH_STORE:
            run.step(operation)


def test_the_reference_does_not_differ_from_itself(reference_etcd: Program) -> None:
    """Checks that the harness has no false positives."""
    with running(reference_etcd, reference_etcd, 1, Statistics()) as run:
        assert run.differences == frozenset[Allowed]()
        run.run(seed=0, operations=SMALL_OPERATIONS)
