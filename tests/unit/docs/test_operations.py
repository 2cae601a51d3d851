"""The service of docs/guides/operations.md is one that systemd and kvstored accept."""

import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from kvstore.cli.tls import tls
from kvstore.local.tls_directory import TlsDirectory
from kvstore.server.config.settings import load
from tests.support.readme import ROOT, blocks


def unit() -> str:
    (text,) = (
        block.text
        for block in blocks(ROOT / "docs/guides/operations.md")
        if block.language == "ini"
    )
    return text


def test_the_members_command_line_is_a_valid_configuration(tmp_path: Path) -> None:
    made = CliRunner().invoke(tls, ["init", "--dir", str(tmp_path)])
    assert made.exit_code == 0, made.output
    (command,) = re.findall(r"^ExecStart=((?:.*\\\n)*.*)$", unit(), re.MULTILINE)
    command = command.replace("\\\n", "").replace("/etc/kvstore/tls", str(tmp_path))
    config = load(shlex.split(command)[1:], {})
    assert config.name == "db1"
    assert config.notes == ()
    printed = load(TlsDirectory(tmp_path).member_flags(), {}).listen
    assert config.listen.client_tls == printed.client_tls
    assert config.listen.peer_tls == printed.peer_tls


@pytest.mark.needs("systemd-analyze")
def test_systemd_accepts_the_unit(tmp_path: Path) -> None:
    file = tmp_path / "kvstore.service"
    file.write_text(unit().replace("/usr/local/bin/kvstored", sys.executable))
    verified = subprocess.run(
        ["systemd-analyze", "verify", file], capture_output=True, text=True, check=False, timeout=60
    )
    assert (verified.returncode, verified.stderr) == (0, "")
