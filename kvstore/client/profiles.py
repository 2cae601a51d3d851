"""Reads profiles: JSON objects whose keys are the names of kvstorectl's global flags."""

import functools
import json
from pathlib import Path

from kvstore.base import go_values
from kvstore.base.client_flags import BOOLEANS, STRINGS
from kvstore.base.errors import KvstoreError
from kvstore.base.saved_text import text_of
from kvstore.client.compatibility import log_warning


class InvalidSettings(KvstoreError, ValueError):
    """A flag, variable, profile, context or TLS file is invalid. The message names it."""

    def __init__(self, message: str, *, is_bad_argument: bool = False) -> None:
        super().__init__(message)
        self.is_bad_argument = is_bad_argument
        """Whether etcdctl reports this as a bad argument, which has its own exit code."""


def read_profile(file: Path) -> dict[str, str]:
    """Return a profile's settings as they would be written on a command line.

    A null leaves its setting unset, and `endpoints` may be a list. An unknown key is ignored,
    with a warning.

    Raises:
        InvalidSettings: the file is unreadable, or has a value of the wrong type.
    """
    try:
        # Numbers keep their text, because a password may look like one.
        content = json.loads(text_of(file.read_bytes()), parse_int=str, parse_float=str)
        return _settings(content, file)
    except (OSError, ValueError, TypeError, RecursionError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        raise InvalidSettings(f"the profile {file} cannot be read: {reason}") from error


def _settings(content: object, file: Path) -> dict[str, str]:
    if not isinstance(content, dict):
        raise TypeError('it must be a JSON object, such as {"endpoints": "HOST:PORT"}')
    settings = {}
    for name, value in content.items():
        if name not in STRINGS and name not in BOOLEANS:
            _warn_of_unknown_key(file, name)
        elif value is not None:
            settings[name] = _text(name, value)
    return settings


@functools.cache  # once, although a command may read a profile several times
def _warn_of_unknown_key(file: Path, name: str) -> None:
    log_warning(
        f"Warning: the profile {file} has the unknown key {json.dumps(name)}, which is ignored; "
        f"{_suggestion(name)}"
    )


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
    if isinstance(value, list) and value and all(isinstance(item, str) for item in value):
        return ",".join(value)
    raise TypeError('"endpoints" must be a string, or a list of one or more strings')


def _suggestion(name: str) -> str:
    import difflib  # noqa: PLC0415  # only needed for this warning

    known = [*STRINGS, *BOOLEANS]
    spelled = name.lower().replace("_", "-").removeprefix("etcdctl-")
    similar = difflib.get_close_matches(spelled, known, n=1)
    return f'did you mean "{similar[0]}"?' if similar else f"the keys are: {', '.join(known)}"
