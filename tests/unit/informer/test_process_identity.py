"""A process is reported as exited only when that is certain."""

import subprocess
import sys
from pathlib import Path

import pytest

from kvstore_kube.informer.process_identity import has_ended, own_identity

pytestmark = pytest.mark.skipif(
    not Path("/proc/self/stat").exists(), reason="this system has no /proc"
)


@pytest.mark.slow
def test_a_killed_process_has_ended_and_a_running_one_has_not() -> None:
    code = (
        "from kvstore_kube.informer.process_identity import own_identity;"
        "print(own_identity(), flush=True); input()"
    )
    with subprocess.Popen(
        [sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        assert process.stdout is not None
        identity = process.stdout.readline().strip()
        assert not has_ended(identity)
        process.kill()
        process.wait()
        assert has_ended(identity)


def test_an_unknown_process_is_assumed_to_be_alive() -> None:
    assert not has_ended(own_identity())
    host, _, process = own_identity().rpartition("_")
    boot, namespace, pid, start = process.split(".")
    assert has_ended(f"{host}_{boot}.{namespace}.{pid}.{int(start) + 1}"), "the pid is ours now"
    for other in (
        f"{host}_another-boot.{namespace}.{pid}.1",
        f"{host}_{boot}.1.{pid}.1",
        "elsewhere_0123456789abcdef",
        "elsewhere_c0ffee00-1111-2222-3333-444455556666",
        "",
    ):
        assert not has_ended(other)
