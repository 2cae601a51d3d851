"""What the test kit says when a tool is missing or refuses, or a server misbehaves."""

import os

import pytest

from kvstore import testing
from kvstore.testing import Cluster, FaultUnavailable, MemberDidNotStart, member_clock, ports
from kvstore.testing.chaos.console import CommandRefused, Console
from kvstore.testing.program import Program
from kvstore.testing.slow_disk import slow_disk
from kvstore.testing.waiting import wait_until_async

SILENT = Program(name="silent", command=("sh", "-c", "echo starting; exec sleep 600"))


@pytest.fixture
def tools(tmp_path, monkeypatch):
    """Return an empty directory that replaces PATH."""
    (directory := tmp_path / "bin").mkdir()
    monkeypatch.setenv("PATH", str(directory))
    return directory


def add_refusing_tool(file):
    file.write_text("#!/bin/sh\necho 'not permitted here' >&2; exit 1\n")
    file.chmod(0o700)


@pytest.mark.parametrize(
    ("installed", "why"),
    [((), "needs unshare"), (("unshare", "nsenter"), "user namespace: not permitted here")],
)
def test_a_small_disk_says_why_it_is_unavailable(tools, tmp_path, installed, why):
    for name in installed:
        add_refusing_tool(tools / name)
    with pytest.raises(FaultUnavailable, match=why):
        Cluster(1, disk_mib=256, directory=tmp_path)
    assert list(tmp_path.iterdir()) == [tools]


@pytest.mark.parametrize(
    ("installed", "why"), [((), "needs strace"), (("strace",), "attach .*: not permitted here")]
)
def test_a_slow_disk_says_why_it_is_unavailable(tools, tmp_path, installed, why):
    for name in installed:
        add_refusing_tool(tools / name)
    with pytest.raises(FaultUnavailable, match=why):
        slow_disk(SILENT, pid=os.getpid(), failpoints=tmp_path, delay_s=1)


@pytest.mark.parametrize(
    ("library", "why"), [("", "apt-get install"), ("/nonexistent/libfaketime.so", "does not exist")]
)
def test_own_clocks_need_libfaketime(tmp_path, monkeypatch, library, why):
    monkeypatch.setattr(member_clock, "_PLACES", ())
    monkeypatch.setenv(member_clock.LIBRARY_VARIABLE, library)
    with pytest.raises(FaultUnavailable, match=why):
        Cluster(1, own_clocks=True, directory=tmp_path).close()
    assert not list(tmp_path.iterdir())


def test_a_cluster_without_free_ports_leaves_nothing_behind(tmp_path, monkeypatch):
    (clusters := tmp_path / "clusters").mkdir()
    taken = ports.ReservedPorts(1)
    monkeypatch.setattr(ports, "_RANGE", range(taken.ports[0], taken.ports[0] + 1))
    try:
        with pytest.raises(OSError, match="fewer than 2 free ports"):
            Cluster(1, directory=clusters)
    finally:
        taken.release()
    assert not list(clusters.iterdir())


def test_the_number_of_read_replicas_is_checked():
    with pytest.raises(ValueError, match="read replicas, not -1"):
        Cluster(1, read_replicas=-1)


def test_a_member_that_never_gets_ready_is_reported_with_its_log(tmp_path):
    cluster = Cluster(1, program=SILENT, directory=tmp_path)
    try:
        for line in ("pause m1", "slow-disk m1 1"):
            with pytest.raises(CommandRefused, match="m1 is not running"):
                Console(cluster, print).execute(line)
        (member,) = cluster.members
        member.start()
        testing.wait_until(lambda: "starting" in member.log(), what="the first line")
        with pytest.raises(MemberDidNotStart, match=r"m1 was not ready in 0 s.*\nstarting"):
            member.wait_until_ready(0)
    finally:
        cluster.close()


def test_healing_restarts_a_member_that_exits_only_once_more(tmp_path):
    starts = tmp_path / "starts"
    failing = Program(name="failing", command=("sh", "-c", f"echo >> '{starts}'; exit 3"))
    cluster = Cluster(1, program=failing, directory=tmp_path)
    try:
        with pytest.raises(MemberDidNotStart, match="m1 exited"):
            cluster.heal()
    finally:
        cluster.close()
    assert starts.read_text() == "\n\n"


async def test_an_asynchronous_wait_says_what_it_waited_for():
    with pytest.raises(TimeoutError, match="waited 0 s for the leader"):
        await wait_until_async(lambda: False, timeout_s=0, what="the leader")


def test_a_misspelled_name_is_an_attribute_error():
    assert not hasattr(testing, "RecordedClient")
