"""Common usage errors in any `kvstore` command produce a one-line error, never a traceback.

The commands are discovered from the command tree, so new ones are covered automatically.
"""

import socket
from collections.abc import Iterator
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from kvstore.cli import doctor
from kvstore.cli.umbrella import main
from tests.support.ports import free_ports
from tests.support.tools.click_commands import commands

NOWHERE = "/dev/null/nowhere/file"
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


def test_a_command_of_kvstorectl_is_pointed_there():
    assert "`kvstorectl put`" in run_command("put", "key", "value")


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


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("check junk --model a:A --model b:B", "at most one model of your own"),
        ("doctor --no-members --peer-cert-file junk", "must be used together"),
        ("doctor --endpoints CLOSED --context missing", "missing"),
        ("local up --nodes 1", "--nodes requires --kube"),
        ("local up --kube-version 1.33", "--kube-version requires --kube"),
        ("local up --process-pods", "require --nodes"),
        ("local up --node-namespaces", "requires --nodes and --network namespaces"),
        ("local up --share .", "--share require --nodes"),
        ("local up --cors localhost:3000", "not an origin like http://localhost:3000"),
        ("local up --host-whitelist db1:80", "omit the scheme and the port"),
        ("local up --dir damaged", "cluster.json: the state cannot be read"),
        ("local up --dir kube --network namespaces", "uses a different --network (loopback)"),
        ("migrate CLOSED --endpoints CLOSED --max-pause 0s", "must be positive"),
        ("migrate CLOSED --endpoints CLOSED --dest-cacert junk", "junk: not valid PEM"),
        ("migrate CLOSED --endpoints CLOSED --without-source --confirm", "without a confirmation"),
        ("ui --endpoints CLOSED --port 0 --cacert junk", "junk: it holds no certificate"),
        ("ui --endpoints CLOSED --port 65536", "0<=x<=65535"),
        ("ui --endpoints CLOSED --port TAKEN", "use --port 0 for a free port"),
        ("ui --endpoints 127.0.0.1:x --port 0", "it should be HOST:PORT"),
    ],
)
@pytest.mark.slow
def test_a_mistake_is_explained(
    line: str, message: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(doctor, "_of_machine", lambda *_: [])  # takes a second
    for name, text in {
        "junk": "junk",
        "damaged/cluster.json": "{",
        "kube/companions.json": '{"kube": 0}',
    }.items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(text)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        line = line.replace("TAKEN", str(taken.getsockname()[1]))
        (port,) = free_ports(1)
        line = line.replace("local up", f"local up --base-port {port}")
        assert message in run_command(line.replace("CLOSED", f"127.0.0.1:{port}"))
    assert not Path(".kvstore").exists()
