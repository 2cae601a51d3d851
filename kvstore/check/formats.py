"""Recognizes the format of a history by its content, and parses it."""

import json
import re
from collections.abc import Callable, Iterator
from io import StringIO

from kvstore.check.edn import read_edn
from kvstore.check.history import History, read_history
from kvstore.check.jepsen import from_jepsen, json_of, read_jepsen
from kvstore.check.json_value import Json, MalformedHistory

_LOG_LINE = re.compile(
    r"(?:^|jepsen\.(?:util|print)(?: -|:))[ \t]*"
    r"(?P<record>[^\s{\[(;]+[ \t]+:(?:invoke|ok|fail|info)[ \t]+\S.*)",
    re.MULTILINE,
)
_BEGINNINGS = (
    ("edn", r"[\[(][\s\[]*[^\s\[]+\s+:(?:invoke|info)"),  # [process type f value]
    ("jepsen-json", r'\[\s*(?:\{\s*"|\[\s*["\d])|\{\s*\n\s*"'),
    ("jepsen-json", r'\{[^\n]*"process"\s*:|\{[^\n]*"type"\s*:\s*"invoke"'),
    ("jsonl", r'\{\s*"|\Z'),
    ("edn", r"[{(;#]|\[\s*[{\[\];#]"),
)
"""How a text in each format begins; the first match counts."""
_OWN_RECORD = re.compile(r'\{[^\n]*"type"\s*:\s*"(?:history|operation)"')
_SPACE = re.compile(r"\s*")
_LOG_FIELDS = ("process", "type", "f", "value")


def parse_history(text: str, format: str = "auto") -> History:  # noqa: A002 - as in `--format`
    """Parse a history in one of `FORMATS`, or in the one that its content shows.

    Raises:
        MalformedHistory: the text is not a history in that format.
    """
    if format != "auto" and format not in FORMATS:
        raise ValueError(f"format must be auto or one of {', '.join(FORMATS)}, not {format!r}")
    return FORMATS[_recognized(text) if format == "auto" else format](text)


def _recognized(text: str) -> str:
    text = text.lstrip()
    if _OWN_RECORD.match(text):
        return "jsonl"
    for name, beginning in _BEGINNINGS:
        if re.match(beginning, text):
            return name
    if _LOG_LINE.search(text):
        return "jepsen-log"
    raise MalformedHistory(
        f"line 1: this does not look like a history in any of the formats {', '.join(FORMATS)}"
    )


def _json_values(text: str) -> Iterator[Json]:
    decoder, position = json.JSONDecoder(), 0
    while (space := _SPACE.match(text, position)) and space.end() < len(text):
        try:
            value, position = decoder.raw_decode(text, space.end())
        except (ValueError, RecursionError) as problem:
            raise MalformedHistory(f"invalid JSON: {problem}") from problem
        yield value


def _log_records(text: str) -> Iterator[Json]:
    """Yield the operations of `jepsen.log` or `history.txt`; other log lines are skipped."""
    for number, line in enumerate(text.split("\n"), start=1):
        match = _LOG_LINE.search(line)
        if match is None:
            continue
        # The value is followed by an error or a nemesis's remarks, which need not be EDN.
        process, kind, function, *rest = match["record"].split(maxsplit=3)
        is_free_text = process == ":nemesis" or kind in {":fail", ":info"}
        fields = " ".join((process, kind, function, *([] if is_free_text else rest)))
        try:
            record = dict(zip(_LOG_FIELDS, map(json_of, read_edn(fields)), strict=False))
        except MalformedHistory as problem:
            why = str(problem).removeprefix("line 1: ")
            raise MalformedHistory(f"line {number}: {why}") from problem
        yield record | {"error": "".join(rest).strip()} if is_free_text else record


FORMATS: dict[str, Callable[[str], History]] = {
    "jsonl": lambda text: read_history(StringIO(text)),
    "edn": read_jepsen,
    "jepsen-json": lambda text: from_jepsen(_json_values(text)),
    "jepsen-log": lambda text: from_jepsen(_log_records(text)),
}
"""The readers, by the name of their format."""
