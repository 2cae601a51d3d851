"""Limits the rate of log lines that clients can cause, separately for each kind of line."""

import logging
from collections.abc import Callable
from typing import Final

logger = logging.getLogger(__name__)

TEXT_MAX: Final = 256
"""The most characters of a name, or bytes of a key, in a log line."""
_SUMMARY_INTERVAL_S: Final = 10.0


class _Allowance:
    __slots__ = ("lines", "refilled_at", "suppressed")

    def __init__(self, lines: float, now: float) -> None:
        self.lines = lines
        self.refilled_at = now
        self.suppressed = 0


class LimitedLog:
    """A token bucket per kind of line, so that a flood of one kind hides no other."""

    def __init__(
        self, clock: Callable[[], float], *, burst: int = 20, lines_per_s: float = 1.0
    ) -> None:
        self._clock = clock
        self._burst = burst
        self._lines_per_s = lines_per_s
        self._allowances: dict[str, _Allowance] = {}
        self._summary_due = 0.0

    def admits(self, kind: str) -> bool:
        """Whether to log a line now; if not, it is counted. Clients must not choose `kind`."""
        now = self._clock()
        allowance = self._allowances.get(kind)
        if allowance is None:
            allowance = self._allowances[kind] = _Allowance(self._burst, now)
        earned = (now - allowance.refilled_at) * self._lines_per_s
        allowance.lines, allowance.refilled_at = min(self._burst, allowance.lines + earned), now
        if allowance.lines >= 1:
            allowance.lines -= 1
            return True
        allowance.suppressed += 1
        return False

    def tick(self) -> None:
        """Call `summarize` if it is due."""
        now = self._clock()
        if now >= self._summary_due:
            self._summary_due = now + _SUMMARY_INTERVAL_S
            self.summarize()

    def summarize(self) -> None:
        """Log how many lines of each kind were suppressed since the last summary."""
        for kind, allowance in self._allowances.items():
            if allowance.suppressed:
                fields = {"kind": kind, "lines": allowance.suppressed}
                logger.warning("suppressed log lines", extra=fields)
                allowance.suppressed = 0


def log_text(text: str | bytes) -> str:
    r"""Shorten a name or a key for a log line. Invalid UTF-8 becomes `\xNN`."""
    start = text[:TEXT_MAX]
    shown = start if isinstance(start, str) else start.decode(errors="backslashreplace")
    return shown if len(text) <= TEXT_MAX else f"{shown}…"
