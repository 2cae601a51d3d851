"""Text files are decoded in their detected encoding."""

import pytest

from kvstore.base.saved_text import NotText, text_of


@pytest.mark.parametrize(
    "encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"]
)
@pytest.mark.parametrize("text", ["name: Zoë\n", "{}", "k"])
def test_common_encodings_are_detected(text: str, encoding: str) -> None:
    assert text_of(text.encode(encoding)) == text


def test_bare_carriage_returns_are_line_endings() -> None:
    assert text_of(b"a: 1\rb: 2\r") == "a: 1\nb: 2\n"
    assert text_of(b"a: 1\r\nb: 'x\ry'\r\n") == "a: 1\r\nb: 'x\ry'\r\n"


def test_an_empty_file_is_empty_text() -> None:
    assert text_of(b"") == ""


def test_an_unknown_encoding_is_rejected_with_the_line_number() -> None:
    with pytest.raises(NotText, match=r"line 2 is not UTF-8.*0xeb"):
        text_of("a: 1\nname: Zoë\n".encode("latin-1"))


def test_a_truncated_character_is_rejected() -> None:
    with pytest.raises(NotText, match="UTF-16"):
        text_of("name".encode("utf-16")[:-1])
