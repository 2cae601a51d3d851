"""kvstorectl's history, edit, export and import commands, in a terminal and in a script."""

import json
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from kvstore.client import Client
from tests.support.clusters.process import KVSTORED, ClusterProcess
from tests.support.readme import ROOT
from tests.support.tools.commands import ctl
from tests.support.tools.terminal import Terminal

pytestmark = [pytest.mark.slow]

CTL = (sys.executable, "-m", "kvstore.cli.control")
GREEN, RED, BOLD = "\x1b[32m", "\x1b[31m", "\x1b[1m"


@pytest.fixture(scope="module")
def endpoint() -> Iterator[str]:
    with ClusterProcess(KVSTORED) as cluster:
        yield cluster.endpoints[0]


@pytest.fixture
def client(endpoint: str) -> Iterator[Client]:
    with Client(endpoint) as opened:
        yield opened


def at_terminal(endpoint: str, *arguments: str, **environment: str) -> Terminal:
    return Terminal([*CTL, "--endpoints", endpoint, *arguments], environment=environment)


def editor(folder: Path, *commands: str) -> str:
    """Return an editor script that runs `commands` on its file, "$1"."""
    script = folder / "editor"
    script.write_text("\n".join(["#!/bin/sh", *commands]))
    script.chmod(0o700)
    return str(script)


def test_a_history_shows_every_change_with_its_time(endpoint: str, client: Client) -> None:
    client.put("app/colour", "blue")
    client.put("app/colour", "\x1b[31mgreen")
    last = client.delete("app/colour").header.revision
    with at_terminal(endpoint, "history", "app/colour") as person:
        assert person.ended() == 0
    assert "REVISION" in person.text
    assert f"{GREEN}{last - 2}" in person.raw
    assert f"{RED}{last}" in person.raw
    assert r"\x1b[31mgreen" in person.text, "a value does not colour the terminal"
    lines = ctl("--endpoints", endpoint, "history", "app/colour").splitlines()
    assert [line.split("\t")[0] for line in lines] == [str(last - 2), str(last - 1), str(last)]
    assert [line.split("\t")[2] for line in lines] == ["created", "changed", "deleted"]

    client.compact(last - 1)
    lines = ctl("--endpoints", endpoint, "history", "app/colour").splitlines()
    assert [line.split("\t")[0] for line in lines] == [str(last - 1), str(last)]

    compacted = client.put("app/other", "").header.revision
    client.compact(compacted)
    with at_terminal(endpoint, "history", "app/colour") as person:
        assert person.ended() == 0
    assert f"no history since the compaction at revision {compacted}" in person.text
    assert "audit" in person.text


def test_names_of_users_and_roles_are_escaped_only_in_a_terminal(endpoint, client) -> None:
    name = "ann\x1b[2J\nroot"
    client.user_add(name, None)
    client.role_add(name)
    client.user_grant_role(name, name)
    client.role_grant_permission(name, name, "read")
    for words, count in (
        (("user", "list"), 1),
        (("role", "list"), 1),
        (("user", "get", name), 2),
        (("role", "get", name), 2),
        (("user", "get", name, "--detail"), 3),
    ):
        with at_terminal(endpoint, *words) as person:
            assert person.ended() == 0
        assert person.raw.count(r"ann\x1b[2J\nroot") == count
    assert ctl("--endpoints", endpoint, "user", "list").strip() == name


def test_a_prefix_is_diffed_and_restored_after_a_preview(endpoint: str, client: Client) -> None:
    client.put("old/a", "1")
    before = client.put("old/b", "1\n2\n3").header.revision
    client.put("old/b", "1\n2!\n3")
    client.delete("old/a")
    client.put("old/c", "new")
    shown = ctl("--endpoints", endpoint, "diff", "old/", "--from", str(before))
    expected = ["- old/a", "    -1", "~ old/b", "     1", "    -2", "    +2!", "     3"]
    assert shown.splitlines() == [*expected, "+ old/c", "    +new"]
    with at_terminal(endpoint, "diff", "old/", "--from", str(before)) as person:
        assert person.ended() == 0
    assert f"{RED}{BOLD}- old/a" in person.raw
    assert f"{GREEN}{BOLD}+ old/c" in person.raw
    with at_terminal(endpoint, "revert", "old/", "--prefix", "--to", str(before)) as person:
        person.wait_for("Change 3 keys?")
        person.type("y\n")
        assert person.ended() == 0
    found = client.range("old/a"), client.range("old/b"), client.range("old/c")
    assert [[kv.value for kv in response.kvs] for response in found] == [[b"1"], [b"1\n2\n3"], []]


def test_nothing_is_restored_after_a_concurrent_change(endpoint: str, client: Client) -> None:
    before = client.put("race/a", "1").header.revision
    client.put("race/a", "2")
    with at_terminal(endpoint, "revert", "race/", "--prefix", "--to", str(before)) as person:
        person.wait_for("Change 1 key?")
        client.put("race/b", "quick")
        person.type("y\n")
        assert person.ended() == 1
    assert "the keys were modified concurrently" in person.text
    kept = client.get("race/a")
    assert kept is not None
    assert kept.value == b"2"
    words = ("--endpoints", endpoint, "revert", "race/a", "--to", str(before))
    assert "add --yes" in ctl(*words, code=128)


def test_a_value_is_edited_unless_it_changed_concurrently(
    endpoint: str, client: Client, tmp_path: Path
) -> None:
    client.put("edit/me", "one")
    script = editor(tmp_path, 'echo two >> "$1"')
    with at_terminal(endpoint, "edit", "edit/me", VISUAL=script) as person:
        assert person.ended() == 0, person.text
    edited = client.get("edit/me")
    assert edited is not None
    assert edited.value == b"onetwo"

    put = " ".join([*CTL, "--endpoints", endpoint, "put", "edit/me", "quick"])
    script = editor(tmp_path, put, 'echo mine > "$1"')
    environment = {"VISUAL": script, "PYTHONPATH": str(ROOT), "TMPDIR": str(tmp_path)}
    with at_terminal(endpoint, "edit", "edit/me", **environment) as person:
        assert person.ended() == 1
    assert "edit/me was modified concurrently" in person.text
    (kept,) = tmp_path.glob("kvstore-*")
    assert kept.read_text() == "mine\n"


def test_a_time_names_the_revision_that_was_current(endpoint: str, client: Client) -> None:
    before = client.put("timed", "then").header.revision
    client.put("timed", "now")
    with at_terminal(endpoint, "get", "timed", "--at", str(before)) as person:
        assert person.ended() == 0
    assert person.text.splitlines() == ["timed", "then"]
    with at_terminal(endpoint, "get", "timed", "--at", "10 years ago") as person:
        assert person.ended() == 1
    assert "no revision is recorded for" in person.text
    assert "is in the future" in ctl("get", "timed", "--at", "2999-01-01", code=128)
    assert "neither a revision nor a time" in ctl("get", "timed", "--at", "soon", code=128)


@pytest.mark.parametrize("format_", ["json", "yaml", "env"])
def test_an_export_can_be_imported(
    endpoint: str, client: Client, tmp_path: Path, format_: str
) -> None:
    values = {"size": "3", "text": "two\nlines # 'quoted' \"twice\" <script>", "no": "no"}
    for name, value in values.items():
        client.put(f"from/{format_}/{name}", value)
    file = tmp_path / f"saved.{format_}"
    words = ("--endpoints", endpoint)
    file.write_text(ctl(*words, "export", f"from/{format_}/", "--format", format_))
    with at_terminal(endpoint, "export", f"from/{format_}/", "--format", format_) as person:
        assert person.ended() == 0
    assert person.text == file.read_text(), "a person sees what a file would hold"
    prefix = ("--prefix", "to/") if format_ == "env" else ("--prefix", "again/")
    with at_terminal(endpoint, "import", str(file), *prefix) as person:
        assert person.ended() == 0
    assert "3 put, 0 unchanged\n" in person.text
    assert ctl(*words, "import", str(file), *prefix) == "0 put, 3 unchanged\n"
    found = json.loads(ctl(*words, "export", prefix[1]))
    assert {key.rpartition("/")[2]: value for key, value in found.items()} == values


def test_a_context_is_added_used_and_seen(
    endpoint: str, client: Client, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    client.put("by/context", "found")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.delenv("ETCDCTL_ENDPOINTS", raising=False)
    with Terminal([*CTL, "context", "add", "here", "--endpoints", endpoint]) as person:
        assert person.ended() == 0
    assert "select it with `kvstorectl context use here`" in person.text
    assert ctl("get", "by/context", "--print-value-only", "--context", "here") == "found\n"
    ctl("context", "use", "here")
    assert ctl("get", "by/context", "--print-value-only") == "found\n"
    with Terminal([*CTL, "context", "ls"]) as person:
        assert person.ended() == 0
    assert "NAME" in person.text
    assert f"{GREEN}*  here  {endpoint}" in person.raw
    assert "available: here" in ctl("context", "use", "away", code=128)


def test_the_history_of_a_prefix_names_the_keys(endpoint: str, client: Client) -> None:
    client.put("many/a", "1")
    client.put("many/b", "2")
    client.put("many0", "outside")
    client.delete("many/a")
    words = ("--endpoints", endpoint, "history", "many/", "--prefix")
    assert [line.split("\t")[2:] for line in ctl(*words).splitlines()] == [
        ["created", "many/a", "1"],
        ["created", "many/b", "2"],
        ["deleted", "many/a", ""],
    ]
    last = json.loads(ctl(*words, "--limit", "1", "-w", "json"))
    assert (last["what"], last["key"]) == ("deleted", "many/a")


def test_a_diff_from_0_starts_at_the_empty_store_and_prints_json(
    endpoint: str, client: Client
) -> None:
    client.put("zero/a", "1")
    before = client.put("zero/b", "2").header.revision
    client.put("zero/a", "3")
    client.delete("zero/b")
    words = ("--endpoints", endpoint, "diff", "zero/")
    assert ctl(*words, "--from", "0").splitlines() == ["+ zero/a", "    +3"]
    assert ctl(*words, "--from", "now") == ""
    assert list(map(json.loads, ctl(*words, "--from", str(before), "-w", "json").splitlines())) == [
        {"key": "zero/a", "what": "changed", "before": "1", "after": "3"},
        {"key": "zero/b", "what": "deleted", "before": "2", "after": None},
    ]
