"""Members on real filesystems that lose power, or that other processes fill.

`make power-cuts` runs these tests, which take minutes and need root and loop devices.
"""

import os
import re
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random

import pytest

from kvstore.wire.pb import rpc_pb2
from tests.support.clients.target import Outcome, Target
from tests.support.clients.writing_load import WritingLoad, check_members_agree
from tests.support.clusters.loop_disk import LoopDisk, missing_for
from tests.support.clusters.process import ClusterProcess, Program, wait_until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(1800),
    pytest.mark.skipif(
        "KVSTORE_POWER_CUTS" not in os.environ, reason="takes minutes: `make power-cuts` runs it"
    ),
]

LOST_VOLUMES = int(os.environ.get("KVSTORE_LOST_VOLUMES", "50"))
CONCURRENCY = 5
DISK_MIB = 1024
VALUE = bytes(range(256)) * 1024
"""256 KiB."""
WAITS_FOR_SPACE = re.compile("make space on the disk|the member starts once there is space")
"""XFS may also have no space for a new inode, and then the start is delayed at an earlier step."""
FULL = "etcdserver: mvcc: database space exceeded"
PAST_A_CHECKPOINT_S = 7.0


def require(kind: str) -> None:
    if missing := missing_for(kind):
        pytest.skip(missing)


def lose_a_volume(program: Program, directory: Path, seed: int) -> str:
    """Cut off a member's volume during a checkpoint and remount it; return any problem found."""
    rng = Random(seed)
    directory.mkdir()
    with LoopDisk(directory, "ext4", 512) as disk:
        cluster = ClusterProcess(program, directory=directory, data_dirs=[disk.path / "data"])
        try:
            cluster.start()
            member = cluster.members[0]
            target = Target("candidate", cluster.endpoints)
            with WritingLoad(target) as load:
                load.wait_for_progress(200)
                point = member.failpoint(f"checkpoint_before_{rng.choice(['sync', 'save'])}")
                point.arm("hold")
                time.sleep(rng.uniform(5.0, 6.0))  # a checkpoint has begun, and puts continue
                point.release()
                time.sleep(rng.choice([0, rng.uniform(0, 0.05)]))
                disk.lose()
                time.sleep(0.2)
            if member.is_running:
                member.kill()
            disk.unmount()
            disk.mount()
            for _ in range(2):  # the second start checks what the first one recovered
                cluster.start()
                check_members_agree(target, load.outcomes)
                member.kill()
            target.close()
        except Exception as problem:  # reported together with the other runs
            return f"seed {seed}: {type(problem).__name__}: ... {str(problem)[-1500:]}"
        finally:
            cluster.close()
    return ""


def test_members_keep_all_acknowledged_writes_after_losing_their_volume(
    candidate: Program, tmp_path: Path
) -> None:
    require("ext4")
    with ThreadPoolExecutor(CONCURRENCY) as pool:
        found = pool.map(
            lambda seed: lose_a_volume(candidate, tmp_path / str(seed), seed), range(LOST_VOLUMES)
        )
        wrong = [each for each in found if each]
    assert not wrong, f"{len(wrong)} of {LOST_VOLUMES}: {wrong}"


@pytest.fixture
def disk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LoopDisk]:
    require(request.param)
    with LoopDisk(tmp_path, request.param, DISK_MIB) as mounted:
        yield mounted


def put(target: Target, number: int) -> Outcome:
    request = rpc_pb2.PutRequest(key=b"%d" % (number % 500), value=VALUE)
    return target.start("Put", request, timeout_s=10).outcome()


def read(target: Target) -> None:
    outcome = target.start("Range", rpc_pb2.RangeRequest(key=b"0"), timeout_s=10).outcome()
    assert isinstance(outcome.response, rpc_pb2.RangeResponse), outcome
    assert outcome.response.kvs[0].value == VALUE


@pytest.mark.parametrize("disk", ["ext4", "xfs", "btrfs"], indirect=True)
def test_a_disk_that_others_fill_refuses_writes_and_nothing_else(
    candidate: Program, disk: LoopDisk
) -> None:
    data = disk.path / "data"
    with ClusterProcess(candidate, data_dirs=[data]) as cluster:
        target, member = Target("candidate", cluster.endpoints), cluster.members[0]
        for number in range(500):
            assert put(target, number).is_ok
        is_shared = disk.copy(data)
        disk.fill()
        for is_restarted in (False, True):
            refused, number = 0, 0
            while refused < 20:
                outcome = put(target, number)
                number += 1
                assert member.is_running, member.log()[-3000:]
                assert number < 2000, "the disk is full, but puts still succeed"
                if not outcome.is_ok:
                    assert (outcome.code, outcome.text) == ("RESOURCE_EXHAUSTED", FULL)
                    refused += 1
                    read(target)
            time.sleep(PAST_A_CHECKPOINT_S)
            read(target)
            if not is_restarted:
                member.kill()
                if is_shared:  # even overwriting the first page then needs a new block
                    member.start()
                    wait_until(lambda: WAITS_FOR_SPACE.search(member.log()), 90, "no log of it")
                    time.sleep(PAST_A_CHECKPOINT_S)
                    assert member.is_running, member.log()[-3000:]
                    break
                cluster.start()
        disk.free()
        cluster.wait_until_healthy()
        wait_until(lambda: put(target, 0).is_ok, 30, "refused though there is space again")
        for number in range(50):
            assert put(target, number).is_ok
        assert member.stop() in {0, -15}
        target.close()
