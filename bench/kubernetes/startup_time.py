"""Startup time of a new cluster: until kubectl gets a response, and until a test can run."""

import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

from tests.support.ports import free_base_port

Start = Callable[[Path], AbstractContextManager[Path]]
"""Starts a cluster in an empty directory, and yields a kubeconfig once it reports ready."""
TIMEOUT_S = 120.0
_KUBECONFIG = "kubeconfig: "
_FIXTURE = """
import sys, time
started = time.perf_counter()
from kvstore_kube.testing import KubeCluster
with KubeCluster(**{switch: True for switch in sys.argv[1:] if switch}) as cluster:
    cluster.create_namespace()
    print(time.perf_counter() - started)
"""


def kubectl_startup_s(start: Start, kubectl: Path, times: int) -> float:
    """Return the median time from starting a cluster until `kubectl get namespaces` succeeds."""
    took = []
    for _ in range(times):
        directory = Path(tempfile.mkdtemp(prefix="bench-startup-"))
        started = time.perf_counter()
        with start(directory) as kubeconfig:
            arguments = (
                str(kubectl),
                f"--kubeconfig={kubeconfig}",
                f"--cache-dir={directory / 'seen'}",
            )
            while subprocess.run(
                (*arguments, "get", "namespaces"), check=False, capture_output=True
            ).returncode:
                assert time.perf_counter() - started < TIMEOUT_S, "kubectl gets no response"
            took.append(time.perf_counter() - started)
        shutil.rmtree(directory, ignore_errors=True)
    return statistics.median(took)


@contextmanager
def local_up(directory: Path) -> Iterator[Path]:
    """Start one member and an API server with `kvstore local up`, which also generates keys."""
    program = (sys.executable, "-m", "kvstore.cli.umbrella", "local", "up", "-n", "1", "--kube")
    place = (f"--dir={directory}", f"--base-port={free_base_port(1)}")
    with subprocess.Popen((*program, *place), stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        try:
            lines = (line for line in process.stdout if line.startswith(_KUBECONFIG))
            yield Path(next(lines).removeprefix(_KUBECONFIG).strip())
        finally:
            process.terminate()
            process.stdout.read()


def fixture_start_s(switch: str = "") -> float:
    """Return the time of one start of `KubeCluster` in a new process, with `switch` turned on."""
    command = (sys.executable, "-c", _FIXTURE, switch)
    return float(subprocess.run(command, check=True, capture_output=True, text=True).stdout)


def fixture_startup_s(times: int) -> float:
    """Return the median startup time of `KubeCluster` in a new process.

    The first start is not counted, because it generates the keys that later ones reuse.
    """
    fixture_start_s()
    return statistics.median(fixture_start_s() for _ in range(times))
