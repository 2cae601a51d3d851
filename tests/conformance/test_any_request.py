"""Fuzzed requests get the same responses as from etcd.

The responses of etcd 3.7.4 are recorded, so two thousand requests take seconds. To compare with a
live etcd, run `python -m tests.conformance.any_request`. After changing the generator, record
again:

    python -c 'from tests.conformance.test_any_request import record; record("/path/to/etcd")'
"""

import gzip
import json
import zlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.conformance.any_request.comparison import FLAGS, run_series, series, shown
from tests.conformance.any_request.differences import explained
from tests.conformance.any_request.generator import Request
from tests.conformance.any_request.servers import Server
from tests.support.clusters.process import ClusterProcess, Program

pytestmark = pytest.mark.slow

COUNT = 2000
RECORDED = Path(__file__).parent / "recorded" / "any_request_3_7_4.json.gz"


def run_requests(program: Program) -> Iterator[tuple[str, Request, tuple[str, str]]]:
    """Run the requests on a fresh server; yield each one's position, request and outcome."""
    with ClusterProcess(program, flags=FLAGS) as cluster:
        server = Server(cluster.endpoints[0])
        for seed in series("recorded", COUNT):
            for number, (request, (result,)) in enumerate(run_series((server,), seed)):
                yield f"{seed}#{number}", request, shown(request, result)
        server.close()
        assert "a request failed" not in cluster.members[0].log()


def digest(request: Request) -> int:
    return zlib.crc32(f"{request.caller} {request.path} ".encode() + request.body)


def record(etcd: str) -> None:
    """Record the responses of a real etcd."""
    rows = [
        [where, digest(request), *decision]
        for where, request, decision in run_requests(Program(name="etcd", command=(etcd,)))
    ]
    RECORDED.write_bytes(gzip.compress(json.dumps(rows).encode(), mtime=0))


def test_any_request_gets_the_same_response_as_from_etcd_3_7(candidate: Program) -> None:
    rows = json.loads(gzip.decompress(RECORDED.read_bytes()))
    assert len(rows) == COUNT
    differing = []
    for (where, request, ours), (_, known, *theirs) in zip(
        run_requests(candidate), rows, strict=True
    ):
        assert digest(request) == known, f"{where} is not what was recorded: see {__name__}.record"
        if ours != tuple(theirs) and not explained(request, (theirs[0], theirs[1]), ours):
            differing.append((where, request, theirs, ours))
    assert differing == []
