"""A cluster with one member on arm64, under qemu. `scripts/arm64.sh` prepares it."""

import os
import subprocess
from dataclasses import replace
from random import Random

import pytest

from kvstore.client import Timing
from kvstore.testing import KVSTORED, Cluster

PYTHON = os.environ.get("KVSTORE_ARM64_PYTHON", "")
pytestmark = pytest.mark.skipif(not PYTHON, reason="run by tests/interop/scripts/arm64.sh")
ARM64 = replace(
    KVSTORED, command=(PYTHON, *KVSTORED.command[1:]), environment={"PYTHONDONTWRITEBYTECODE": ""}
)
PATIENT = Timing(timeout_s=120)


def write(cluster: Cluster, rng: Random) -> None:
    for member in cluster.members:
        with member.client(timing=PATIENT) as client:
            for _ in range(100):
                client.put(f"key/{rng.randrange(200)}", rng.randbytes(rng.choice([9, 900, 33_000])))
                if rng.random() < 0.2:
                    client.delete(f"key/{rng.randrange(200)}")


def agreed_hash(cluster: Cluster) -> int:
    hashes = set()
    for member in cluster.members:
        with member.client(timing=PATIENT) as client:
            client.get("key/0")  # a linearizable read waits for all writes
            hashes.add(client.hash_kv().hash)
    (agreed,) = hashes
    return agreed


@pytest.mark.timeout(900)
def test_members_agree_on_the_hash_and_open_each_others_directories() -> None:
    assert b"linux/arm64" in subprocess.check_output([*ARM64.command, "--version"])
    cluster, rng = (
        Cluster(3, flags=("--heartbeat-interval=500", "--election-timeout=5000")),
        Random(0),
    )
    first, second, _ = cluster.members
    first.program = ARM64
    try:
        cluster.start(300)
        write(cluster, rng)
        before = agreed_hash(cluster)

        cluster.kill()
        first.program, second.program = KVSTORED, ARM64
        cluster.start(300)
        assert agreed_hash(cluster) == before

        write(cluster, rng)
        with second.client(timing=PATIENT) as client:
            client.compact(300, physical=True)
            client.defragment(second.endpoint)
        assert agreed_hash(cluster) != before
    finally:
        cluster.close()
