"""What `kvstore doctor` concludes; and one look at this machine."""

import errno
import json
import os
from collections.abc import Sequence
from pathlib import Path

import pytest
from click.testing import CliRunner
from cryptography.hazmat.primitives.asymmetric import rsa

from kvstore.base.limits import GIB, MIB
from kvstore.cli import doctor_findings as findings
from kvstore.cli.doctor import doctor
from kvstore.cli.doctor_findings import Finding, Grade, MemberSeen
from tests.support.certificate_chains import CA, SERVER_ONLY, issue

FAST, SLOW = [0.001] * 200, [0.001] * 190 + [0.05] * 10
GOOD = MemberSeen(endpoint="a:1", raft_index=9, used_bytes=1, quota_bytes=10)


def bad(found: Sequence[Finding]) -> list[str]:
    return [one.check for one in found if one.grade is Grade.BAD]


@pytest.mark.parametrize(
    ("finding", "grade"),
    [
        (findings.disk(FAST, "/d"), Grade.OK),
        (findings.disk(SLOW, "/d"), Grade.BAD),
        (findings.space(200 * MIB, 300 * MIB, "/d"), Grade.OK),
        (findings.space(5 * GIB, 1000 * GIB, "/d"), Grade.OK),
        (findings.space(GIB, 100 * GIB, "/d"), Grade.BAD),
        (findings.space(100 * MIB, 300 * MIB, "/d"), Grade.BAD),
        (findings.space(0, 300 * MIB, "/d"), Grade.BAD),
        (findings.loop(FAST), Grade.OK),
        (findings.loop([0.2] * 5), Grade.BAD),
        (findings.clock(is_synchronized=True), Grade.OK),
        (findings.clock(is_synchronized=False), Grade.NOTE),
        (findings.clock(is_synchronized=None), Grade.NOTE),
        (findings.files(65536), Grade.OK),
        (findings.files(1024), Grade.BAD),
        (findings.port(2379, None, is_free=True), Grade.OK),
        (findings.port(2379, "pid 1 (etcd)", is_free=False), Grade.BAD),
        (findings.certificate("c.pem", 100), Grade.OK),
        (findings.certificate("c.pem", 3), Grade.BAD),
        (findings.certificate("c.pem", -3), Grade.BAD),
    ],
)
def test_each_look_is_graded_and_what_is_bad_has_its_cure(finding: Finding, grade: Grade) -> None:
    assert finding.grade is grade
    assert bool(finding.fix) or grade is not Grade.BAD


def test_healthy_members_are_good() -> None:
    assert bad(findings.members([GOOD, GOOD])) == []


@pytest.mark.parametrize(
    ("member", "check"),
    [
        (MemberSeen(endpoint="b:1", problem="connection refused"), "members"),
        (MemberSeen(endpoint="b:1", has_leader=False, raft_index=9), "members"),
        (MemberSeen(endpoint="b:1", raft_index=9, used_bytes=9, quota_bytes=10), "quota"),
        (MemberSeen(endpoint="b:1", raft_index=9, alarms=("alarm:NOSPACE",)), "alarms"),
        (MemberSeen(endpoint="b:1", raft_index=9, alarms=("alarm:CORRUPT",)), "alarms"),
        (MemberSeen(endpoint="b:1", raft_index=9, clock_ahead_s=-7.0), "skew"),
        (MemberSeen(endpoint="b:1", raft_index=9, certificate_days=2.0), "certificates"),
        (MemberSeen(endpoint="b:1", raft_index=99_999), "members"),
    ],
)
def test_what_is_wrong_with_a_member_is_found(member: MemberSeen, check: str) -> None:
    found = findings.members([GOOD, member])
    assert bad(found) == [check]
    assert all(one.fix for one in found if one.grade is Grade.BAD)


@pytest.mark.slow
def test_it_measures_this_machine_and_says_so_in_json() -> None:
    ended = CliRunner().invoke(doctor, ["--no-members", "--json"])
    found = json.loads(ended.stdout)
    assert [one["check"] for one in found] == ["disk", "space", "loop", "clock", "files"]
    assert ended.exit_code == any(one["grade"] == "bad" for one in found)


@pytest.mark.slow
def test_certificates_that_members_would_refuse_are_found_before_any_runs(tmp_path: Path) -> None:
    root = issue("root", None, CA)
    peer = issue("peer", root, SERVER_ONLY).files(tmp_path / "peer", [root])
    short_key = rsa.generate_private_key(65537, 1024)
    client = issue("client", root, key=short_key).files(tmp_path / "client", [root])
    flags = [
        *(f"--peer-cert-file={peer.certificate}", f"--peer-key-file={peer.key}"),
        *(f"--peer-trusted-ca-file={peer.trusted_ca}", f"--cacert={client.trusted_ca}"),
        *(f"--cert={client.certificate}", f"--key={client.key}"),
    ]

    ended = CliRunner().invoke(doctor, ["--no-members", *flags])

    assert ended.exit_code == 1
    of_peer, of_client = (line for line in ended.output.splitlines() if "BAD  cert" in line)
    assert "lacks extendedKeyUsage clientAuth" in of_peer
    assert "key too small" in of_client
    assert f"members accept {peer.certificate} as a server certificate" in ended.output


@pytest.mark.slow
def test_an_endpoint_that_is_not_there_is_bad() -> None:
    ended = CliRunner().invoke(doctor, ["--endpoints", "127.0.0.1:1"])
    assert ended.exit_code == 1
    assert "BAD  members: 127.0.0.1:1 does not answer" in ended.output


@pytest.mark.slow
def test_a_data_directory_of_etcd_is_bad(tmp_path: Path) -> None:
    (tmp_path / "member" / "snap").mkdir(parents=True)
    (tmp_path / "member" / "snap" / "db").touch()
    ended = CliRunner().invoke(doctor, ["--no-members", f"--data-dir={tmp_path}"])
    assert ended.exit_code == 1
    assert "BAD  data: no member can start" in ended.output
    assert "kvstorectl snapshot restore" in ended.output


@pytest.mark.slow
def test_a_disk_that_takes_no_write_is_a_finding(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def pwrite(*_: object) -> int:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(os, "pwrite", pwrite)
    ended = CliRunner().invoke(doctor, ["--no-members", f"--data-dir={tmp_path}"])
    assert ended.exit_code == 1
    assert "BAD  disk: cannot write" in ended.output
    assert " space: " in ended.output
