"""Client regular expressions: RE2 syntax, with errors recorded from kube-apiserver 1.33."""

import pytest

from kvstore_kube.kube_api import patterns
from kvstore_kube.kube_api.cel import regexes
from kvstore_kube.kube_api.patterns import PatternError


@pytest.mark.parametrize(
    ("pattern", "fits"),
    [(r"^\p{L}+\z", True), ("[[:digit:]]", False), (r"^\w+$", False), ("(?<name>é)", True)],
)
def test_the_syntax_is_that_of_re2(pattern: str, fits: bool) -> None:
    assert patterns.matches("né", pattern) is fits


def test_matching_takes_linear_time() -> None:
    assert not patterns.matches("a" * 100_000 + "!", "^(a+)+$")  # exponential with backtracking


@pytest.mark.parametrize(
    ("pattern", "message"),
    [
        ("(", "missing closing ): `(`"),
        ("a)", "unexpected ): `a)`"),
        ("[a", "missing closing ]: `[a`"),
        ("a**", "invalid nested repetition operator: `**`"),
        ("*", "missing argument to repetition operator: `*`"),
        ("\\", "trailing backslash at end of expression: ``"),
        (r"(a)\1", r"invalid escape sequence: `\1`"),
        (r"\C", r"invalid escape sequence: `\C`"),
        ("(?=a)", "invalid or unsupported Perl syntax: `(?=`"),
        ("a{1001}", "invalid repeat count: `{1001}`"),
        ("[z-a]", "invalid character class range: `z-a`"),
        ("(?P<n", "invalid named capture: `(?P<n`"),
    ],
)
def test_a_malformed_pattern_is_rejected_with_the_go_message(pattern: str, message: str) -> None:
    with pytest.raises(PatternError) as refused:
        patterns.check(pattern)
    assert str(refused.value) == f"error parsing regexp: {message}"


def test_matches_are_those_of_go() -> None:
    assert regexes.find("é12 34", "[0-9]+") == "12"
    assert regexes.find("é", "[0-9]+") == ""
    assert regexes.find_all("é12 34 56", "[0-9]+", 2) == ["12", "34"]
    assert regexes.find_all("axb", "x*") == ["", "x", ""]
