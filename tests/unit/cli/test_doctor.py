"""The findings of `kvstore doctor`, from given measurements and from this machine."""

import errno
import json
import os
import socket
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner
from cryptography.hazmat.primitives.asymmetric import rsa

from kvstore.backend.damage import Damage
from kvstore.base.limits import GIB, MIB
from kvstore.cli import doctor as command
from kvstore.cli import doctor_findings as findings
from kvstore.cli.doctor import doctor
from kvstore.cli.doctor_findings import Finding, Grade, MemberReport
from kvstore.cli.doctor_peers import of_peer_ports
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.session import Session
from kvstore.ctl.settings import settings_from
from kvstore.local.tls_directory import TlsDirectory
from kvstore.wire.pb import rpc_pb2
from tests.support.ports import free_ports
from tests.support.tls.certificate_chains import CA, SERVER_ONLY, issue
from tests.support.tls.files import released_directory

FAST, SLOW = [0.001] * 200, [0.001] * 190 + [0.05] * 10
GOOD = MemberReport(endpoint="a:1", raft_index=9, used_bytes=1, quota_bytes=10)


def bad(found: Sequence[Finding]) -> list[str]:
    return [finding.check for finding in found if finding.grade is Grade.BAD]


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
        (findings.peer_port("u", "c.pem", is_accepted=False, has_hosts=False), Grade.OK),
        (findings.peer_port("u", "c.pem", is_accepted=True, has_hosts=False), Grade.BAD),
        (findings.peer_port("u", "c.pem", is_accepted=True, has_hosts=True), Grade.NOTE),
        (findings.certificate("c.pem", 100), Grade.OK),
        (findings.certificate("c.pem", 3), Grade.BAD),
        (findings.certificate("c.pem", -3), Grade.BAD),
    ],
)
def test_each_measurement_is_graded_and_bad_ones_suggest_a_fix(
    finding: Finding, grade: Grade
) -> None:
    assert finding.grade is grade
    assert bool(finding.fix) or grade is not Grade.BAD


def test_healthy_members_have_no_bad_findings() -> None:
    assert bad(findings.members([GOOD, GOOD])) == []


@pytest.mark.parametrize(
    ("member", "check"),
    [
        (MemberReport(endpoint="b:1", problem="connection refused"), "members"),
        (MemberReport(endpoint="b:1", has_leader=False, raft_index=9), "members"),
        (MemberReport(endpoint="b:1", raft_index=9, used_bytes=9, quota_bytes=10), "quota"),
        (MemberReport(endpoint="b:1", raft_index=9, alarms=("alarm:NOSPACE",)), "alarms"),
        (MemberReport(endpoint="b:1", raft_index=9, alarms=("alarm:CORRUPT",)), "alarms"),
        (MemberReport(endpoint="b:1", raft_index=9, clock_ahead_s=-7.0), "skew"),
        (MemberReport(endpoint="b:1", raft_index=9, certificate_days=2.0), "certificates"),
        (MemberReport(endpoint="b:1", raft_index=99_999), "members"),
    ],
)
def test_each_member_problem_is_reported(member: MemberReport, check: str) -> None:
    found = findings.members([GOOD, member])
    assert bad(found) == [check]
    assert all(finding.fix for finding in found if finding.grade is Grade.BAD)


@pytest.mark.slow
def test_the_machine_checks_are_reported_as_json() -> None:
    ended = CliRunner().invoke(doctor, ["--no-members", "--json"])
    found = json.loads(ended.stdout)
    assert [finding["check"] for finding in found] == ["disk", "space", "loop", "clock", "files"]
    assert ended.exit_code == any(finding["grade"] == "bad" for finding in found)


@pytest.mark.slow
def test_certificates_that_members_would_reject_are_reported_offline(tmp_path: Path) -> None:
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
def test_an_unreachable_endpoint_is_bad() -> None:
    ended = CliRunner().invoke(doctor, ["--endpoints", "127.0.0.1:1"])
    assert ended.exit_code == 1
    assert "BAD  members: 127.0.0.1:1 does not respond" in ended.output


@pytest.mark.slow
def test_a_data_directory_of_etcd_is_bad(tmp_path: Path) -> None:
    (tmp_path / "member" / "snap").mkdir(parents=True)
    (tmp_path / "member" / "snap" / "db").touch()
    ended = CliRunner().invoke(doctor, ["--no-members", f"--data-dir={tmp_path}"])
    assert ended.exit_code == 1
    assert "BAD  data: no member can start" in ended.output
    assert "kvstorectl snapshot restore" in ended.output


@pytest.mark.slow
def test_a_full_disk_is_a_finding(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def pwrite(*_: object) -> int:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(os, "pwrite", pwrite)
    ended = CliRunner().invoke(doctor, ["--no-members", f"--data-dir={tmp_path}"])
    assert ended.exit_code == 1
    assert "BAD  disk: cannot write" in ended.output
    assert " space: " in ended.output


@pytest.mark.parametrize(
    ("version", "supported", "grade", "words"),
    [
        (2, (2, 2), Grade.OK, "the cluster version is 2"),
        (1, (2, 2), Grade.NOTE, "all members support 2"),
        (1, (2, 1), Grade.NOTE, "version 2 is not supported by b"),
        (2, (2, 1), Grade.BAD, "too new for b"),
    ],
)
def test_the_cluster_version_is_compared_with_what_the_members_support(
    version: int, supported: tuple[int, int], grade: Grade, words: str
) -> None:
    members = tuple(zip("ab", supported, strict=True))
    seen = MemberReport(endpoint="a:1", cluster_version=version, versions_supported=members)
    (found,) = [finding for finding in findings.members([GOOD, seen]) if finding.check == "version"]
    assert found.grade is grade
    assert words in found.text


def test_a_repair_is_reported_once_and_is_bad_while_it_waits() -> None:
    metrics = (
        "# TYPE kvstore_member_repair gauge\n"
        'kvstore_member_repair{member="a1",state="waiting"} 1.0\n'
        'kvstore_member_repair{member="b2",state="catching_up"} 1.0\n'
    )
    report = MemberReport(endpoint="a:1", repairs=findings.repairs_in(metrics))
    found = [finding for finding in findings.members([report, report]) if finding.check == "repair"]
    assert [(finding.grade, finding.text.split()[1]) for finding in found] == [
        (Grade.BAD, "a1"),
        (Grade.NOTE, "b2"),
    ]


@pytest.mark.slow
@pytest.mark.parametrize(("copies", "grade"), [(1, "note"), (5, "bad")])
def test_files_that_repairs_set_aside_are_reported(tmp_path: Path, copies: int, grade: str) -> None:
    for number in range(copies):
        (tmp_path / "member" / "set-aside" / str(number)).mkdir(parents=True)
    result = CliRunner().invoke(doctor, ["--no-members", "--json", "--data-dir", str(tmp_path)])
    assert [
        finding["grade"] for finding in json.loads(result.stdout) if finding["check"] == "repair"
    ] == [grade]


def test_a_keyspace_that_is_marked_as_damaged_is_bad(tmp_path: Path) -> None:
    keyspace = tmp_path / "member" / "keyspace.1"
    keyspace.mkdir(parents=True)
    Damage(keyspace).found("a wrong checksum")
    (found,) = command._of_repairs(tmp_path)
    assert (found.grade, found.text.endswith("data.mdb: a wrong checksum")) == (Grade.BAD, True)


def test_a_member_without_a_leader_is_diagnosed_though_the_login_fails(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def exchange(*_: object) -> None:
        raise Stop(Exit.ERROR, "context deadline exceeded")

    metrics = 'etcd_server_has_leader 0\nkvstore_member_repair{member="a1",state="waiting"} 1\n'
    monkeypatch.setattr(Session, "exchange", exchange)
    monkeypatch.setattr(command, "_metrics", lambda *_: metrics)
    report = command._probe(Session(settings_from({"endpoints": "a:1"})), "a:1")
    assert [finding.text for finding in findings.members([report])] == [
        "a:1 has no leader",
        "member a1 has lost its data, and waits to be replaced",
    ]


def test_a_peer_port_that_cannot_be_reached_is_not_taken_for_secure(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    released_directory(tmp_path)
    settings = settings_from({"endpoints": "a:1", **TlsDirectory(tmp_path).client()})
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        urls = [f"https://127.0.0.1:{closed.getsockname()[1]}"]
        listed = rpc_pb2.MemberListResponse(members=[rpc_pb2.Member(peerURLs=urls)])
        monkeypatch.setattr(Session, "exchange", lambda *_: listed)
        (found,) = of_peer_ports(Session(settings), "a:1")
    assert found.grade is Grade.NOTE
    assert f"cannot reach {urls[0]}" in found.text


def test_members_of_different_clusters_are_bad() -> None:
    one, other = replace(GOOD, cluster_id=0xA), replace(GOOD, endpoint="b:1", cluster_id=0xB)
    assert bad(findings.members([one, one, GOOD])) == []
    (found,) = [each for each in findings.members([one, other]) if each.grade is Grade.BAD]
    assert found.text.endswith("different clusters: a:1 to a, b:1 to b")


def backup_metrics(active: int, lag_s: float = 0, revision: str = "0") -> str:
    return (
        f"etcd_server_has_leader 1\nkvstore_backup_active {active}\n"
        f"kvstore_backup_lag_seconds {lag_s}\nkvstore_backup_revision {revision}\n"
    )


NO_TARGET = "etcd_server_has_leader 1\n"


@pytest.mark.parametrize(
    ("metrics", "expected"),
    [
        ([NO_TARGET, NO_TARGET], []),
        ([backup_metrics(0), ""], []),
        ([backup_metrics(0), NO_TARGET], [(Grade.BAD, "no --backup-target on m1")]),
        ([backup_metrics(1, 0.5, "1.000000142e+09")], [(Grade.OK, "revision 1000000142,")]),
        ([backup_metrics(1, 61, "7"), backup_metrics(0)], [(Grade.BAD, "61 s behind")]),
        ([backup_metrics(1, 2)], [(Grade.NOTE, "no known full backup")]),
    ],
)
def test_the_backup_is_graded(metrics: list[str], expected: list[tuple[Grade, str]]) -> None:
    seen = [
        MemberReport(endpoint=f"m{number}", backup=findings.backup_in(text))
        for number, text in enumerate(metrics)
    ]
    found = [finding for finding in findings.members(seen) if finding.check == "backup"]
    for finding, (grade, words) in zip(found, expected, strict=True):
        assert (finding.grade, words in finding.text) == (grade, True), finding


@pytest.mark.parametrize("flag", ["--cacert", "--cert"])
@pytest.mark.parametrize("name", ["junk", "missing"])
def test_an_unreadable_certificate_is_a_finding(
    flag: str, name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(command, "_of_machine", lambda *_: [])
    (tmp_path / "junk").write_text("junk")
    flags = [f"--endpoints=127.0.0.1:{free_ports(1)[0]}", f"{flag}={tmp_path / name}"]
    ended = CliRunner().invoke(doctor, flags, catch_exceptions=False)
    assert ended.exit_code == 1
    assert f"BAD  certificates: {tmp_path / name} cannot be read" in ended.output
    assert "BAD  members: not checked" in ended.output


def test_a_refused_request_is_a_note(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise Stop(Exit.ERROR, "etcdserver: permission denied")

    monkeypatch.setattr(Session, "exchange", refuse)
    monkeypatch.setattr(Session, "connection", refuse)
    endpoint = f"127.0.0.1:{free_ports(1)[0]}"
    session = Session(settings_from({"endpoints": endpoint, "cert": "a.pem", "key": "a-key.pem"}))
    for finding in (command._of_usage(session, endpoint), *of_peer_ports(session, endpoint)):
        assert finding.grade is Grade.NOTE
        assert finding.text.endswith("permission denied")


@pytest.mark.parametrize("difference", [{"leader": 2}, {"members": (2,)}, {"history": "b"}])
def test_endpoints_with_leaders_must_agree(difference) -> None:
    first = replace(GOOD, leader=1, members=(1,), history="a")
    second = replace(first, endpoint="b:1", **difference)
    (found,) = [each for each in findings.members([first, second]) if each.grade is Grade.BAD]
    assert f"disagree on the {next(iter(difference))}: a:1 has" in found.text
    assert not bad(findings.members([first, replace(second, leader=0)]))
