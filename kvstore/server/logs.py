"""Log output in the JSON and console formats of etcd's zap logger.

A background thread writes the lines, so that a slow terminal or pipe cannot block the event loop.
"""

import gzip
import json
import logging
import os
import queue
import re
import shutil
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from logging.handlers import QueueHandler, QueueListener
from pathlib import Path, PurePath

from kvstore.base.log_fields import fields_of
from kvstore.server.config.log import LogConfig, Rotation

WAITING_LINES_MAX = 10_000
"""The number of lines queued for a slow output; further lines are counted and dropped."""

_LEVELS = {
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warn": logging.WARNING,
    "error": logging.ERROR,
    "dpanic": logging.CRITICAL,
    "panic": logging.CRITICAL,
    "fatal": logging.CRITICAL,
}
_NAMES = {
    logging.DEBUG: "debug",
    logging.INFO: "info",
    logging.WARNING: "warn",
    logging.ERROR: "error",
    logging.CRITICAL: "fatal",
}
_DAY_S = 86_400
_TIME = r"\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}"
"""The timestamp in the names of rotated files."""
_UNPRINTABLE = re.compile(r"[\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")
"""What JSON leaves as it is, but terminals act on or cannot encode. Clients choose some texts."""


class JsonFormatter(logging.Formatter):
    """Formats records as `{"level":"info","ts":"...","caller":"server/server.py:74",...}`."""

    def format(self, record: logging.LogRecord) -> str:
        """Return one line: level, time, caller, message, then the fields given as `extra`."""
        return _json(_standard_fields(record) | self._fields(record))

    def _fields(self, record: logging.LogRecord) -> dict[str, object]:
        fields = fields_of(record)
        if record.exc_info:
            fields["error"] = str(record.exc_info[1])
            fields["stacktrace"] = self.formatException(record.exc_info)
        return fields


class ConsoleFormatter(JsonFormatter):
    """Formats records for humans: tab-separated, with only the extra fields in JSON."""

    def format(self, record: logging.LogRecord) -> str:
        """Return one line: time, level, caller, message and, if there are any, the fields."""
        standard, fields = _standard_fields(record), self._fields(record)
        texts = [str(standard[name]) for name in ("ts", "level", "caller", "msg")]
        return "\t".join(texts + [_json(fields)] * bool(fields))


def _standard_fields(record: logging.LogRecord) -> dict[str, object]:
    time = datetime.fromtimestamp(record.created, UTC)
    return {
        "level": _NAMES.get(record.levelno, record.levelname.lower()),
        "ts": f"{time:%Y-%m-%dT%H:%M:%S}.{time.microsecond // 1000:03d}Z",
        "caller": _caller(record),
        "msg": record.getMessage(),
    }


def _caller(record: logging.LogRecord) -> str:
    """Return the file and line that logged. Compiled code has no frames, and thus no lines.

    For it, `logging` reports the nearest interpreted frame, such as asyncio's. So a record from
    outside of the module that its logger is named for gets that module's file.
    """
    path = PurePath(record.pathname)
    module = PurePath(str(record.name).replace(".", "/"))
    is_in_module = record.pathname.endswith((f"{module}.py", f"{module}/__init__.py"))
    if module.parts[:1] == ("kvstore",) and not is_in_module:
        return f"{module.parent.name}/{module.name}.py"
    return f"{path.parent.name}/{path.name}:{record.lineno}"


def _json(content: dict[str, object]) -> str:
    text = json.dumps(content, default=str, separators=(",", ":"), ensure_ascii=False)
    return _UNPRINTABLE.sub(lambda match: f"\\u{ord(match[0]):04x}", text)


class _Writer(QueueListener):
    """The thread that writes the queued records."""

    def __init__(self, waiting: queue.Queue[object], *handlers: logging.Handler) -> None:
        super().__init__(waiting, *handlers)
        self._waiting = waiting

    def enqueue_sentinel(self) -> None:
        """Queue the end, after waiting for room: the base class raises if there is none."""
        self._waiting.put(None)


class _BoundedQueueHandler(QueueHandler):
    """Queues records for the writer thread; on overflow, drops them and logs a count."""

    def __init__(self, waiting: queue.Queue[object]) -> None:
        super().__init__(waiting)
        self._waiting = waiting
        self._dropped = 0

    def prepare(self, record: logging.LogRecord) -> logging.LogRecord:
        """Return the record unchanged: the formatter needs its exception info."""
        return record

    def enqueue(self, record: logging.LogRecord) -> None:
        """Queue the record, or count it as dropped."""
        try:
            if self._dropped:
                self._waiting.put_nowait(_dropped_lines(self._dropped))
                self._dropped = 0
            self._waiting.put_nowait(record)
        except queue.Full:
            self._dropped += 1


@contextmanager
def logging_to(config: LogConfig) -> Iterator[None]:
    """Send all of this process's logging to the outputs of `config` within the block.

    Raises:
        OSError: a log file cannot be opened.
    """
    formatter = ConsoleFormatter() if config.format == "console" else JsonFormatter()
    handlers = [_handler(output, config.rotation) for output in config.outputs]
    for handler in handlers:
        handler.setFormatter(formatter)
    waiting: queue.Queue[object] = queue.Queue(WAITING_LINES_MAX)
    listener = _Writer(waiting, *handlers)
    entry = _BoundedQueueHandler(waiting)
    root = logging.getLogger()
    level_before = root.level
    root.addHandler(entry)
    root.setLevel(_LEVELS[config.level])
    listener.start()
    try:
        yield
    finally:
        root.removeHandler(entry)
        root.setLevel(level_before)
        listener.stop()
        for handler in handlers:
            handler.close()


class _RotatedFile(logging.FileHandler):
    """A log file that is renamed with a timestamp when it is full, as in etcd.

    Its directory is created if necessary. Only the writer thread uses it, so compressing a file
    delays nothing but later log lines.
    """

    def __init__(self, path: str, rotation: Rotation) -> None:
        self._path = Path(path)
        self._path.parent.mkdir(parents=True, exist_ok=True)
        super().__init__(path, encoding="utf-8")
        self._rotation = rotation

    def emit(self, record: logging.LogRecord) -> None:
        """Write a line, then rotate the file if it is full."""
        try:
            if self._is_detached():  # else the file would grow, unseen and unrotated
                self._reopen()
        except OSError:
            self.handleError(record)
        super().emit(record)
        try:
            if self._path.stat().st_size >= self._rotation.bytes_max:
                self._rotate(datetime.fromtimestamp(record.created, UTC))
        except OSError:
            self.handleError(record)

    def _is_detached(self) -> bool:
        """Whether the open file was removed, or replaced by another."""
        assert self.stream is not None
        try:
            return not os.path.samestat(self._path.stat(), os.fstat(self.stream.fileno()))
        except FileNotFoundError:
            return True

    def _reopen(self) -> None:
        # `WatchedFileHandler` flushes first, so on a full disk it never lets go of a removed file.
        self._path.parent.mkdir(parents=True, exist_ok=True)
        former, self.stream = self.stream, self._open()
        if former is not None:
            former.close()

    def _rotate(self, now: datetime) -> None:
        path, rotation = self._path, self._rotation
        shown = now.astimezone() if rotation.uses_local_time else now
        time = f"{shown:%Y-%m-%dT%H-%M-%S}.{shown.microsecond // 1000:03d}"
        full = path.with_name(f"{path.stem}-{time}{path.suffix}")
        path.rename(full)
        self._reopen()
        if rotation.compresses:
            with full.open("rb") as source, gzip.open(f"{full}.gz", "wb") as target:
                shutil.copyfileobj(source, target)
            full.unlink()
        self._remove_old(now)

    def _remove_old(self, now: datetime) -> None:
        path, rotation = self._path, self._rotation
        name = re.compile(rf"{re.escape(path.stem)}-{_TIME}{re.escape(path.suffix)}(\.gz)?")
        full = [file for file in path.parent.iterdir() if name.fullmatch(file.name)]
        for number, file in enumerate(sorted(full, reverse=True), start=1):
            is_one_too_many = 0 < rotation.files_max < number
            age_days = (now.timestamp() - file.stat().st_mtime) / _DAY_S
            if is_one_too_many or 0 < rotation.days_max < age_days:
                file.unlink()


def _handler(output: str, rotation: Rotation | None) -> logging.Handler:
    handler: logging.Handler
    match output:
        case "default" | "stderr" | "systemd/journal":  # systemd captures stderr
            handler = logging.StreamHandler(sys.stderr)
        case "stdout":
            handler = logging.StreamHandler(sys.stdout)
        case path if rotation is not None:
            handler = _RotatedFile(path, rotation)
        case path:
            handler = logging.FileHandler(path, encoding="utf-8")
    return handler


def _dropped_lines(count: int) -> logging.LogRecord:
    return logging.makeLogRecord(
        {
            "name": __name__,
            "levelno": logging.WARNING,
            "levelname": "WARNING",
            "pathname": __file__,
            "msg": "dropped log lines, the output is too slow",
            "dropped": count,
        }
    )
