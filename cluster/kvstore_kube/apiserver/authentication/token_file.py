"""Reads the static token file (`--token-auth-file`).

Each CSV line is `token,user,uid`, optionally followed by the groups in one quoted column: `"a,b"`.
"""

import csv
import re
from collections.abc import Mapping
from io import StringIO
from pathlib import Path

from kvstore.base.saved_text import NotText, text_of
from kvstore_kube.apiserver.request.user import AUTHENTICATED, User

_COLUMNS = range(3, 5)
_TITLES = (["token", "user"], ["token", "username"], ["token", "user name"], ["token", "name"])


def read(path: Path) -> Mapping[str, User]:
    """Return a mapping from token to user.

    Raises:
        ValueError: a line is invalid. The message has the line number, but never the token.
    """
    users: dict[str, User] = {}
    try:
        text = text_of(path.read_bytes())
    except NotText as error:
        raise ValueError(f"{path}: {error}") from None
    first = text.partition("\n")[0]
    if "," not in first.partition('"')[0] and (found := re.search("[;\t]", first)):
        used = "semicolons" if found[0] == ";" else "tabs"
        raise ValueError(f"{path}, line 1: columns are separated by {used}, expected commas")
    lines = csv.reader(StringIO(text, newline=""), strict=True)
    try:
        for columns in lines:
            if any(column.strip() for column in columns):
                _add(users, [column.strip() for column in columns])
    except (csv.Error, ValueError) as error:
        raise ValueError(f"{path}, line {lines.line_num}: {error}") from None
    return users


def _add(users: dict[str, User], columns: list[str]) -> None:
    while len(columns) > _COLUMNS.stop - 1 and not columns[-1]:
        columns = columns[:-1]  # spreadsheets pad all lines to the same number of columns
    if len(columns) not in _COLUMNS:
        wanted = "token, user, uid and optional groups"
        raise ValueError(f"expected {wanted}, found {len(columns)} columns")
    token, name, uid, *rest = columns
    if not users and [token.lower(), name.lower()] in _TITLES:
        raise ValueError("this line is a header row, not a user: remove it")
    if not token or not name:
        raise ValueError("the token or its user is empty")
    if not token.isascii():
        raise ValueError("the token is not ASCII")
    if token in users:
        raise ValueError("duplicate token")
    groups = [group for group in map(str.strip, "".join(rest).split(",")) if group]
    users[token] = User(name, tuple(dict.fromkeys([*groups, AUTHENTICATED])), uid)
