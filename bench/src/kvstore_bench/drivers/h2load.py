"""Generates load with nghttp2's h2load, which is cheap but sends the same body in every request.

h2load sees only HTTP statuses, while the gRPC status is in the trailers, so responses are verified
in two other ways. Before and after the run, our own client sends the same body and checks the
trailers. And since an error response has no message, the bytes received must equal the size of an
OK response times the number of requests (plus those still in flight at the end).
"""

import re
import resource
import shutil
import subprocess
import tempfile
from dataclasses import dataclass
from itertools import repeat
from pathlib import Path

from kvstore_bench.drivers import Call, Endpoint, Load, LoadFailed, Loop
from kvstore_bench.drivers.frames import MESSAGE_PREFIX_BYTES
from kvstore_bench.drivers.own_client import responses_to

CHECKS = 16
_SUMMARY = re.compile(
    r"requests: (?P<total>\d+) total.*?(?P<succeeded>\d+) succeeded, (?P<failed>\d+) failed, "
    r"(?P<errored>\d+) errored, (?P<timeout>\d+) timeout",
    re.DOTALL,
)
_DATA = re.compile(r"headers \(.*?\), \S+ \((?P<data>\d+)\) data")


@dataclass(frozen=True, slots=True)
class Connections:
    """The number of connections, and of concurrent streams on each."""

    count: int
    streams: int


def spread(in_flight: int, connections: int | None = None) -> Connections:
    """Distribute the requests over `connections`, by default a few with many streams each."""
    if connections is not None:
        return Connections(connections, max(1, in_flight // connections))
    if in_flight < 8:
        return Connections(1, in_flight)
    count = 8 if in_flight % 8 == 0 and in_flight > 500 else 4
    return Connections(count, in_flight // count)


def is_available() -> bool:
    """Whether h2load is installed (Debian: nghttp2-client)."""
    return shutil.which("h2load") is not None


def run(endpoint: Endpoint, loop: Loop, call: Call) -> Load:
    """Repeat one call in a closed loop.

    Raises:
        LoadFailed: a request failed.
    """
    size_before = _response_bytes(endpoint, call)
    url = f"http://{endpoint.address}{call.path}"
    with tempfile.TemporaryDirectory() as directory:
        body_file, log_file = Path(directory) / "body", Path(directory) / "log"
        body_file.write_bytes(call.body)
        # Not --warm-up-time: h2load would count the bytes of those responses, but not their number.
        _h2load(url, loop, body_file, loop.warm_up_s, [])
        before = _children_cpu_s()
        loop.on_start()
        output = _h2load(url, loop, body_file, loop.seconds, [f"--log-file={log_file}"])
        cpu_s = _children_cpu_s() - before
        took = [int(line.split("\t")[2]) for line in log_file.read_text().splitlines()]
    size_after = _response_bytes(endpoint, call)
    operations = _checked_operations(output, loop.in_flight, size_before, size_after)
    return Load.of(
        took,
        seconds=loop.seconds,
        driver="h2load",
        driver_cpu_s=cpu_s,
        status_check=f"{2 * CHECKS} trailers read, data bytes of all",
        operations=operations,
    )


def _response_bytes(endpoint: Endpoint, call: Call) -> int:
    """Send the call a few times, checking each status; return the size of the last response."""
    return MESSAGE_PREFIX_BYTES + len(responses_to(endpoint, repeat(call, CHECKS))[-1])


def _h2load(url: str, loop: Loop, body_file: Path, seconds: float, more: list[str]) -> str:
    connections = spread(loop.in_flight, loop.connections)
    done = subprocess.run(
        [
            # 1 GiB windows keep the client's window updates out of the measurement.
            *("h2load", "--window-bits=30", "--connection-window-bits=30"),
            *("--threads=1", f"--duration={seconds * 1000:.0f}ms"),
            f"--clients={connections.count}",
            f"--max-concurrent-streams={connections.streams}",
            *("--header=content-type: application/grpc", "--header=te: trailers"),
            f"--data={body_file}",
            *more,
            url,
        ],
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode:
        raise LoadFailed(f"h2load exited with {done.returncode}:\n{done.stdout}{done.stderr}")
    return done.stdout


def _checked_operations(output: str, in_flight: int, size_before: int, size_after: int) -> int:
    summary, data = _SUMMARY.search(output), _DATA.search(output)
    if summary is None or data is None:
        raise LoadFailed(f"cannot parse the output of h2load:\n{output}")
    operations = int(summary["succeeded"])
    if int(summary["failed"]) or int(summary["errored"]) or int(summary["timeout"]):
        raise LoadFailed(summary[0])
    received = int(data["data"])
    least = operations * min(size_before, size_after)
    most = (operations + in_flight) * max(size_before, size_after)
    if not least <= received <= most:
        raise LoadFailed(
            f"{operations} responses of {size_before} to {size_after} bytes cannot be "
            f"{received} bytes of data: some requests failed"
        )
    return operations


def _children_cpu_s() -> float:
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime
