"""Rewrites CEL syntax that the library does not support.

The library has optional values but not their syntax (`object.?spec.?paused.orValue(false)`), so
`a.?b` and `a[?b]` become calls to `OPTIONAL_FIELD`. Its `matches` does not use RE2 and cannot be
overridden, so `a.matches(b)` becomes a call to `MATCHES`. Kubernetes uses neither name.
"""

import re
from collections.abc import Collection, Iterator

OPTIONAL_FIELD = "optional_field__"
MATCHES = "matches__"
_TOKEN = re.compile(
    r"""
    (?P<string> [rRbB]{0,2}
        (?: \"{3}.*?\"{3} | '{3}.*?'{3} | "(?:[^"\\\n]|\\.)*" | '(?:[^'\\\n]|\\.)*' ) )
  | (?P<comment> //[^\n]* )
  | (?P<match> \.\s*(?P<function> matches | find | findAll )\s*\( )
  | (?P<select> \.\s*\?\s*(?P<name>[A-Za-z_]\w*) )
  | (?P<index> \[\s*\? )
  | (?P<word> \w+ )
  | (?P<other> . )
    """,
    re.VERBOSE | re.DOTALL,
)


def desugared(text: str) -> str:
    """Rewrite an expression. Malformed input is left for the compiler to reject."""
    if "?" not in text and "matches" not in text:
        return text
    parts: list[str] = []
    closings: list[str] = []
    follows_value = False
    for token in _TOKEN.finditer(text):
        part = token[0]
        if token["select"]:
            part = f'.{OPTIONAL_FIELD}("{token["name"]}")'
        elif token["function"] == "matches":
            part = f".{MATCHES}("
        elif token["index"] and follows_value:
            part = f".{OPTIONAL_FIELD}("
            closings.append(")")
        elif part.startswith("["):  # a list literal: the library rejects a `?` in it
            closings.append("]")
        elif part == "]" and closings:
            part = closings.pop()
        parts.append(part)
        if not part.isspace() and not token["comment"]:
            follows_value = bool(token["word"] or token["select"] or part in ")]}")
    return "".join(parts)


def pattern_literals(text: str) -> Iterator[tuple[str, str, int]]:
    """Yield (function, literal, offset) for each call with a literal regular expression."""
    function = ""
    for token in _TOKEN.finditer(text):
        if function and token["string"]:
            yield function, token[0], token.start()
        if not token[0].isspace():
            function = token["function"] or ""


def selections(
    text: str, variables: Collection[str]
) -> Iterator[tuple[int, list[tuple[int, str]]]]:
    """Yield each variable's offset, with the (dot offset, name) of the fields selected from it.

    `self.a.b.size()` selects `a` and `b`: a method name is not a field.
    """
    parts = [token for token in _TOKEN.finditer(text) if not token[0].isspace()]
    for at, token in enumerate(parts):
        if token[0] not in variables or (at and parts[at - 1][0] == "."):
            continue
        found = []
        for dot, name, after in zip(
            parts[at + 1 :: 2], parts[at + 2 :: 2], [*parts[at + 3 :: 2], None], strict=False
        ):
            is_called = after is not None and after[0] == "("
            if dot[0] != "." or not name["word"] or is_called:
                break
            found.append((dot.start() - token.start(), name[0]))
        yield token.start(), found
