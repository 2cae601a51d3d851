"""`kvstore top` and `kvstore shell`, run in a terminal."""

import contextlib
import os
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from kvstore.cli.shell import Shell
from kvstore.client import Client
from kvstore.ctl.commands import run
from tests.support.clusters.process import KVSTORED, ClusterProcess
from tests.support.tools.commands import ctl
from tests.support.tools.terminal import Terminal

pytestmark = [pytest.mark.slow]

KVSTORE = (sys.executable, "-m", "kvstore.cli.umbrella")


@pytest.fixture(scope="module")
def cluster() -> Iterator[ClusterProcess]:
    with ClusterProcess(KVSTORED, 3) as running:
        yield running


def test_top_shows_members_and_continues_when_one_leaves(cluster: ClusterProcess) -> None:
    endpoints = ",".join(cluster.endpoints)
    with Terminal([*KVSTORE, "top", "--endpoints", endpoints], size=(30, 160)) as person:
        seen = person.wait_for("press q to quit")
        assert "PUT/s" in seen
        assert all(member.endpoint in seen for member in cluster.members)
        assert seen.count("leader") == 1
        person.type("?")
        person.wait_for("Sort by the next column")
        person.type("?p")
        person.wait_for("PAUSED")
        person.type("p")
        cluster.members[2].kill()
        person.wait_for("away")
        person.type("q")
        assert person.ended() == 0
    cluster.start()


def test_the_shell_walks_through_keys(cluster: ClusterProcess, tmp_path: Path) -> None:
    endpoint = cluster.endpoints[0]
    with Client(endpoint) as client:
        client.put("app/colour", "blue\x1b[31m")
        client.put("app/db/port", "5432")
        client.put("app/with space", "found")
        client.put(b"app/bytes\x00\xff", "raw")
        client.put("top", "1")
    environment = {"XDG_STATE_HOME": str(tmp_path), "PROMPT_TOOLKIT_NO_CPR": "1"}
    command = [*KVSTORE, "shell", "--endpoints", endpoint]
    with Terminal(command, environment=environment) as person:

        def enter(line: str, *responses: str) -> None:
            person.type(f"{line}\r")
            for response in responses:
                person.wait_for(f"\n{response}")

        enter("ls", "app/", "top", "/>")
        enter("cd app", "app/>")
        enter("ls", r"bytes\x00\xff", "colour", "db/", "app/>")
        person.type("get co\t")
        person.wait_for("lour")
        enter("", r"blue\x1b[31m", "app/>")
        person.type("get 'with sp\t")
        person.wait_for("ace")
        enter("", "found", "app/>")
        person.type("get by\t")
        person.wait_for("tes")
        enter("", "raw", "app/>")
        enter("set size 'a b'", "app/>")
        enter("get size", "a b", "app/>")
        enter("get", "Usage: get KEY", "app/>")
        enter("history app/size", "REVISION", "app/>")  # a command of kvstorectl
        enter("get app/ --prefix --keys-only", "app/colour", "", "app/db/port", "app/>")
        enter("watch db/", "press Ctrl-C to stop")
        ctl("--endpoints", endpoint, "put", "app/db/port", "5433")
        person.wait_for("+ app/db/port  5433")
        person.type("\x03")
        person.wait_for("app/>")
        enter("put size 4", "Error: `put` takes full keys", "app/>")
        enter("put ./size 5", "OK", "app/>")
        enter("get size", "5", "app/>")
        enter("history size", "Warning: `history` takes full keys", "app/>")
        enter("cd /app/db", "app/db/>")
        enter("pwd", "app/db/\n")
        enter("cd /", "/>")
        enter("cd app", "app/>")
        enter("rm size", "app/>")
        enter("get size", "no such key", "app/>")
        person.type("exit\r")
        assert person.ended() == 0
    assert "set size 'a b'" in (tmp_path / "kvstore" / "shell").read_text()


@pytest.fixture(scope="module")
def secured() -> Iterator[str]:
    """A member where anna may read only some of the keys."""
    with ClusterProcess(KVSTORED, flags=["--bcrypt-cost=4"]) as running:
        for command in (
            *(f"put {key} 1" for key in ("a/mine/x", "a/other/x", "b/x", "c/x", "d", "/d/x")),
            "user add root:pw",
            "user add anna:pw",
            "role add app",
            "role grant-permission app readwrite a/mine/ --prefix",
            "role grant-permission app write b/ --prefix",
            "role grant-permission app read c --prefix",
            "role grant-permission app read d",
            "user grant-role anna app",
            "auth enable",
        ):
            assert run(["--endpoints", running.endpoints[0], *command.split()]) == 0
        yield running.endpoints[0]


def test_top_shows_a_member_that_starts_to_require_a_login_as_up(secured: str) -> None:
    with (
        Client(secured, user="root", password="pw") as root,
        contextlib.ExitStack() as terminals,
    ):
        root.auth_disable()
        try:
            command = [*KVSTORE, "top", "--endpoints", secured, "--interval", "0.2"]
            person = terminals.enter_context(Terminal(command, size=(24, 80)))
            person.wait_for("press q to quit")
        finally:
            root.auth_enable()
        seen = person.wait_for("login required for the full status: pass --user NAME")
        person.type("q")
        assert person.ended() == 0
    assert " leader " in seen.rpartition("1 of 1 member up")[2]
    assert "away" not in person.text
    assert "…" not in person.text


@pytest.mark.parametrize(
    ("user", "script", "output", "warning"),
    [
        ("anna", "ls", "a/ c/ d", ""),
        ("anna", "cd /a; ls; cd mine; ls; pwd", "mine/ x a/mine/", ""),
        ("anna", "ls b", "", "Error: etcdserver: permission denied"),
        ("root", "cd /d; pwd; cd /; pwd; cd; pwd", "/d/ '/' /", ""),
        ("root", "get /c/x", "1", "(c/x, without the leading slash)"),
        ("root", "rm /c/x; get c/x", "1", "the slash is part of the key /c/x; for c/x, write c/x"),
        ("root", "ls nothing", "", "no keys under nothing/"),
    ],
)
def test_the_shell_shows_what_the_user_may_read_and_means(  # noqa: PLR0913, PLR0917
    secured: str,
    capsys: pytest.CaptureFixture[str],
    user: str,
    script: str,
    output: str,
    warning: str,
) -> None:
    with Client(secured, user=user, password="pw") as client:
        shell = Shell(client, [], user=user)
        for line in script.split(";"):
            shell.run(line)
    printed = capsys.readouterr()
    assert printed.out.split() == output.split()
    assert warning in printed.err if warning else not printed.err


def test_a_piped_script_still_writes_full_keys(secured: str, tmp_path: Path) -> None:
    ended = subprocess.run(
        [*KVSTORE, "shell", "--endpoints", secured, "--user", "root:pw"],
        input="cd c\nput scripted 3\n",
        env={**os.environ, "XDG_STATE_HOME": str(tmp_path)},
        capture_output=True,
        text=True,
        check=True,
    )
    assert "Warning: `put` takes full keys" in ended.stderr
    with Client(secured, user="root", password="pw") as client:
        assert client.delete("scripted").deleted == 1


def test_the_shell_runs_where_it_cannot_save_its_history(secured: str) -> None:
    ended = subprocess.run(
        [*KVSTORE, "shell", "--endpoints", secured, "--user", "root:pw"],
        input="help\n",
        env={**os.environ, "XDG_STATE_HOME": os.devnull},
        capture_output=True,
        text=True,
        check=True,
    )
    assert "commands are not saved for the next shell" in ended.stderr


@pytest.mark.parametrize("command", ["top", "shell"])
def test_an_unreachable_address_exits_with_advice(command: str) -> None:
    with Terminal([*KVSTORE, command, "--endpoints", "127.0.0.1:1"]) as person:
        assert person.ended() == 1
    assert "nothing is listening there. Check that the member is running" in person.text


def test_the_web_ui_is_served_for_any_cluster_until_ctrl_c(cluster: ClusterProcess) -> None:
    command = [*KVSTORE, "ui", "--port", "0", "--endpoints", cluster.endpoints[0]]
    with Terminal(command) as person:
        seen = person.wait_for(f" shows {cluster.endpoints[0]}")
        address = seen.split()[1]
        with urllib.request.urlopen(address) as page:
            assert b"<title>kvstore</title>" in page.read()
        person.type("\x03")
        assert person.ended() == 0
