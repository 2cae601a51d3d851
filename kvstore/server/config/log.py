"""The settings of a member's log."""

import json
import os
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from kvstore.base.limits import MIB

LOG_LEVELS = ("debug", "info", "warn", "error", "dpanic", "panic", "fatal")
LOG_FORMATS = ("json", "console")
STREAMS = frozenset(("default", "stderr", "stdout", "systemd/journal"))
"""Outputs that are no files."""
ROTATION_DEFAULT = (
    '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}'
)
"""The default of etcd."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Rotation:
    """When a log file is rotated, and how long rotated files are kept."""

    bytes_max: int = 100 * MIB
    days_max: int = 0
    """Older files are removed; 0: age does not matter."""
    files_max: int = 0
    """If there are more, the oldest are removed; 0: any number may stay."""
    uses_local_time: bool = False
    """Whether the names of files have local time, not UTC."""
    compresses: bool = False

    @classmethod
    def of(cls, text: str) -> Self:
        """Read `--log-rotation-config-json`, whose `maxsize` counts MiB; names are of any case.

        Raises:
            ValueError: `text` is not an object with these settings.
        """
        found = json.loads(text)
        if not isinstance(found, dict):
            raise ValueError("log rotation config is no JSON object")  # noqa: TRY004 - of a flag
        found = {name.lower(): value for name, value in found.items() if value is not None}
        for name, value in found.items():
            kind = {"maxsize": int, "maxage": int, "maxbackups": int}.get(name, bool)
            if name not in json.loads(ROTATION_DEFAULT):
                raise ValueError(f"unknown setting {name!r} of log rotation")
            if type(value) is not kind or value < 0:
                raise ValueError(f"invalid value {value!r} for {name!r} of log rotation")
        return cls(
            bytes_max=(found.get("maxsize") or 100) * MIB,
            days_max=found.get("maxage", 0),
            files_max=found.get("maxbackups", 0),
            uses_local_time=found.get("localtime", False),
            compresses=found.get("compress", False),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class LogConfig:
    """Where the log goes, and how much of it."""

    level: str = "info"
    """One of `LOG_LEVELS`."""
    outputs: tuple[str, ...] = ("default",)
    """`default`, `stderr` and `systemd/journal`, which are one, `stdout`, or file names."""
    rotation: Rotation | None = None
    """None: log files grow."""
    logger: str = "zap"
    format: str = "json"
    """One of `LOG_FORMATS`."""

    def problems(self) -> list[str]:
        """Return all problems."""
        found = []
        if self.logger not in ("zap", "capnslog"):
            found.append(f'unknown logger option "{self.logger}"')
        if self.level not in LOG_LEVELS:
            found.append(f'unrecognized level: "{self.level}"')
        if self.format not in LOG_FORMATS:
            found.append(f'unknown log format: "{self.format}", must be json or console')
        files = [Path(output) for output in self.outputs if output not in STREAMS]
        if self.rotation is not None and len(set(files)) != 1:
            found.append("--enable-log-rotation needs one file in --log-outputs")
        reasons = ((file, _why_not(file, makes_folder=self.rotation is not None)) for file in files)
        return [*found, *(f"--log-outputs {file}: {why}" for file, why in reasons if why)]


def _why_not(file: Path, *, makes_folder: bool) -> str:
    """Say why nothing can be written to a log file; empty if something can."""
    if file.is_dir():
        return "it is a directory, a file is needed"
    folder = file.parent
    if makes_folder:
        folder = next(one for one in file.parents if one.exists())
    if not folder.is_dir():
        return f"there is no directory {folder}"
    if not os.access(file if file.exists() else folder, os.W_OK):
        return "permission denied"
    return ""
