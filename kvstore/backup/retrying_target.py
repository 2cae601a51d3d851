"""Lets a long read of a target outlast throttling and short outages."""

from collections.abc import Callable, Sequence
from functools import partial
from threading import Event, Lock
from typing import Final, TypeVar

from kvstore.backup.errors import TargetUnavailable
from kvstore.backup.target import Target
from kvstore.base.clock import Clock

_Result = TypeVar("_Result")
_RETRY_S: Final = 90.0
_BACKOFF_MIN_S, _BACKOFF_MAX_S = 0.25, 5.0
_REPORT_INTERVAL_S: Final = 15.0


class RetryingTarget:
    """Retries each request for a while, once the target has responded.

    Before that, a failure is more likely a wrong endpoint, and there is no work to lose.
    """

    def __init__(
        self, target: Target, clock: Clock, report: Callable[[str], None], stopped: Event
    ) -> None:
        """Setting `stopped` ends the retries of all threads."""
        self._target = target
        self._clock = clock
        self._report = report
        self._stopped = stopped
        self._has_responded = False
        self._report_lock = Lock()
        self._next_report_at = clock.monotonic()

    def __str__(self) -> str:
        return str(self._target)

    def put(self, name: str, content: bytes) -> None:
        self._retried(partial(self._target.put, name, content))

    def get(self, name: str) -> bytes | None:
        return self._retried(partial(self._target.get, name))

    def files(self, folder: str) -> dict[str, int]:
        return self._retried(partial(self._target.files, folder))

    def folders(self, folder: str) -> list[str]:
        return self._retried(partial(self._target.folders, folder))

    def delete(self, names: Sequence[str]) -> None:
        self._retried(partial(self._target.delete, names))

    def _retried(self, request: Callable[[], _Result]) -> _Result:
        deadline, backoff_s = self._clock.monotonic() + _RETRY_S, _BACKOFF_MIN_S
        while True:
            try:
                result = request()
            except TargetUnavailable as problem:
                if not self._has_responded:
                    raise
                if self._clock.monotonic() >= deadline:
                    raise TargetUnavailable(
                        f"{problem} (retried for {_RETRY_S:.0f} s). Run the command again when "
                        "the target responds"
                    ) from problem
                self._note(problem)
                if self._stopped.wait(backoff_s):
                    raise
                backoff_s = min(2 * backoff_s, _BACKOFF_MAX_S)
            else:
                self._has_responded = True
                return result

    def _note(self, problem: TargetUnavailable) -> None:
        with self._report_lock:
            if self._clock.monotonic() >= self._next_report_at:
                self._next_report_at = self._clock.monotonic() + _REPORT_INTERVAL_S
                self._report(f"retrying for up to {_RETRY_S:.0f} s: {problem}")
