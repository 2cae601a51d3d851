"""The link between this member and one peer: a pair of connections, one in each direction.

The link is up while both connections are. When one closes, so does the other, so that no message of
an old link arrives during the next one (F17). If only one side can dial, its connection carries
both directions. Each connection may have a priority connection, which closes with it.
All connections of a link lead to the same process.

An outage is logged once when it begins and once when it ends, regardless of the number of retries.
"""

import logging
from collections import deque
from typing import Final

from kvstore.base.ids import MemberId
from kvstore.transport.connection import Connection, PeerInbox

logger = logging.getLogger(__name__)

_OUTCASTS_MAX: Final = 16


class Link:
    """The two connections between this member and another."""

    def __init__(self, inbox: PeerInbox, member: MemberId) -> None:
        self._inbox = inbox
        self._member = member
        self.outgoing: Connection | None = None
        self.incoming: Connection | None = None
        self.is_up = False
        self.url = ""
        """The URL that was dialed last; empty if the link is not wanted."""
        self.times_begun = 0
        self.outcasts: deque[int] = deque(maxlen=_OUTCASTS_MAX)
        """The last incarnations that were running while the peer's URL led to another."""
        self._is_outage_logged = False

    @property
    def incarnation(self) -> int | None:
        """The incarnation that this member sends to, even if the link is not up yet."""
        return None if self.outgoing is None else self.outgoing.session.peer_incarnation

    def add(self, connection: Connection) -> None:
        """Add a connection: one that was dialed, or one of an admitted process.

        It replaces an older one in the same direction, which ends the old link.
        """
        rival = self.incoming if connection.is_outgoing else None
        if rival and rival.session.peer_incarnation != connection.session.peer_incarnation:
            rival.abort("another process is at the peer's URL")
            self.remove(rival)
        if connection.is_outgoing:
            older, self.outgoing = self.outgoing, connection
        else:
            older, self.incoming = self.incoming, connection
        if older is not None:
            other = self.incoming if connection.is_outgoing else self.outgoing
            older.abort()
            if self.is_up and other is not None:
                self._end(other, "the peer reconnected")
        if self.outgoing is not None and self.incoming is not None:
            self._begin()

    def add_priority(self, connection: Connection) -> None:
        """Pair a priority connection with the main one of the same direction, or close it."""
        half = self.outgoing if connection.is_outgoing else self.incoming
        if half is None or not half.pair_with(connection):
            connection.close("it fits no main connection")  # our hello responds to a probe

    def make_bidirectional(self) -> Connection | None:
        """Use the incoming connection in both directions, because the peer cannot be dialed.

        Returns that connection, or None if there is no suitable one.
        """
        connection = self.incoming
        if connection is None or not (
            connection.is_authenticated and connection.session.make_bidirectional()
        ):
            return None
        connection.flush()
        self.outgoing = connection
        self._begin()
        return connection

    def accept_bidirectional(self, connection: Connection) -> None:
        """Use the outgoing connection in both directions, because the peer cannot dial us."""
        older, self.incoming = self.incoming, connection
        if older is not None:
            older.abort()  # the peer abandoned it during the handshake, so it carried nothing
        if not self.is_up:
            self._begin()

    def remove(self, connection: Connection) -> None:
        """Remove a closed connection, and close the one in the other direction."""
        if connection is self.outgoing:
            self.outgoing, other = None, self.incoming
        elif connection is self.incoming:
            self.incoming, other = None, self.outgoing
        else:
            return
        if self.is_up and other is not None:
            self._end(other, connection.end_reason)

    def dial_failed(self, reason: str, *, is_new_error: bool) -> None:
        """Log a failed dial: as a warning if it starts an outage or `is_new_error`."""
        self._log_outage("cannot reach peer", reason, is_new_error=is_new_error)

    def close(self) -> None:
        """Close both connections deliberately, without logging an outage."""
        self.url = ""
        for connection in (self.outgoing, self.incoming):
            if connection is not None:
                connection.abort()

    def _begin(self) -> None:
        self.is_up = True
        self.times_begun += 1
        if self._is_outage_logged:
            self._is_outage_logged = False
            logger.info("connected to peer", extra={"peer": f"{self._member:x}", "url": self.url})
        self._inbox.peer_connected(self._member)

    def _log_outage(self, message: str, reason: str, *, is_new_error: bool = False) -> None:
        if not self.url:
            return
        level = logging.WARNING if is_new_error or not self._is_outage_logged else logging.DEBUG
        self._is_outage_logged = True
        fields = {"peer": f"{self._member:x}", "url": self.url, "error": reason}
        logger.log(level, message, extra=fields)

    def _end(self, other: Connection, reason: str) -> None:
        self._log_outage("lost connection to peer", reason)
        self.is_up = False
        if other is self.outgoing:
            self.outgoing = None
        else:
            self.incoming = None
        other.abort()
        self._inbox.peer_disconnected(self._member)
