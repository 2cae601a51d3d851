"""`kvstored` as init systems and etcd's test harness see it: log lines, signals and exit codes."""

import json
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.ports import free_base_port

READY = "ready to serve client requests"

pytestmark = pytest.mark.slow


def flags(directory: Path, base_port: int) -> list[str]:
    client, peer = (f"http://127.0.0.1:{base_port + offset}" for offset in (0, 1))
    return [
        f"--data-dir={directory}",
        f"--listen-client-urls={client}",
        f"--advertise-client-urls={client}",
        f"--listen-peer-urls={peer}",
        f"--initial-advertise-peer-urls={peer}",
        f"--initial-cluster=default={peer}",
    ]


def start(arguments: list[str], environment: dict[str, str]) -> "subprocess.Popen[str]":
    return subprocess.Popen(
        [sys.executable, "-m", "kvstore.cli.server", *arguments],
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
    )


@contextmanager
def ready(
    arguments: list[str], environment: dict[str, str] | None = None
) -> Iterator["subprocess.Popen[str]"]:
    with start(arguments, {**os.environ, **(environment or {})}) as process:
        try:
            assert process.stderr is not None
            assert any(READY in line for line in process.stderr), "it ended before it was ready"
            yield process
        finally:
            process.kill()


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_member_stops_cleanly_on_a_signal(tmp_path: Path, number: signal.Signals) -> None:
    with ready(flags(tmp_path / "data", free_base_port(1))) as process:
        process.send_signal(number)
        _, rest = process.communicate(timeout=30)
        assert process.returncode == 0
    assert "Traceback" not in rest


def test_every_line_of_the_log_is_a_json_object(tmp_path: Path) -> None:
    log = tmp_path / "log"
    arguments = flags(tmp_path / "data", free_base_port(1))
    with start([*arguments, f"--log-outputs=stderr,{log}"], dict(os.environ)) as process:
        assert process.stderr is not None
        next(line for line in process.stderr if READY in line)
        process.terminate()
        process.communicate(timeout=30)
    lines = [json.loads(line) for line in log.read_text().splitlines()]
    assert {"level", "ts", "caller", "msg"} <= set.intersection(*map(set, lines))


def test_variables_configure_a_member_as_flags_do(tmp_path: Path) -> None:
    arguments = flags(tmp_path / "data", free_base_port(1))
    environment = {
        "ETCD_" + name.removeprefix("--").replace("-", "_").upper(): value
        for name, _, value in (argument.partition("=") for argument in arguments)
    }
    with ready([], environment):
        assert (tmp_path / "data").is_dir()


def test_a_port_in_use_exits_with_1_and_names_the_address(tmp_path: Path) -> None:
    base_port = free_base_port(1)
    with socket.create_server(("127.0.0.1", base_port)):
        process = start(flags(tmp_path / "data", base_port), dict(os.environ))
        _, error = process.communicate(timeout=30)
    assert process.returncode == 1
    assert str(base_port) in error
    assert "address already in use" in error


def test_a_client_that_connects_during_startup_waits_and_is_served(tmp_path: Path) -> None:
    base_port, log = free_base_port(1), tmp_path / "log"
    process = start(
        [*flags(tmp_path / "data", base_port), f"--log-outputs={log}"], dict(os.environ)
    )
    with process:
        try:
            connection = connected(base_port)
            assert READY not in log.read_text(), "it was ready before a client could connect"
            with connection:
                connection.sendall(b"GET /health HTTP/1.1\r\nHost: x\r\n\r\n")
                assert connection.recv(100).startswith(b"HTTP/1.1 200")
        finally:
            process.kill()


@pytest.mark.parametrize("is_abstract", [False, True])
def test_systemd_is_notified_when_a_member_is_ready(tmp_path: Path, is_abstract: bool) -> None:
    name = f"{'@' if is_abstract else ''}{tmp_path}/notify"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind("\0" + name[1:] if is_abstract else name)
        manager.settimeout(30)
        with ready(flags(tmp_path / "data", free_base_port(1)), {"NOTIFY_SOCKET": name}):
            assert manager.recv(100) == b"READY=1"


def connected(port: int) -> socket.socket:
    deadline = time.monotonic() + 30
    while True:
        try:
            return socket.create_connection(("127.0.0.1", port), timeout=30)
        except ConnectionRefusedError:
            assert time.monotonic() < deadline, "the port is not open"
            time.sleep(0.002)


def test_a_data_directory_is_not_shared(tmp_path: Path) -> None:
    with ready(flags(tmp_path / "data", free_base_port(1))):
        second = start(flags(tmp_path / "data", free_base_port(1)), dict(os.environ))
        _, error = second.communicate(timeout=30)
    assert second.returncode == 1
    assert f"{tmp_path / 'data'}" in error
    assert "is open in another process" in error


@pytest.mark.parametrize(
    ("flag", "text"),
    [
        ("--initial-cluster=other=http://127.0.0.1:1", 'find local name \\"default\\"'),
        ("--initial-cluster-state=existing", "cannot fetch cluster info from peer urls"),
    ],
)
def test_a_start_that_cannot_succeed_says_why_without_a_traceback(tmp_path, flag, text):
    arguments = [*flags(tmp_path / "data", free_base_port(1)), flag]
    with start(arguments, dict(os.environ)) as process:
        try:
            _, error = process.communicate(timeout=60)
        finally:
            process.kill()
    assert process.returncode in (1, 2)
    assert text in error
    assert "Traceback" not in error


def test_a_member_that_was_not_added_cannot_join(tmp_path):
    base_port = free_base_port(1)
    with ready(flags(tmp_path / "first", base_port)):
        arguments = flags(tmp_path / "second", free_base_port(1))
        arguments[-1] += f",first=http://127.0.0.1:{base_port + 1}"
        with start([*arguments, "--initial-cluster-state=existing"], dict(os.environ)) as process:
            try:
                _, error = process.communicate(timeout=60)
            finally:
                process.kill()
    assert process.returncode == 1
    assert "member count is unequal" in error
    assert "kvstorectl member add" in error
