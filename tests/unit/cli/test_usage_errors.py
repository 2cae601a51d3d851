"""Common usage errors in any `kvstore` command produce a one-line error, never a traceback.

The commands are discovered from the command tree, so new ones are covered automatically.
"""

from collections.abc import Iterator
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from kvstore.cli.umbrella import main
from tests.support.tools.click_commands import commands

NOWHERE = "/proc/nowhere/file"
"""A path that not even root can create."""


COMMANDS = dict(commands(main))


def run_command(name: str, *words: str) -> str:
    """Run a command that must fail, and return its last line of output."""
    result = CliRunner().invoke(main, [*name.split(), *words])
    assert result.exit_code not in {0, None}, result.output
    assert result.exception is None or isinstance(result.exception, SystemExit), result.exception
    assert "Traceback" not in result.output
    return result.output.strip().splitlines()[-1]


@pytest.mark.parametrize("name", COMMANDS)
def test_a_mistyped_option_is_named(name: str) -> None:
    assert "--nonsense" in run_command(name, "--nonsense")


def _paths() -> Iterator[tuple[str, str]]:
    for name, command in COMMANDS.items():
        for parameter in command.params:
            if isinstance(parameter.type, click.Path):
                option = parameter.opts[0] if isinstance(parameter, click.Option) else ""
                yield name, option


NEEDED = {
    "check": [__file__],
    "kube kubelet": ["--root-dir", ".", "--host-root", "."],
    "kube load": [__file__],
    "kube nodes": ["--base-port", "1", "--nodes", "1"],
    "tls server": ["m1"],
    "tls client": ["me"],
    "tls revoke": ["me"],
    "kube diff": ["pod", "web"],
    "kube history": ["pod", "web"],
}
"""The arguments that a command requires before it validates its path options."""
NEED_AN_API_SERVER = {"kube controller-manager", "kube dns", "kube kubelet"}
"""Commands that look for their API server before validating all paths."""


@pytest.mark.parametrize(("name", "option"), list(_paths()))
def test_an_unusable_path_is_named(
    name: str, option: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    words = [option, NOWHERE, *NEEDED.get(name, ())] if option else [NOWHERE]
    line = run_command(name, *words)
    assert "nowhere" in line or (name in NEED_AN_API_SERVER and "pod" in line)
