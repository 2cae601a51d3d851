"""Logging settings: level, format, outputs and rotation."""

import json
import os
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from kvstore.base.full_disk import is_full
from kvstore.base.limits import MIB

LOG_LEVELS = ("debug", "info", "warn", "error", "dpanic", "panic", "fatal")
LOG_FORMATS = ("json", "console")
STREAMS = frozenset(("default", "stderr", "stdout", "systemd/journal"))
"""The outputs that are not files."""
ROTATION_DEFAULT = (
    '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}'
)
"""etcd's default."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Rotation:
    """When a log file is rotated, and how long rotated files are kept."""

    bytes_max: int = 100 * MIB
    days_max: int = 0
    """Older files are removed; 0 for no limit."""
    files_max: int = 0
    """The oldest files beyond this number are removed; 0 for no limit."""
    uses_local_time: bool = False
    """Whether the names of rotated files use local time instead of UTC."""
    compresses: bool = False

    @classmethod
    def of(cls, text: str) -> Self:
        """Parse `--log-rotation-config-json`. Keys are case-insensitive, and `maxsize` is in MiB.

        Raises:
            ValueError: `text` is not a JSON object with valid settings.
        """
        options = json.loads(text)
        if not isinstance(options, dict):
            raise ValueError("not a JSON object")  # noqa: TRY004  # a flag value
        options = {name.lower(): value for name, value in options.items() if value is not None}
        for name, value in options.items():
            kind = {"maxsize": int, "maxage": int, "maxbackups": int}.get(name, bool)
            if name not in json.loads(ROTATION_DEFAULT):
                raise ValueError(f"unknown log rotation setting {name!r}")
            if type(value) is not kind or value < 0:
                raise ValueError(f"invalid value {value!r} for log rotation setting {name!r}")
        return cls(
            bytes_max=(options.get("maxsize") or 100) * MIB,
            days_max=options.get("maxage", 0),
            files_max=options.get("maxbackups", 0),
            uses_local_time=options.get("localtime", False),
            compresses=options.get("compress", False),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class LogConfig:
    """The level, format and outputs of the log."""

    level: str = "info"
    """One of `LOG_LEVELS`."""
    outputs: tuple[str, ...] = ("default",)
    """File names, `stdout`, or `stderr` and its synonyms `default` and `systemd/journal`."""
    rotation: Rotation | None = None
    """None disables rotation."""
    logger: str = "zap"
    format: str = "json"
    """One of `LOG_FORMATS`."""

    def problems(self) -> list[str]:
        """Validate the settings, and return all problems."""
        problems = []
        if self.logger not in ("zap", "capnslog"):
            problems.append(f'unknown logger option "{self.logger}"')
        if self.level not in LOG_LEVELS:
            problems.append(f'unrecognized level: "{self.level}"')
        if self.format not in LOG_FORMATS:
            problems.append(f'unknown log format: "{self.format}", must be json or console')
        files = [Path(output) for output in self.outputs if output not in STREAMS]
        if self.rotation is not None and len(set(files)) != 1:
            problems.append("--enable-log-rotation needs one file in --log-outputs")
        reasons = (
            (file, _write_error(file, creates_dir=self.rotation is not None)) for file in files
        )
        return [*problems, *(f"--log-outputs {file}: {why}" for file, why in reasons if why)]


def _write_error(file: Path, *, creates_dir: bool) -> str:
    """Return why a log file cannot be written, or "" if it can."""
    if file.is_dir():
        return "is a directory"
    folder = file.parent
    if creates_dir:
        folder = next(parent for parent in file.parents if parent.exists())
    if not folder.is_dir():
        return f"there is no directory {folder}"
    try:
        if not file.exists():
            tempfile.TemporaryFile(dir=folder).close()
        elif not file.is_fifo():  # whose reader would see the end of its input
            os.close(os.open(file, os.O_WRONLY | os.O_APPEND))
    except OSError as error:
        return "" if is_full(error) else str(error.strerror).lower()  # a member waits for space
    return ""
