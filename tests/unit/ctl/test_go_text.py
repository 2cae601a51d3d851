"""Go's text formats, checked against the output of etcdctl 3.5."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore.base.go_values import format_duration
from kvstore.ctl.failure import Stop
from kvstore.ctl.go_text import integer, quoted, size, unquoted
from kvstore.ctl.output.table_format import table_lines
from kvstore.ctl.settings import settings_from


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        (b'\x01\xff"x\n', r'"\x01\xff\"x\n"'),
        ("é".encode(), '"é"'),
        (b"\\\x7f", r'"\\\x7f"'),
        ("\u200b".encode(), r'"\u200b"'),
    ],
)
def test_bytes_are_quoted_like_percent_q(text: bytes, shown: str) -> None:
    assert quoted(text) == shown


@given(st.binary())
def test_quoting_round_trips(text: bytes) -> None:
    assert unquoted(quoted(text)) == text


@pytest.mark.parametrize(
    ("seconds", "shown"),
    [
        (0.003005974, "3.005974ms"),
        (5.000390417, "5.000390417s"),
        (61.5, "1m1.5s"),
        (0, "0s"),
        (86400, "24h0m0s"),
        (86399, "23h59m59s"),
    ],
)
def test_durations_are_formatted_as_in_go(seconds: float, shown: str) -> None:
    assert format_duration(seconds) == shown


def test_timeouts_are_unsigned_go_durations() -> None:
    def timeout_s(text: str) -> float:
        return settings_from({"endpoints": "h:1", "command-timeout": text}, {}).command_timeout_s

    assert timeout_s("1m30s") == 90.0
    assert timeout_s("500ms") == 0.5
    for text in ("5", "-5s"):
        with pytest.raises(Stop, match=f'invalid duration "{text}"'):
            timeout_s(text)


@pytest.mark.parametrize(
    ("count", "shown"), [(0, "0 B"), (20480, "20 kB"), (1_500_000, "1.5 MB"), (999, "999 B")]
)
def test_sizes_are_formatted_as_in_go_humanize(count: int, shown: str) -> None:
    assert size(count) == shown


def test_invalid_integers_get_gos_error_messages() -> None:
    with pytest.raises(ValueError, match=r'strconv\.ParseInt: parsing "zz": invalid syntax'):
        integer("zz", 16)
    with pytest.raises(ValueError, match="value out of range"):
        integer(str(1 << 63))


def test_a_table_has_centered_titles_and_right_aligned_cells() -> None:
    assert list(table_lines(("ID", "Name"), [["12345", "default"]])) == [
        "┌───────┬─────────┐",
        "│  ID   │  NAME   │",
        "├───────┼─────────┤",
        "│ 12345 │ default │",
        "└───────┴─────────┘",
    ]


@pytest.mark.parametrize("text", ["a", '"', '"a', r'"\q"', '"a"b"'])
def test_a_malformed_literal_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match=r"expected quoted string|invalid syntax"):
        unquoted(text)
