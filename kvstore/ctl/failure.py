"""etcdctl's exit codes, and the exception that aborts a command."""

from collections.abc import Iterator
from contextlib import contextmanager
from enum import IntEnum


class Exit(IntEnum):
    """etcdctl's exit codes (`pkg/cobrautl`)."""

    OK = 0
    ERROR = 1
    BAD_CONNECTION = 2
    INVALID_INPUT = 3
    BAD_FEATURE = 4
    INTERRUPTED = 5
    IO = 6
    BAD_ARGS = 128


class Stop(Exception):
    """Aborts the command with an exit code. A non-empty message prints as `Error: <message>`."""

    def __init__(self, code: int, message: str = "", *, why: str = "") -> None:
        """`why` is the underlying cause, for hints, where etcdctl's message is generic."""
        super().__init__(message)
        self.code = code
        self.message = message
        self.why = why or message


def text_of_file(problem: OSError) -> str:
    """Format an OSError as `filename: reason`."""
    return ": ".join(str(part) for part in (problem.filename, problem.strerror) if part) or str(
        problem
    )


@contextmanager
def needing_extension(lack: str) -> Iterator[None]:
    """If the member lacks one of kvstore's own RPCs, say so: "this member `lack`"."""
    try:
        yield
    except Stop as stop:
        if "unknown service" not in stop.message and "unknown method" not in stop.message:
            raise
        text = f"this member {lack}: it is etcd, or an older release of kvstore"
        raise Stop(Exit.ERROR, text) from stop
