"""Resolves a command's settings with `kvstore.client.settings`. Invalid ones abort the command."""

import contextlib
import functools
import os
import sys
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from kvstore.ctl.failure import Exit, Stop

if TYPE_CHECKING:
    from kvstore.client.settings import Settings


def settings_from(
    flags: Mapping[str, str | bool], environment: Mapping[str, str] = os.environ
) -> "Settings":
    """Resolve the settings. At a terminal, say so if the working directory chose the cluster.

    Raises:
        Stop: a value or the profile is invalid.
    """
    from kvstore.client.settings import Sources

    with aborting_on_invalid_settings():
        sources = Sources(flags, environment)
        if sys.stderr.isatty() and (conflict := sources.conflict()):
            _warn_of(conflict)
        return sources.settings()


@functools.cache  # once, although `kvstore shell` runs many commands
def _warn_of(conflict: str) -> None:
    sys.stderr.write(f"Note: {conflict}; --context chooses explicitly\n")


@contextlib.contextmanager
def aborting_on_invalid_settings() -> Iterator[None]:
    """Convert `InvalidSettings` to a `Stop` with etcdctl's exit code."""
    from kvstore.client.profiles import InvalidSettings

    try:
        yield
    except InvalidSettings as error:
        raise Stop(Exit.BAD_ARGS if error.is_bad_argument else Exit.ERROR, str(error)) from error
