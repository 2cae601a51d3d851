"""Logs refused logins and invalid tokens with their address, but never a password or a token."""

import logging
from typing import Final

from kvstore.base.clock import Clock
from kvstore.base.errors import RpcError
from kvstore.base.limited_log import LimitedLog, log_text
from kvstore.member.keyspace import Keyspace
from kvstore.wire.origin import Origin

logger = logging.getLogger(__name__)

NO_SUCH_USER: Final = "(no such user)"


class RefusalLog:
    """Anybody can cause these lines, so their rate is limited."""

    def __init__(self, clock: Clock, keyspace: Keyspace) -> None:
        self._keyspace = keyspace
        self.limit = LimitedLog(clock.monotonic)

    def login(self, origin: Origin, name: str, refusal: RpcError) -> None:
        """Log a refused login. A name that no user has may be a password in the wrong field."""
        if self.limit.admits("refused a login"):
            user = log_text(name) if self._keyspace.applied_auth.has_user(name) else NO_SUCH_USER
            fields = {"user": user, "remote": origin.address, "why": refusal.message}
            logger.warning("refused a login", extra=fields)

    def invalid_token(self, origin: Origin) -> None:
        """Log a token that is invalid or has expired."""
        if self.limit.admits("invalid auth token"):
            logger.warning("invalid auth token", extra={"remote": origin.address})
