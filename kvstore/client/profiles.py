"""Reads profiles: JSON objects whose keys are the names of kvstorectl's global flags."""

import json
from pathlib import Path

from kvstore.base import go_values
from kvstore.base.client_flags import BOOLEANS, STRINGS
from kvstore.base.errors import KvstoreError
from kvstore.base.saved_text import text_of


class InvalidSettings(KvstoreError, ValueError):
    """A flag, variable, profile, context or TLS file is invalid. The message names it."""

    def __init__(self, message: str, *, is_bad_argument: bool = False) -> None:
        super().__init__(message)
        self.is_bad_argument = is_bad_argument
        """Whether etcdctl reports this as a bad argument, which has its own exit code."""


def read_profile(file: Path) -> dict[str, str]:
    """Return a profile's settings as they would be written on a command line.

    A null leaves its setting unset, and `endpoints` may be a list.

    Raises:
        InvalidSettings: the file is unreadable, or has an unknown key or a value of the wrong type.
    """
    try:
        # Numbers keep their text, because a password may look like one.
        return _settings(json.loads(text_of(file.read_bytes()), parse_int=str, parse_float=str))
    except (OSError, ValueError, TypeError, RecursionError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        raise InvalidSettings(f"the profile {file} cannot be read: {reason}") from error


def _settings(content: object) -> dict[str, str]:
    if not isinstance(content, dict):
        raise TypeError('it must be a JSON object, such as {"endpoints": "HOST:PORT"}')
    for name in content:
        if name not in STRINGS and name not in BOOLEANS:
            raise ValueError(f"unknown key {json.dumps(name)}; {_suggestion(name)}")
    return {name: _text(name, value) for name, value in content.items() if value is not None}


def _text(name: str, value: object) -> str:
    if name in BOOLEANS:
        try:
            return "true" if go_values.boolean(str(value)) else "false"
        except ValueError:
            raise TypeError(f'"{name}" must be true or false') from None
    if isinstance(value, str):
        return value
    if name != "endpoints":
        raise TypeError(f'"{name}" must be a string')
    if isinstance(value, list) and value and all(isinstance(one, str) for one in value):
        return ",".join(value)
    raise TypeError('"endpoints" must be a string, or a list of one or more strings')


def _suggestion(name: str) -> str:
    import difflib  # noqa: PLC0415  # only needed for this error

    known = [*STRINGS, *BOOLEANS]
    spelled = name.lower().replace("_", "-").removeprefix("etcdctl-")
    similar = difflib.get_close_matches(spelled, known, n=1)
    return f'did you mean "{similar[0]}"?' if similar else f"the keys are: {', '.join(known)}"
