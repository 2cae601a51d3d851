"""`kvstore top` and `kvstore shell`, run in a terminal."""

import sys
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from kvstore.client import Client
from tests.support.cluster_process import KVSTORED, ClusterProcess
from tests.support.commands import ctl
from tests.support.terminal import Terminal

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
        enter("rm size", "app/>")
        enter("get size", "no such key", "app/>")
        person.type("exit\r")
        assert person.ended() == 0
    assert "set size 'a b'" in (tmp_path / "kvstore" / "shell").read_text()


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
