"""kvstorectl reads piped input in the encodings that editors use."""

import io
import sys

import pytest

from kvstore.ctl.failure import Stop
from kvstore.ctl.input_lines import input_lines

TEXT = 'version("a") = "0"\n\nput a Zo\u00eb\n\n'


def lines(monkeypatch: pytest.MonkeyPatch, saved: bytes) -> bytes:
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(saved)))
    return b"".join(input_lines())


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_lines_are_converted_to_utf_8(monkeypatch: pytest.MonkeyPatch, encoding: str) -> None:
    assert lines(monkeypatch, TEXT.encode(encoding)) == TEXT.encode()


def test_binary_data_passes_through(monkeypatch: pytest.MonkeyPatch) -> None:
    assert lines(monkeypatch, b"put a \xff\xfe\n") == b"put a \xff\xfe\n"


def test_truncated_utf_16_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(Stop, match="UTF-16"):
        lines(monkeypatch, TEXT.encode("utf-16")[:-1])
