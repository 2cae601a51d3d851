"""Reads the variable of a `fileKeyRef` from a file that an init container has written."""

import os
import re
import stat
from pathlib import Path

from kvstore_kube.kubelet.file_trees import open_inside, path_of

_BYTES_MAX = 1 << 20
_ENTRY = re.compile(
    r"""[ \t]*+
    (?: \#.*
      | (?P<name>[^=\n]*[^=\s]) =
        (?: '(?P<value>[^']*)' [ \t]* (?:\#.*)?
          | [ \t].*  # as in a shell, a space makes the value empty
        )
    )?
    (?:\n|\Z)""",
    re.VERBOSE,
)


def value_in(text: str, key: str) -> str:
    """Return the first value of `key` among lines of the form NAME='value'; empty if it has none.

    Raises:
        ValueError: a line up to that one is malformed. The message omits it, as it may be secret.
    """
    text, position = text.replace("\r\n", "\n"), 0
    while position < len(text):
        entry = _ENTRY.match(text, position)
        if entry is None:
            line = text.count("\n", 0, position) + 1
            raise ValueError(f"line {line} is not of the form NAME='value'")
        if entry["name"] == key:
            return entry["value"] or ""
        position = entry.end()
    return ""


def read_value(volume: str, path: str, key: str) -> str:
    """Return `value_in` a file of a volume, whose content the pod controls.

    Raises:
        ValueError: the file is missing, outside the volume, too large or malformed.
    """
    try:
        descriptor = open_inside(Path(volume, path), volume)
    except OSError as error:
        raise ValueError("the volume has no such file") from error
    try:
        if not stat.S_ISREG(os.fstat(descriptor).st_mode):  # a FIFO would block the kubelet
            raise ValueError("it is not a regular file")
        with Path(path_of(descriptor)).open("rb") as file:
            content = file.read(_BYTES_MAX + 1)
    finally:
        os.close(descriptor)
    if len(content) > _BYTES_MAX:
        raise ValueError(f"it has more than {_BYTES_MAX} bytes")
    return value_in(content.decode(errors="replace"), key)
