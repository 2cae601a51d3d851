"""A small filesystem that fills up: a clear error, no data loss, and no crash by signal."""

import os
import resource
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from kvstore.wire.pb import rpc_pb2
from tests.support.clients.target import Outcome, Target
from tests.support.clusters.process import KVSTORED, ClusterProcess, Program

pytestmark = [pytest.mark.slow]

DISK_MIB = 1024
BALLAST_MIB = 200
"""A file that the operator deletes to free space."""
LOG_SEGMENT_MIB = 64
MORE_REFUSALS = 10
VALUE = bytes(range(256)) * 4096
"""1 MiB."""


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    """A mounted file system of `DISK_MIB`; only root can mount one."""
    if os.geteuid() != 0:
        pytest.skip("mounting a file system of limited size needs root")
    where = tmp_path / "disk"
    where.mkdir()
    options = f"size={DISK_MIB}m"
    mounted = subprocess.run(
        ["mount", "-t", "tmpfs", "-o", options, "kvstore-test", str(where)],
        capture_output=True,
        text=True,
        check=False,
    )
    if mounted.returncode != 0:
        pytest.skip(f"mount refused: {mounted.stderr.strip()}")
    yield where
    subprocess.run(["umount", "--lazy", str(where)], check=True)


def put(target: Target, number: int, value: bytes = VALUE) -> Outcome:
    request = rpc_pb2.PutRequest(key=b"%d" % number, value=value)
    return target.start("Put", request, timeout_s=20).outcome()


def keys(target: Target) -> set[bytes]:
    request = rpc_pb2.RangeRequest(key=b"\0", range_end=b"\0", keys_only=True)
    outcome = target.call("Range", request)
    assert isinstance(outcome.response, rpc_pb2.RangeResponse), outcome
    return {kv.key for kv in outcome.response.kvs}


def test_a_full_disk_refuses_writes_and_loses_nothing(candidate: Program, small_disk: Path) -> None:
    ballast = small_disk / "ballast"
    ballast.write_bytes(bytes(BALLAST_MIB << 20))
    with ClusterProcess(candidate, 1, data_dirs=[small_disk / "data"]) as cluster:
        target = Target("candidate", cluster.endpoints)
        member = cluster.members[0]
        acknowledged: set[bytes] = set()
        refusal = None
        for number in range(DISK_MIB):
            outcome = put(target, number)
            if not outcome.is_ok:
                refusal = outcome
                break
            acknowledged.add(b"%d" % number)
        assert refusal is not None, "the disk never filled up"
        assert refusal.code in {"RESOURCE_EXHAUSTED", "UNAVAILABLE"}, refusal
        assert member.is_running, f"the member ended with {member.exit_code}"
        assert len(acknowledged) > 10
        assert acknowledged <= keys(target), "acknowledged keys are not read while the disk is full"
        # WAL maintenance frees and reallocates blocks, so an occasional put may succeed.
        refusals = 0
        number = DISK_MIB
        while refusals < MORE_REFUSALS:
            number += 1
            assert number < 2 * DISK_MIB, "the disk is full, but puts still succeed"
            outcome = put(target, number)
            if outcome.is_ok:
                acknowledged.add(b"%d" % number)
            else:
                assert (outcome.code, outcome.text) == (refusal.code, refusal.text)
                refusals += 1
        assert member.stop() in {0, -15}
        ballast.unlink()
        cluster.start()
        assert acknowledged <= keys(target), "acknowledged keys are gone after a restart"
        assert put(target, 2 * DISK_MIB).is_ok, "writes are refused though there is space again"
        target.close()


def test_a_member_restarts_when_a_write_to_allocated_space_fails() -> None:
    with ClusterProcess(KVSTORED, 1) as cluster:
        target, member = Target("candidate", cluster.endpoints), cluster.members[0]
        pid, acknowledged = member.pid, set[bytes]()
        number = 0

        def put_next() -> bool:
            nonlocal number
            number += 1
            is_ok = put(target, number).is_ok
            if is_ok:
                acknowledged.add(b"%d" % number)
            return is_ok

        while number < LOG_SEGMENT_MIB + 10:  # until the WAL is at the start of its next segment
            assert put_next()
        # Writes beyond this offset fail, although their blocks are allocated.
        limit = (LOG_SEGMENT_MIB << 20, resource.RLIM_INFINITY)
        resource.prlimit(pid, resource.RLIMIT_FSIZE, limit)
        while put_next():
            assert number < 2 * LOG_SEGMENT_MIB, "the keyspace never grew"
        member.wait_for_log("disk full: the member starts once there is space")
        assert "the keyspace could not be written" in member.log()
        resource.prlimit(pid, resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY,) * 2)
        cluster.wait_until_healthy()
        assert (member.is_running, member.pid) == (True, pid)
        assert acknowledged <= keys(target)
        assert put_next()
        target.close()
