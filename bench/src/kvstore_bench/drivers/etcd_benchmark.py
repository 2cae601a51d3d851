"""Generates load with etcd's own `benchmark` tool, which uses a goroutine per request in flight.

The tool takes most of the CPU, so servers differ less under it than under our load generator. It
runs a fixed number of requests rather than for a fixed time; a short trial run determines the
number.
"""

import re
import resource
import subprocess
from collections.abc import Sequence
from pathlib import Path

from kvstore_bench.drivers import Endpoint, Load, LoadFailed

CONNECTIONS = 100
_LEAST = 2000
_SUMMARY_FIELDS = {
    "total_s": r"Total:\s+(\S+) secs",
    "max_s": r"Slowest:\s+(\S+) secs",
    "rate": r"Requests/sec:\s+(\S+)",
    "p50_s": r"\n  50% in (\S+) secs",
    "p99_s": r"\n  99% in (\S+) secs",
    "p999_s": r"\n  99\.9% in (\S+) secs",
}


class EtcdBenchmark:
    """One command of the tool, such as `put --val-size=128`, against one endpoint."""

    def __init__(
        self, program: Path, endpoint: Endpoint, in_flight: int, arguments: Sequence[str]
    ) -> None:
        self._command = [
            str(program),
            f"--endpoints={endpoint.address}",
            f"--clients={in_flight}",
            f"--conns={min(in_flight, CONNECTIONS)}",
            "--precise",
            *arguments,
        ]

    def requests_in(self, seconds: float) -> int:
        """Estimate from a trial run how many requests complete in `seconds`."""
        return max(_LEAST, int(self._summary(_LEAST)["rate"] * seconds))

    def run(self, requests: int) -> Load:
        """Send the given number of requests.

        Raises:
            LoadFailed: a request or the tool failed.
        """
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        summary = self._summary(requests)
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        cpu_s = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
        return Load(
            operations=requests,
            seconds=summary["total_s"],
            p50_ms=1000 * summary["p50_s"],
            p99_ms=1000 * summary["p99_s"],
            p999_ms=1000 * summary["p999_s"],
            max_ms=1000 * summary["max_s"],
            latencies={},
            driver="etcd's benchmark",
            driver_cpu_us=1e6 * cpu_s / requests,
            status_check="etcd's client reads every response",
        )

    def _summary(self, requests: int) -> dict[str, float]:
        command = [*self._command, f"--total={requests}"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode:
            raise LoadFailed(f"{command[0]} exited with {done.returncode}:\n{done.stderr[-2000:]}")
        return parse_summary(done.stdout)


def parse_summary(output: str) -> dict[str, float]:
    """Parse the summary that the tool prints.

    Raises:
        LoadFailed: it reports errors, or no requests.
    """
    matches = {name: re.search(pattern, output) for name, pattern in _SUMMARY_FIELDS.items()}
    if "Error distribution" in output or not all(matches.values()):
        raise LoadFailed(f"etcd's benchmark failed:\n{output[-2000:]}")
    return {name: float(match[1]) for name, match in matches.items() if match is not None}
