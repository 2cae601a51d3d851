"""Reads containers' logs in the CRI's format, with the options of `kubectl logs`."""

import asyncio
import os
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, aclosing
from dataclasses import dataclass
from io import SEEK_CUR, BufferedReader
from pathlib import Path

from kvstore_kube.kube_api.times import unix_of

_POLL_S = 0.1
_END_LINES = 80
_END_BYTES = 2048
_END_READ_BYTES = 16384
"""Enough for `_END_BYTES` of output plus the CRI prefixes, unless lines are very short."""


class BadLogOptions(Exception):
    """The log options are invalid."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LogOptions:
    """The fields of core/v1 PodLogOptions that select lines."""

    follows: bool = False
    tail_lines: int | None = None
    since: float = 0.0
    """A Unix time; earlier lines are omitted."""
    bytes_max: int | None = None
    has_timestamps: bool = False


def read_options(query: Mapping[str, str], now: float) -> LogOptions:
    """Parse the query parameters of a log request.

    Raises:
        BadLogOptions: a number is invalid or negative.
    """

    def number(name: str) -> int | None:
        text = query.get(name)
        if text is None:
            return None
        if not text.isdecimal():
            raise BadLogOptions(f"{name}: Invalid value: {text!r}: must be a number, at least 0")
        return int(text)

    since_s = number("sinceSeconds")
    since = now - since_s if since_s is not None else unix_of(query.get("sinceTime", ""))
    return LogOptions(
        follows=query.get("follow") in ("true", "1"),
        tail_lines=number("tailLines"),
        since=since,
        bytes_max=number("limitBytes"),
        has_timestamps=query.get("timestamps") in ("true", "1"),
    )


def shown(line: bytes, options: LogOptions) -> bytes | None:
    """Convert a CRI log line to client output; None if the options exclude it."""
    stamp, _, rest = line.partition(b" ")
    _, _, rest = rest.partition(b" ")
    tag, _, text = rest.partition(b" ")
    if options.since and unix_of(stamp.decode(errors="replace")) < options.since:
        return None
    end = b"" if tag == b"P" else b"\n"
    text = text.removesuffix(b"\n") + end
    return stamp + b" " + text if options.has_timestamps else text


def end_of(path: Path) -> bytes:
    """Return the tail of a log, for use as a termination message."""
    with path.open("rb") as file:
        file.seek(max(path.stat().st_size - _END_READ_BYTES, 0))
        found = [text for line in file if (text := shown(line, LogOptions())) is not None]
    return b"".join(found[-_END_LINES:])[-_END_BYTES:]


async def lines(
    path: Path, options: LogOptions, is_running: Callable[[], bool]
) -> AsyncIterator[bytes]:
    """Yield the selected lines; with `follows`, keep going until the container exits.

    Rotation renames a full log to `PATH.1`, which is read first.

    Raises:
        FileNotFoundError: the container has no output yet, or its log was removed.
    """
    left = options.bytes_max
    async with aclosing(_unlimited(path, options, is_running)) as selected:
        async for line in selected:
            yield line if left is None else line[:left]
            left = None if left is None else left - len(line)
            if left is not None and left <= 0:
                return


async def _unlimited(
    path: Path, options: LogOptions, is_running: Callable[[], bool]
) -> AsyncGenerator[bytes]:
    with ExitStack() as opened:
        files = [opened.enter_context(file) for file in _open(path)]
        for line in _present(files, options):
            yield line
        if options.follows:
            async with aclosing(_follow(path, files[-1], options, is_running)) as later:
                async for line in later:
                    yield line


async def _follow(
    path: Path, file: BufferedReader, options: LogOptions, is_running: Callable[[], bool]
) -> AsyncGenerator[bytes]:
    rest = b""
    with ExitStack() as opened:
        while True:
            was_running, was_over = is_running(), not _is_same(file, path)
            chunk = file.readline()
            if chunk.endswith(b"\n"):
                text = shown(rest + chunk, options)
                rest = b""
                if text is not None:
                    yield text
                continue
            rest += chunk
            if was_over:  # the rotated file is fully read
                file = opened.enter_context(path.open("rb"))
            elif not was_running:
                return
            else:
                await asyncio.sleep(_POLL_S)


def _open(path: Path) -> list[BufferedReader]:
    """Open the files of a log, the older first."""
    file, before = path.open("rb"), path.with_name(f"{path.name}.1")
    if not before.exists():
        return [file]
    if _is_same(file, before):  # the log was just rotated
        return [file, path.open("rb")]
    return [before.open("rb"), file]


def _is_same(file: BufferedReader, path: Path) -> bool:
    """Whether `path` is still the open file. A path missing during rotation counts as such."""
    try:
        return path.stat().st_ino == os.fstat(file.fileno()).st_ino
    except FileNotFoundError:
        return True


def _present(files: Iterable[BufferedReader], options: LogOptions) -> Iterator[bytes]:
    """Yield the lines currently in the files, limited by `tail_lines`."""
    whole = (line for file in files for line in _whole_lines(file))
    found = (text for line in whole if (text := shown(line, options)) is not None)
    return found if options.tail_lines is None else iter(deque(found, options.tail_lines))


def _whole_lines(file: BufferedReader) -> Iterator[bytes]:
    """Yield complete lines, leaving a partially written one for later."""
    while (line := file.readline()).endswith(b"\n"):
        yield line
    file.seek(-len(line), SEEK_CUR)
