"""How kvstorectl handles rejected watches: its output, its exit code, and whether it continues.

The expected lines and codes are those of etcdctl 3.7.4 with etcd 3.7.4.
"""

import json
import subprocess
import sys
from collections.abc import Iterator

import pytest

from kvstore.wire.pb import rpc_pb2
from tests.conformance.auth_world import PASSWORD, build, enable
from tests.support.clients.any_rpc import AnyRpc
from tests.support.clusters.process import ClusterProcess, Program
from tests.support.tools.ctl_zygote import CtlZygote

pytestmark = pytest.mark.slow

COMPACTED_AT = 4
PERMISSION = "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
NO_NAME = "rpc error: code = InvalidArgument desc = etcdserver: user name is empty"
COMPACTED = "etcdserver: mvcc: required revision has been compacted"
EMPTY = "mvcc: watcher range is empty"
REFUSED = [
    ("reader", "watch x1", PERMISSION),
    ("reader", "watch k m", PERMISSION),
    ("nobody", "watch k1", PERMISSION),
    ("", "watch k1", NO_NAME),
    ("reader", "watch k1 --rev 1", COMPACTED),
    ("reader", "watch k2 k1", EMPTY),
]


@pytest.fixture(scope="module")
def endpoint(candidate: Program) -> Iterator[str]:
    """A store with users and a compacted history; `reader` may read the prefix `k`."""
    with ClusterProcess(candidate, flags=["--bcrypt-cost=4"]) as cluster:
        rpc = AnyRpc(cluster.endpoints[0])
        build(rpc)
        compact = rpc_pb2.CompactionRequest(revision=COMPACTED_AT)
        assert rpc.call("/etcdserverpb.KV/Compact", compact).code == "OK"
        enable(rpc)
        rpc.close()
        yield cluster.endpoints[0]


def command(endpoint: str, user: str, line: str) -> list[str]:
    login = ["--user", f"{user}:{PASSWORD}"] if user else []
    return ["--endpoints", endpoint, *login, *line.split()]


def test_a_rejected_watch_prints_the_reason_in_one_line_and_exits_with_5(endpoint: str) -> None:
    with CtlZygote() as shell:
        output = [shell.run(command(endpoint, user, line), None) for user, line, _ in REFUSED]
    assert output == [
        (5, f"watch was canceled ({reason})\nError: watch is canceled by the server\n")
        for _, _, reason in REFUSED
    ]


@pytest.mark.parametrize(("line", "compacted_at"), [("k1 --rev 1", COMPACTED_AT), ("x1", 0)])
def test_json_output_includes_the_compact_revision(
    endpoint: str, line: str, compacted_at: int
) -> None:
    with CtlZygote() as shell:
        code, output = shell.run(command(endpoint, "reader", f"watch {line} -w json"), None)
    response = json.loads(output.splitlines()[0])
    del response["Header"]  # for compacted history, etcd's header has its ids
    assert (code, response) == (
        5,
        {
            "Events": None,
            "CompactRevision": compacted_at,
            "Canceled": True,
            "Created": False,
            "CancelReason": "",
        },
    )


def test_an_interactive_session_continues_after_rejected_watches(endpoint: str) -> None:
    words = [sys.executable, "-m", "kvstore.cli.control"]
    with subprocess.Popen(
        [*words, *command(endpoint, "reader", "watch -i")],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as session:
        assert session.stdin is not None
        assert session.stdout is not None
        for user, line, reason in REFUSED:
            if user != "reader":
                continue
            session.stdin.write(line + "\n")
            session.stdin.flush()
            assert session.stdout.readline() == f"watch was canceled ({reason})\n"
        session.stdin.write(f"watch k2 --rev {COMPACTED_AT}\n")
        session.stdin.flush()
        assert [session.stdout.readline() for _ in range(3)] == ["PUT\n", "k2\n", "v\n"]
        rest, _ = session.communicate(timeout=60)
    assert (session.returncode, rest) == (3, "Error: error reading watch request line: EOF\n")
