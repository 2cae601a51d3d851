"""The interpreter and the packages with which this process would run a member.

Links to directories are resolved early, because a deploy points them to the next release.
"""

import os
import sys
from pathlib import Path
from typing import NamedTuple, Self

_ROOT = Path(__file__).parents[2].resolve()
"""The entry of `sys.path` that has kvstore."""
_MODULE = _ROOT.joinpath(*Path(__file__).parts[-3:])
_FILE = next(path for path in (_MODULE, *_MODULE.parents) if path.exists())
"""This module, or the archive that holds it."""
_STAMP = (_FILE.stat().st_ino, _FILE.stat().st_mtime_ns)
"""Differs in a process that has started after an upgrade in place."""


class Installation(NamedTuple):
    """A Python, and the path on which it finds kvstore and its dependencies."""

    python: Path
    path: tuple[str, ...]

    @classmethod
    def current(cls) -> Self:
        """Return that of this process."""
        python = Path(sys.executable or "")
        if not python.name.startswith(("python", "pypy")):  # a server that embeds Python
            major, minor = sys.version_info[:2]
            python = Path(sys.exec_prefix, "bin", f"python{major}.{minor}")
        # The interpreter's own link leads out of its virtual environment.
        return cls(python.parent.resolve() / python.name, _search_path())

    @property
    def identity(self) -> str:
        """Equal in all programs of one release, although each adds its own folders to the path."""
        return repr((str(self.python.parent), sys.version, str(_ROOT), _STAMP))

    def obstacle(self) -> str:
        """Return why it cannot run a member and what to do about that, or "" if it can."""
        if getattr(sys, "frozen", False) or "__compiled__" in globals():  # the latter is Nuitka's
            return (
                "a frozen program, as made by PyInstaller, has no Python to run the member with. "
                "Ship a virtual environment, a pex or a shiv instead, or connect a Client to a "
                "separate kvstored"
            )
        if missing := [path for path in (self.python, _FILE) if not path.exists()]:
            return (
                f"the member needs {missing[0]}, which does not exist. If this release of the "
                "application was deleted, restart the process from the current one"
            )
        return ""


def _search_path() -> tuple[str, ...]:
    """Return `sys.path` with the application's own folders last.

    The member imports more than the application does, and must not get its `yaml.py` or `jwt.py`.
    """
    given = filter(None, os.environ.get("PYTHONPATH", "").split(os.pathsep))
    known = {_ROOT, *(Path(entry).resolve() for entry in given)}
    standard_library = Path(os.__file__).parent.resolve()

    def is_own(entry: Path) -> bool:
        is_library = entry in known or entry.is_relative_to(standard_library)
        return not (is_library or any(entry.glob("*.dist-info")))

    listed: list[object] = [*sys.path]  # imports ignore all but strings
    entries = [Path(entry).resolve() for entry in listed if isinstance(entry, str)]
    ordered = sorted(dict.fromkeys(entries), key=is_own)
    if _ROOT not in ordered:  # it was found by an import hook, or in a former working directory
        ordered.append(_ROOT)
    return tuple(str(entry) for entry in ordered if os.pathsep not in str(entry))
