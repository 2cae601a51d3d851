"""Output masks in addition to those of `etcdctl_script`, and the comparison of transcripts."""

import re
from collections.abc import Sequence

Line = tuple[str, int, str]
"""A command, its exit code, its output."""

_MASKS = (
    # Server-chosen lease ids, and their decreasing TTLs.
    (re.compile(r'("(?:id|lease|Lease|LeaseID|leader|Leader)" ?: ?)\d{10,}'), r"\1ID"),
    (re.compile(r'("(?:ttl|TTL)" ?: ?)\d{2,}'), r"\1TTL"),
    (re.compile(r'("took" ?: ?)"[^"]*"', re.IGNORECASE), r"\1TIME"),
    # The stack trace that follows a panic of etcdctl.
    (re.compile(r"^(panic: .*\n)(.|\n)*"), r"\1"),
)


def masked_transcript(lines: Sequence[Line]) -> list[Line]:
    """Return the lines with the masks applied."""
    return [(command, code, _masked(output)) for command, code, output in lines]


def _masked(output: str) -> str:
    for pattern, replacement in _MASKS:
        output = pattern.sub(replacement, output)
    return output


def differing(reference: Sequence[Line], candidate: Sequence[Line]) -> list[str]:
    """Describe every command whose two outputs differ; panics of etcdctl are ignored."""
    return [
        f"{command}\n  expected {expected}\n  got      {got}"
        for (command, *expected), (_, *got) in zip(reference, candidate, strict=True)
        if expected != got and not str(expected[-1]).startswith("panic: ")
    ]
