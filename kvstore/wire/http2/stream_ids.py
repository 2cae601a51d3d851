"""Tracks which stream ids are idle or closed (RFC 9113 §5.1)."""

from typing import Final

_REMEMBERED_MAX: Final = 1024


class StreamIds:
    """Determines why a stream has no state: it is idle, skipped, reset by us, or closed.

    Ids only increase, so only skipped ranges and our own resets need to be stored. Both are
    bounded; evicted ids count as normally closed.
    """

    __slots__ = ("_reset", "_skipped", "last")

    def __init__(self) -> None:
        self.last = 0
        """The highest stream id that the client has opened."""
        self._skipped: list[range] = []
        self._reset: dict[int, None] = {}

    def open(self, stream_id: int) -> None:
        """Record a new stream; `stream_id` must be above `last`."""
        assert stream_id > self.last
        if stream_id != self.last + 2:
            self._skipped.append(range(self.last + 1, stream_id))
            if len(self._skipped) > _REMEMBERED_MAX:
                del self._skipped[: _REMEMBERED_MAX // 2]
        self.last = stream_id

    def is_idle(self, stream_id: int) -> bool:
        """Whether the client cannot have used `stream_id` yet."""
        return stream_id > self.last or not stream_id & 1

    def was_skipped(self, stream_id: int) -> bool:
        """Whether this id was implicitly closed because a higher one was opened first."""
        return any(stream_id in skipped for skipped in self._skipped)

    def record_reset(self, stream_id: int) -> None:
        """Record that we reset the stream, so that its in-flight frames are not errors."""
        self._reset[stream_id] = None
        if len(self._reset) > _REMEMBERED_MAX:
            del self._reset[next(iter(self._reset))]

    def was_reset(self, stream_id: int) -> bool:
        """Whether we reset the stream recently."""
        return stream_id in self._reset
