"""The ports of a member to the machine that it runs on; simulations bring their own."""

from collections.abc import Callable, Mapping
from typing import Protocol, TypeVar

from kvstore.backend.backend import Backend
from kvstore.base.ids import MemberId
from kvstore.transport.session import Channel

_Result = TypeVar("_Result")


class Scheduler(Protocol):
    """The one event loop on which everything of a member happens."""

    def soon(self, action: Callable[[], None]) -> None:
        """Run `action` once in the next iteration of the loop."""
        ...

    def later(self, delay_s: float, action: Callable[[], None]) -> None:
        """Run `action` once after `delay_s` seconds."""
        ...


class Worker(Protocol):
    """A thread for jobs that wait for the disk; it runs them in order."""

    def submit(
        self, work: Callable[[], _Result], done: Callable[[_Result | BaseException], None]
    ) -> None:
        """Run `work` off the loop, then `done` on the loop with its result or exception."""
        ...


class PeerLinks(Protocol):
    """Links to the other members. Messages may be lost, never altered.

    Those of one channel stay in order, except that messages with `has_priority` may overtake, or be
    overtaken by, any other.
    """

    def set_peers(self, peer_urls: Mapping[MemberId, tuple[str, ...]]) -> None:
        """Keep links to exactly these members."""
        ...

    def refuse(self, members: frozenset[MemberId]) -> None:
        """Refuse these members: they were removed, and learn of it when they connect."""
        ...

    def send(self, member: MemberId, channel: Channel, payload: bytes) -> bool:
        """Queue a message; False if it was dropped: there is no link, or its queue is full."""
        ...

    def flush(self) -> None:
        """Write the queued messages now.

        Messages of Raft and forwarded batches need this call; others are written without it.
        """
        ...

    def has_room(self, member: MemberId, channel: Channel) -> bool:
        """Whether bulk may be queued on this channel now."""
        ...

    def is_linked(self, member: MemberId) -> bool:
        """Whether a link to `member` is up, both ways."""
        ...

    def knows_disk_space(self, member: MemberId) -> bool:
        """Whether `member` is linked, and of a version that knows the messages about disk space."""
        ...


class Keyspaces(Protocol):
    """The generations of a member's keyspace; the log names the one in force."""

    def generations(self) -> list[int]:
        """Return the generations that exist, whole or not, in ascending order."""
        ...

    def open(self, generation: int) -> Backend:
        """Open a keyspace as its last checkpoint saved it, an empty one where there is none.

        Raises:
            CorruptKeyspace: it cannot be read.
            StorageFull: there is no space for even an empty keyspace.
        """
        ...

    def copy(self, source: Backend, generation: int) -> Backend:
        """Copy the last commit of `source` into `generation`, compact and durable, and open it.

        Takes as long as the disk does: call it on a worker. `source` may be in use.

        Raises:
            StorageFull: there is no space for it.
        """
        ...

    def remove(self, generation: int, *, in_steps: bool = False) -> None:
        """Remove a keyspace that is not open, if it is there. Waits for the disk.

        `in_steps` is for a worker: it takes longer, but lets others write meanwhile.
        """
        ...
