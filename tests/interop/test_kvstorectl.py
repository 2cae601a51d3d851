"""`kvstorectl` and etcdctl 3.7 print the same bytes for the same commands on the same server."""

import re
import shlex
import subprocess
import sys
from collections.abc import Sequence

import pytest

from kvstore.client import Client
from tests.conformance.etcdctl_script import SCRIPT, Step
from tests.conformance.etcdctl_session import transcript
from tests.interop.conftest import RealEtcd, Table
from tests.interop.format_script import FORMAT_SCRIPT
from tests.interop.masks import Line, differing, masked_transcript
from tests.support.clusters.process import ClusterProcess, Program

pytestmark = [pytest.mark.etcd, pytest.mark.slow]

OURS = (sys.executable, "-m", "kvstore.cli.control")

READS = (
    "get a",
    "get a --prefix",
    "get a a/c",
    "get a --from-key --limit 2",
    "get a --prefix --keys-only",
    "get a --prefix --hex",
    "get raw",
    "get raw --hex",
    "get nothing",
    "get a --rev 2",
    "get a --rev 99",
    "get a --prefix --order DESCEND --sort-by MODIFY",
    "get a --prefix --min-mod-rev 3",
    "get a --prefix --max-create-rev 2",
    "get a --prefix --count-only",
    "member list",
    "member list --hex",
    "member list --consistency s",
    "endpoint status",
    "endpoint status --hex",
    "endpoint status --cluster",
    "endpoint hashkv",
    "endpoint hashkv --rev 3",
    "endpoint health",
    "alarm list",
    "lease list",
    "lease list --hex",
    "lease timetolive 77",
    "lease timetolive 77 --keys",
)
ADMINISTRATION = (
    "user add ann:secret",
    "user add ann:again",
    "user add machine --no-password",
    "role add reader",
    "role grant-permission reader read a --prefix",
    "role grant-permission reader write b",
    "role grant-permission reader readwrite c d",
    "role grant-permission reader read e --from-key",
    "role grant-permission reader read '' --prefix",
    "role grant-permission reader read z a",
    "role get reader",
    "role list",
    "user grant-role ann reader",
    "user get ann",
    "user get ann --detail",
    "user list",
    "user revoke-role ann reader",
    "role revoke-permission reader a --prefix",
    "role revoke-permission reader b",
    "role revoke-permission reader e --from-key",
    "role revoke-permission reader nothing",
    "role delete reader",
    "user delete ann",
    "user delete machine",
    "auth enable",
    "member remove 1",
    "member promote 1ffffffffffffffff",
    "move-leader 1",
)
"""Leaves the store as it found it, so that it can be repeated."""
FORMATS = ("simple", "json", "fields", "table", "protobuf")

_TOOK = re.compile(r'(took = )\S+|("took":)"[^"]*"|("Took" : )\S+|(│ +true │ +)[\d.]+m?s'.encode())
_RULE = re.compile("(?:─){3,}| {2,}".encode())


def printed(command: Sequence[str], endpoint: str, arguments: Sequence[str]) -> tuple[bytes, ...]:
    """Return standard output, the error lines, and the exit code."""
    done = subprocess.run(
        [*command, "--endpoints", endpoint, *arguments],
        capture_output=True,
        stdin=subprocess.DEVNULL,
        timeout=120,
        check=False,
    )
    complaints = [line for line in done.stderr.splitlines() if not line.startswith(b'{"level"')]
    output = _TOOK.sub(rb"\1\2\3\4TIME", done.stdout)
    if arguments[:2] == ["endpoint", "health"]:
        output = _RULE.sub(b" ", output)  # column widths depend on the measured time
    return output, *complaints, b"%d" % done.returncode


def _store_some(client: str, endpoint: str) -> None:
    for arguments in (
        ["put", "a", "1"],
        ["put", "a/b", 'x "é" \\'],
        ["put", "a", "2"],
        ["put", "raw", "\udcff\x01\n\t"],
        ["put", "a/c", ""],
    ):
        subprocess.run([client, "--endpoints", endpoint, *arguments], check=True, text=False)


@pytest.mark.timeout(900)
@pytest.mark.parametrize("server", ["etcd 3.7", "ours"])
def test_read_commands_print_the_same_bytes_in_every_format(
    real_etcd: RealEtcd, candidate: Program, table: Table, server: str
) -> None:
    program = candidate if server == "ours" else real_etcd.server
    differences = []
    compared = 0
    with ClusterProcess(program) as cluster:
        endpoint = cluster.endpoints[0]
        _store_some(real_etcd.client, endpoint)
        for command in READS:
            for form in FORMATS:
                if command.startswith("lease") and form == "protobuf":
                    continue  # etcdctl prints only the header, which is useless
                compared += 1
                arguments = [*command.split(), "-w", form]
                theirs = printed([real_etcd.client], endpoint, arguments)
                ours = printed(OURS, endpoint, arguments)
                if theirs != ours:
                    differences.append(f"{command} -w {form}\n  {theirs!r}\n  {ours!r}")
    table.add(
        f"kvstorectl, reads in all formats, on {server}",
        compared=compared,
        differing=len(differences),
    )
    assert not differences, "\n".join(differences)


@pytest.mark.timeout(900)
@pytest.mark.parametrize("form", ["simple", "json", "fields"])
def test_administration_prints_the_same_bytes(real_etcd: RealEtcd, form: str) -> None:
    with ClusterProcess(real_etcd.server, flags=["--bcrypt-cost", "4"]) as cluster:
        theirs, ours = (
            {
                line: printed(command, cluster.endpoints[0], [*shlex.split(line), "-w", form])
                for line in ADMINISTRATION
            }
            for command in ([real_etcd.client], OURS)
        )
        assert ours == theirs
        with Client(cluster.endpoints) as client:
            words = ["move-leader", f"{client.status().leader:x}", "-w", form]
        endpoint = cluster.endpoints[0]
        assert printed(OURS, endpoint, words) == printed([real_etcd.client], endpoint, words)


@pytest.mark.timeout(900)
@pytest.mark.parametrize("script", [SCRIPT, FORMAT_SCRIPT], ids=["session", "formats"])
def test_a_session_prints_what_it_prints_with_etcdctl(
    real_etcd: RealEtcd, table: Table, script: Sequence[Step]
) -> None:
    transcripts: list[list[Line]] = []
    for command in ([real_etcd.client], list(OURS)):
        with ClusterProcess(real_etcd.server) as cluster:
            lines = transcript(command, cluster.endpoints[0], script)
            transcripts.append(masked_transcript(lines))
    differences = differing(*transcripts)
    name = "session" if script[0] is SCRIPT[0] else "all formats"
    table.add(f"kvstorectl, {name}, on etcd 3.7", compared=len(script), differing=len(differences))
    assert not differences, "\n".join(differences)
