"""The interfaces through which a member uses its host. The simulation has fakes of them."""

from collections.abc import Callable, Mapping
from typing import Protocol, TypeVar

from kvstore.backend.backend import Backend
from kvstore.base.ids import MemberId
from kvstore.transport.session import Channel

_Result = TypeVar("_Result")


class Scheduler(Protocol):
    """The event loop that runs all of a member's callbacks."""

    def soon(self, action: Callable[[], None]) -> None:
        """Run `action` once in the next iteration of the loop."""
        ...

    def later(self, delay_s: float, action: Callable[[], None]) -> None:
        """Run `action` once after `delay_s` seconds."""
        ...


class Worker(Protocol):
    """A thread that runs blocking disk jobs in order."""

    def submit(
        self, work: Callable[[], _Result], done: Callable[[_Result | BaseException], None]
    ) -> None:
        """Run `work` on the thread, then `done` on the loop with its result or exception."""
        ...


class PeerLinks(Protocol):
    """Links to the peers. Messages may be lost, but are never altered.

    Messages on one channel stay in order, except that those with `has_priority` may be reordered
    with any other.
    """

    def set_peers(self, peer_urls: Mapping[MemberId, tuple[str, ...]]) -> None:
        """Keep links to exactly these members."""
        ...

    def refuse(self, members: frozenset[MemberId]) -> None:
        """Refuse connections from these removed members, which informs them of their removal."""
        ...

    def send(self, member: MemberId, channel: Channel, payload: bytes) -> bool:
        """Queue a message.

        Return False if it was dropped: there is no link, or its queue is full.
        """
        ...

    def flush(self) -> None:
        """Write the queued messages now.

        Raft messages and forwarded batches need this call; others are flushed automatically.
        """
        ...

    def has_capacity(self, member: MemberId, channel: Channel) -> bool:
        """Whether the channel's queue has capacity for bulk data."""
        ...

    def is_linked(self, member: MemberId) -> bool:
        """Whether the link to `member` is up in both directions."""
        ...

    def is_dialable(self, member: MemberId) -> bool:
        """Whether this process has ever reached a member at one of the URLs of `member`."""
        ...

    def incarnation_of(self, member: MemberId) -> int | None:
        """Return the incarnation at the other end of the link to `member`; None without a link."""
        ...

    def knows_disk_space(self, member: MemberId) -> bool:
        """Whether `member` is connected, and its version supports the disk space messages."""
        ...


class Keyspaces(Protocol):
    """The generations of a member's keyspace. The WAL records which one is current."""

    adds_checksums: bool
    """Whether the generations that are created from now on have checksums."""

    def generations(self) -> list[int]:
        """Return the existing generations, complete or not, in ascending order."""
        ...

    def open(self, generation: int) -> Backend:
        """Open a keyspace at its last checkpoint, or create an empty one.

        Raises:
            CorruptKeyspace: it cannot be read.
            StorageFull: there is no space even for an empty keyspace.
        """
        ...

    def copy(self, source: Backend, generation: int, proceed: Callable[[], None]) -> Backend:
        """Write a compacted, durable copy of `source` as `generation`, and open it.

        This blocks, so call it on a worker. `source` may be in use; its last commit is copied.
        `proceed` is called between steps, and may raise to end the copy and remove it.

        Raises:
            StorageFull: there is no space for the copy.
        """
        ...

    def remove(self, generation: int, *, in_steps: bool = False) -> None:
        """Delete a closed keyspace, if it exists. This blocks.

        `in_steps` is for workers: it takes longer, but does not stall other writes to the disk.
        """
        ...
