"""`kvstored` handles --version, --help and configuration errors without starting a server."""

import json
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from kvstore.base.version import ETCD_VERSION
from kvstore.cli.server import kvstored


@pytest.mark.parametrize("flag", ["--version", "-version", "version"])
def test_the_version_begins_with_the_line_that_scripts_parse(
    flag: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert kvstored([flag], {}) == 0
    lines = capsys.readouterr().out.splitlines()
    assert lines[0] == f"etcd Version: {ETCD_VERSION}"
    assert [line.partition(":")[0] for line in lines[1:]] == ["Git SHA", "Go Version", "Go OS/Arch"]


def test_help_goes_to_stdout(capsys: pytest.CaptureFixture[str]) -> None:
    assert kvstored(["--help"], {}) == 0
    assert "--listen-client-urls" in capsys.readouterr().out


@pytest.mark.slow
def test_the_jwt_library_is_not_imported_for_simple_tokens() -> None:
    script = "import sys, kvstore.server.server; print('jwt' in sys.modules)"
    command = [sys.executable, "-c", script]
    assert subprocess.run(command, capture_output=True, text=True, check=True).stdout == "False\n"


def test_a_mistyped_flag_exits_with_2_and_two_lines(capsys: pytest.CaptureFixture[str]) -> None:
    assert kvstored(["--lisen-client-urls=x"], {}) == 2
    assert capsys.readouterr().err == (
        "flag provided but not defined: -lisen-client-urls\n"
        "did you mean --listen-client-urls? `kvstored --help` lists the flags\n"
    )
    assert kvstored(["--nonsense"], {}) == 2
    assert "did you mean" not in capsys.readouterr().err


def test_a_port_in_use_is_logged_without_a_traceback(
    capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        url = f"http://127.0.0.1:{taken.getsockname()[1]}"
        flags = [f"--data-dir={tmp_path}", f"--listen-client-urls={url}"]
        assert kvstored([*flags, f"--advertise-client-urls={url}"], {}) == 1
    last = json.loads(capsys.readouterr().err.splitlines()[-1])
    assert last["msg"] == "the member cannot run"
    assert "address already in use" in last["error"]
    assert "stacktrace" not in last


def test_invalid_settings_exit_with_1_and_one_line_each(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert kvstored(["--logger=x", "--discovery=a.com"], {}) == 1
    lines = [json.loads(line) for line in capsys.readouterr().err.splitlines()]
    assert [line["msg"] for line in lines] == ["failed to verify flags"] * 2
    assert any("--discovery is not supported" in line["error"] for line in lines)
