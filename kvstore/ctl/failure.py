"""etcdctl's exit codes, and the exception that aborts a command."""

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
