"""One full backup in progress: reads a pinned commit on the scan worker, and uploads it in parts.

One part is filled while the previous one is uploaded, so memory is bounded. The pin keeps LMDB from
reusing pages, so the backup is given up if the target stalls or the data file grows too much.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from kvstore.backup.archive import Archive
from kvstore.backup.contents import Manifest, encode_part
from kvstore.backup.lane import Lane
from kvstore.backup.names import Full
from kvstore.backup.policy import Policy
from kvstore.base.limits import KIB
from kvstore.member import Member
from kvstore.member.bulk_reader import STEP_BYTES, BulkReader, take

_CHUNK_BYTES: Final = 64 * KIB
_STALLED_S: Final = 60.0
_GROWTH_INTERVAL_S: Final = 1.0


class FullBackup:
    """Backs up the member's applied state, which must be the one that `full` names."""

    def __init__(  # noqa: PLR0913
        self,
        member: Member,
        full: Full,
        *,
        archive: Archive,
        lane: Lane,
        policy: Policy,
        written: Callable[[int], None],
    ) -> None:
        """`written` gets the size of each uploaded piece."""
        self.full = full
        self.digest: bytes | None = None
        """Set by the owner when the changes up to this state are in the target."""
        self.is_complete = False
        self._member = member
        self._archive = archive
        self._lane = lane
        self._policy = policy
        self._written = written
        self._reader = BulkReader.of_applied(member)
        chunk_bytes = min(_CHUNK_BYTES, policy.piece_bytes)
        head, self._chunks = self._reader.snapshot(member.config.cluster_id, chunk_bytes)
        assert head.index == full.at.index
        self._term = head.term
        self._filling: list[bytes] = []
        self._filling_bytes = 0
        self._sending: list[bytes] = []
        self._parts = 0
        self._is_closed = False
        self._backend = backend = member.machine.backend
        self._size_bytes, self._live_bytes = backend.size_bytes, backend.live_bytes
        self._progress_at = self._measured_at = member.clock.monotonic()

    def close(self) -> None:
        """Release the pinned commit, and upload nothing more."""
        self._is_closed = True
        self._reader.close()

    def why_hopeless(self) -> str:
        """Return why the backup must be given up; "" if it may go on."""
        now, backend = self._member.clock.monotonic(), self._backend
        if now - self._progress_at > _STALLED_S:
            return f"the target has accepted nothing for {_STALLED_S:.0f} s"
        is_pinning = not self._reader.is_closed and backend is self._member.machine.backend
        if not is_pinning or now - self._measured_at < _GROWTH_INTERVAL_S:
            return ""
        self._measured_at = now
        added = max(backend.live_bytes - self._live_bytes, 0)
        growth = backend.size_bytes - self._size_bytes - added
        allowed = min(max(self._policy.pinned_bytes_max, 2 * self._live_bytes), backend.spare_bytes)
        if growth > allowed:
            return (
                f"the data file has grown by {growth} bytes: the target is too slow for this load"
            )
        return ""

    def advance(self) -> None:
        """Start the reads and uploads that are possible now."""
        # A failed read closes the reader too, and stops the member.
        if self._is_closed or self.is_complete or self._member.failure is not None:
            return
        is_part_ready = self._reader.is_closed or self._filling_bytes >= self._policy.piece_bytes
        if is_part_ready and not self._sending:
            self._sending, self._filling, self._filling_bytes = self._filling, [], 0
            is_part_ready = self._reader.is_closed
        if not is_part_ready and not self._reader.is_busy:
            size_bytes = min(self._policy.piece_bytes - self._filling_bytes, STEP_BYTES)
            self._reader.run(partial(take, self._chunks, size_bytes), self._on_read)
        if not self._lane.is_ready:
            return
        if self._sending:
            name, chunks = self.full.part(self._parts + 1), self._sending
            self._lane.run(lambda: self._archive.write(name, encode_part(chunks)), self._part_sent)
        elif self._reader.is_closed and self.digest is not None:
            name = self.full.manifest(self._parts)
            content = Manifest(self._term, self.digest).encode()
            self._lane.run(lambda: self._archive.write(name, content), self._manifest_sent)

    def _on_read(self, chunks: list[bytes]) -> None:
        self._filling += chunks
        self._filling_bytes += sum(map(len, chunks))
        self._progress_at = self._member.clock.monotonic()
        if not chunks:
            self._reader.close()
        self.advance()

    def _part_sent(self, size: int) -> None:
        self._written(size)
        self._parts += 1
        self._sending = []
        self._progress_at = self._member.clock.monotonic()
        self.advance()

    def _manifest_sent(self, size: int) -> None:
        self._written(size)
        self.is_complete = True
