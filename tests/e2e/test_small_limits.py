"""A limit under which a member cannot work is explained in one line."""

import resource
import subprocess
import sys
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from kvstore.base.errors import RpcError
from kvstore.base.limits import GIB
from kvstore.testing import KVSTORED, Cluster, MemberDidNotStart
from tests.support.features import needs_proc

pytestmark = [pytest.mark.slow, needs_proc]
FEW_ADDRESSES = "-v 4000000"


def limited(limit: str, *command: str) -> tuple[str, ...]:
    return ("sh", "-c", f'ulimit {limit}; exec "$@"', "sh", *command)


@pytest.mark.parametrize("limit", [FEW_ADDRESSES, "-n 70"])
def test_a_member_names_the_limit(tmp_path: Path, limit: str) -> None:
    program = replace(KVSTORED, command=limited(limit, *KVSTORED.command))
    cluster = Cluster(program=program, directory=tmp_path)
    with closing(cluster):
        with pytest.raises(MemberDidNotStart, match="exited with 1"):
            cluster.start()
        assert "Traceback" not in cluster.logs()
        assert f"ulimit {limit[:2]}" in cluster.logs(1)


def test_a_defragmentation_or_a_restore_that_cannot_map_fails_alone(tmp_path: Path) -> None:
    control = (sys.executable, "-m", "kvstore.cli.control", "snapshot")
    with Cluster() as cluster, cluster.client() as client:
        (member,) = cluster.members
        resource.prlimit(member.pid, resource.RLIMIT_AS, (80 * GIB, 80 * GIB))
        with pytest.raises(RpcError, match="space exceeded"):
            client.defragment(member.endpoint)
        client.put("key", "value")
        save = (*control, "save", "backup", "--endpoints", member.endpoint, "--dial-timeout=60s")
        subprocess.run(save, cwd=tmp_path, check=True)
        assert "ulimit -v" in member.log()
    for words in (("restore", "backup"), ("convert", "backup", "converted")):
        command = limited("-v 2000000", *control, *words)
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
        (line,) = done.stderr.splitlines()
        assert "ulimit -v" in line
