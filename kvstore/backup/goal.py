"""The state that a restore is asked for."""

from dataclasses import dataclass

from kvstore.backup.names import Point, time_text


@dataclass(frozen=True, slots=True)
class Goal:
    """The state to restore: the last one at a revision, the one at a time, or else the newest."""

    revision: int | None = None
    unix_ms: int | None = None

    def __str__(self) -> str:
        if self.revision is not None:
            return f"revision {self.revision}"
        return "the newest state" if self.unix_ms is None else time_text(self.unix_ms)

    def is_before(self, point: Point) -> bool:
        """Whether `point` is too new."""
        if self.revision is not None:
            return self.revision < point.revision
        return self.unix_ms is not None and self.unix_ms < point.unix_ms

    def is_after(self, point: Point) -> bool:
        """Whether a backup that ends at `point` may lack changes before the goal."""
        if self.revision is not None:
            return self.revision > point.revision
        return self.unix_ms is None or self.unix_ms > point.unix_ms
