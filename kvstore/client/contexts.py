"""Contexts: named connection profiles, one of which can be the current one.

They are stored in:

    ~/.config/kvstore/contexts/NAME.json   a profile, in the format of `KVSTORECTL_PROFILE` files
    ~/.config/kvstore/context              the name of the current context
"""

import contextlib
import errno
import json
import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from kvstore.base.atomic_file import write_atomically
from kvstore.client.profiles import InvalidSettings, read_profile

_NAME: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,99}", re.ASCII)
_NAME_MAX: Final = 100
_NOT_IN_NAMES: Final = re.compile(r"[^A-Za-z0-9_.-]+", re.ASCII)
_LOCAL_CLUSTER: Final = (".kvstore", "local")
"""The path components of a local cluster's default directory."""
_PRIVATE: Final = 0o700


class Contexts:
    """The contexts of one user."""

    def __init__(self, environment: Mapping[str, str] = os.environ) -> None:
        self._environment = environment

    @property
    def directory(self) -> Path:
        """The configuration directory. Raises `FileNotFoundError` if the user has no home."""
        home = self._environment.get("XDG_CONFIG_HOME")
        try:
            return (Path(home) if home else Path("~/.config").expanduser()) / "kvstore"
        except RuntimeError as error:
            reason = "this user has no home directory: set HOME or XDG_CONFIG_HOME"
            raise FileNotFoundError(errno.ENOENT, reason, "~/.config") from error

    def file(self, name: str) -> Path:
        """Return the path of a context's file, which may not exist.

        Raises:
            InvalidSettings: `name` is not a valid context name.
        """
        if not _NAME.fullmatch(name):
            raise InvalidSettings(
                f'invalid context name "{name}": use letters, digits, dots, dashes and underscores'
            )
        return self.directory / "contexts" / f"{name}.json"

    def names(self) -> list[str]:
        """Return the names of all contexts."""
        try:
            return sorted(file.stem for file in self.directory.glob("contexts/*.json"))
        except FileNotFoundError:  # no home directory
            return []

    @property
    def current(self) -> str:
        """The name of the current context; empty if there is none."""
        try:
            return (self.directory / "context").read_text().strip()
        except (OSError, UnicodeDecodeError):  # no file, or no home directory
            return ""

    def use(self, name: str) -> None:
        """Set the current context, or unset it if `name` is empty."""
        self._save(self.directory / "context", name + "\n")

    def add(self, name: str, profile: Mapping[str, str | bool]) -> None:
        """Save a profile as a context, in a file that only this user can read."""
        self._save(self.file(name), json.dumps(profile, indent=2) + "\n")

    def add_local(self, directory: Path, profile: Mapping[str, str]) -> str:
        """Add a context for the local cluster in `directory`, and return its name.

        Returns an empty string if the configuration directory is not writable.
        """
        name = local_name(directory)
        try:
            self.add(name, profile)
        except OSError:
            return ""
        return name

    def remove_local(self, directory: Path, profile: Mapping[str, str]) -> None:
        """Remove a local cluster's context, unless its name now refers to another cluster."""
        name = local_name(directory)
        with contextlib.suppress(OSError, ValueError):
            if self.read(name) == profile:
                self.remove(name)

    def remove(self, name: str) -> None:
        """Delete a context, and unset it if it is the current one."""
        self.file(name).unlink()
        if self.current == name:
            self.use("")

    def read(self, name: str) -> dict[str, str]:
        """Return a context's profile.

        Raises:
            InvalidSettings: there is no such context, or its file is not a valid profile.
        """
        self.require(name)
        return read_profile(self.file(name))

    def require(self, name: str) -> None:
        """Check that a context exists.

        Raises:
            InvalidSettings: it does not. The message lists those that do.
        """
        if name not in (names := self.names()):
            known = ", ".join(names) or "none"
            raise InvalidSettings(
                f'there is no context "{name}"; available: {known}', is_bad_argument=True
            )

    def _save(self, file: Path, text: str) -> None:
        file.parent.mkdir(mode=_PRIVATE, parents=True, exist_ok=True)
        write_atomically(file, text.encode(), is_secret=True)


def local_name(directory: Path) -> str:
    """Return the name of the context for the local cluster in `directory`."""
    folder = directory.absolute()
    if folder.parts[-2:] == _LOCAL_CLUSTER:
        folder = folder.parent.parent
    return _NOT_IN_NAMES.sub("-", f"local-{folder.name}")[:_NAME_MAX]
