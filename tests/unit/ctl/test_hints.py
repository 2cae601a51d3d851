"""Errors come with a hint, at a terminal only."""

import sys

import pytest

from kvstore.base import errors
from kvstore.ctl.commands import run
from kvstore.ctl.hints import HINTS, hint_for

NOT_THE_SERVERS = {
    "connection refused",
    "the server closed the connection",
    "certificate verify failed",
    "certificate required",
    "[SSL: ",
    "(EOF)",
    "Handshake read failed",
    "i/o timeout",
    "Deadline Exceeded",
    "kvstorepb.ReadReplicas",
}
"""Messages from libraries and older servers. The others are server errors, checked below."""


def messages() -> list[str]:
    """Return the message of every error that a member can send."""
    kinds = [each for each in vars(errors).values() if isinstance(each, type)]
    return [str(each.message) for each in kinds if isinstance(getattr(each, "message", None), str)]


@pytest.mark.parametrize("part", sorted(HINTS.keys() - NOT_THE_SERVERS))
def test_a_hint_belongs_to_an_error_that_exists(part: str) -> None:
    assert any(part in message and hint_for(message) == HINTS[part] for message in messages())


@pytest.mark.parametrize("is_terminal", [True, False])
def test_hints_are_printed_only_at_a_terminal(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], is_terminal: bool
) -> None:
    monkeypatch.setattr(sys.stderr, "isatty", lambda: is_terminal)
    assert run(["get", "a", "--endpoints=127.0.0.1:1", "--command-timeout=100ms"]) == 1
    stderr = capsys.readouterr().err
    assert "Error: context deadline exceeded\n" in stderr
    assert ("connection refused: nothing is listening there." in stderr) is is_terminal


def test_every_hint_ends_with_punctuation() -> None:
    assert [hint for hint in HINTS.values() if hint[-1] not in ".?"] == []


def test_a_missing_client_certificate_is_not_taken_for_a_server_without_tls() -> None:
    assert "pass --cert" in hint_for("[SSL: TLSV13_ALERT_CERTIFICATE_REQUIRED] (_ssl.c:2580)")
