"""The link between this member and another: a pair of connections, one each way.

It is up while both are. When one ends the other is closed, so that nothing of an old link can
arrive during the next one (F17). If one side cannot dial the other, the connection that the other
dialled is a link alone. Each of the two may have a priority connection, which ends with it.

An outage is logged when it begins and when it ends, however many attempts to connect it takes.
"""

import logging

from kvstore.base.ids import MemberId
from kvstore.transport.connection import Connection, PeerInbox

logger = logging.getLogger(__name__)


class Link:
    """The two connections between this member and another."""

    def __init__(self, inbox: PeerInbox, member: MemberId) -> None:
        self._inbox = inbox
        self._member = member
        self.outgoing: Connection | None = None
        self.incoming: Connection | None = None
        self.is_up = False
        self.url = ""
        """The URL that was dialled last; empty if this member does not want the link."""
        self._is_outage_logged = False

    def take(self, connection: Connection) -> None:
        """Add a half. It replaces an older one of its direction, whose link is over."""
        if connection.is_outgoing:
            older, self.outgoing = self.outgoing, connection
        else:
            older, self.incoming = self.incoming, connection
        if older is not None:
            other = self.incoming if connection.is_outgoing else self.outgoing
            older.abort()
            if self.is_up and other is not None:
                self._end(other, "the peer has connected again")
        if self.outgoing is not None and self.incoming is not None:
            self._begin()

    def take_priority(self, connection: Connection) -> None:
        """Add a priority connection to the half of its direction, or close it."""
        half = self.outgoing if connection.is_outgoing else self.incoming
        if half is None or not half.pair_with(connection):
            connection.abort()

    def go_both_ways(self) -> Connection | None:
        """Use the half that `member` dialled in both directions, since it cannot be dialled.

        Returns that half, or None if there is none, or none that can be used so.
        """
        connection = self.incoming
        if connection is None or not (connection.is_proven and connection.session.go_both_ways()):
            return None
        connection.flush()
        self.outgoing = connection
        self._begin()
        return connection

    def take_both_ways(self, connection: Connection) -> None:
        """Use the half that was dialled here in both directions: the other side cannot dial."""
        older, self.incoming = self.incoming, connection
        if older is not None:
            older.abort()  # the other side gave it up before it was greeted: nothing came on it
        if not self.is_up:
            self._begin()

    def lose(self, connection: Connection) -> None:
        """Forget a half that is gone, and end the other one with it."""
        if connection is self.outgoing:
            self.outgoing, other = None, self.incoming
        elif connection is self.incoming:
            self.incoming, other = None, self.outgoing
        else:
            return
        if self.is_up and other is not None:
            self._end(other, connection.end_reason)

    def dial_failed(self, reason: str, *, is_news: bool) -> None:
        """Log a failed attempt to connect, if it is the first of this outage or `is_news`."""
        self._log_outage("cannot reach peer", reason, is_news=is_news)

    def close(self) -> None:
        """End both halves, on purpose: that is no outage."""
        self.url = ""
        for connection in (self.outgoing, self.incoming):
            if connection is not None:
                connection.abort()

    def _begin(self) -> None:
        self.is_up = True
        if self._is_outage_logged:
            self._is_outage_logged = False
            logger.info("connected to peer", extra={"peer": f"{self._member:x}", "url": self.url})
        self._inbox.peer_connected(self._member)

    def _log_outage(self, message: str, reason: str, *, is_news: bool = False) -> None:
        if not self.url:
            return
        level = logging.WARNING if is_news or not self._is_outage_logged else logging.DEBUG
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
