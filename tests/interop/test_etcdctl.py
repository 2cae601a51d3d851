"""etcdctl 3.7 has the same output and exit codes against every endpoint of etcd and of kvstore."""

from collections.abc import Sequence

import pytest

from tests.conformance.etcdctl_script import SCRIPT, Step
from tests.conformance.etcdctl_session import transcript
from tests.interop.conftest import RealEtcd, Table
from tests.interop.format_script import FORMAT_SCRIPT
from tests.interop.masks import differing, masked_transcript
from tests.support.clusters.process import ClusterProcess, Program

pytestmark = [pytest.mark.etcd, pytest.mark.slow]


@pytest.mark.parametrize("member", [0, 1, 2])
@pytest.mark.parametrize("script", [SCRIPT, FORMAT_SCRIPT], ids=["session", "formats"])
def test_etcdctl_prints_the_same_against_every_endpoint(
    real_etcd: RealEtcd, candidate: Program, table: Table, member: int, script: Sequence[Step]
) -> None:
    transcripts = []
    for program in (real_etcd.server, candidate):
        with ClusterProcess(program, 3) as cluster:
            lines = transcript([real_etcd.client], cluster.endpoints[member], script)
            transcripts.append(masked_transcript(lines))
    differences = differing(*transcripts)
    name = "session" if script is SCRIPT else "all formats"
    table.add(
        f"etcdctl, {name}, endpoint {member} of 3",
        compared=len(script),
        differing=len(differences),
    )
    assert not differences, "\n".join(differences)
