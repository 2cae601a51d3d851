"""How `kvstorectl watch` parses its keys and its command."""

import pytest

from kvstore.ctl.commands import watches
from kvstore.ctl.failure import Stop


def wanted(line: str, monkeypatch: pytest.MonkeyPatch, key: str = "", end: str = "") -> object:
    monkeypatch.setenv("ETCDCTL_WATCH_KEY", key)
    monkeypatch.setenv("ETCDCTL_WATCH_RANGE_END", end)
    found = watches._wanted(watches.watch.make_context("watch", line.split()))
    return found.keys, list(found.command)


@pytest.mark.parametrize(
    ("line", "in_environment", "keys", "command"),
    [
        ("k", "", b"k", []),
        ("k --rev 1", "other", b"k", []),
        ("k -- echo -a", "", b"k", ["echo", "-a"]),
        ("k --rev 1 -- echo -- a", "", b"k", ["echo", "--", "a"]),
        ("--rev 1", "k", b"k", []),
        ("--rev 1 -- echo a", "k", b"k", ["echo", "a"]),
    ],
)
def test_arguments_after_the_dashes_are_the_command(
    line: str,
    in_environment: str,
    keys: bytes,
    command: list[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    assert wanted(line, monkeypatch, in_environment) == (keys, command)


@pytest.mark.parametrize(
    ("line", "end", "error_message"),
    [
        ("-- echo a", "", "bad number of arguments"),
        ("k --", "", "bad number of arguments (found separator --, but no commands)"),
        ("k l --prefix", "", "`range_end` and `--prefix` are mutually exclusive"),
        ("k", "l", 'ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END="l"'),
    ],
)
def test_invalid_arguments_get_etcdctls_messages(
    line: str, end: str, error_message: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with pytest.raises(Stop) as refusal:
        wanted(line, monkeypatch, end=end)
    assert (refusal.value.code, refusal.value.message) == (128, error_message)
