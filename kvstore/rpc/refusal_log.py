"""Logs refused logins and invalid tokens with their address, but never a password or a token."""

import logging

from kvstore.base.clock import Clock
from kvstore.base.errors import RpcError
from kvstore.base.limited_log import LimitedLog, log_text
from kvstore.wire.origin import Origin

logger = logging.getLogger(__name__)


class RefusalLog:
    """Anybody can cause these lines, so their rate is limited."""

    def __init__(self, clock: Clock) -> None:
        self.limit = LimitedLog(clock.monotonic)

    def login(self, origin: Origin, user: str, refusal: RpcError) -> None:
        """Log a refused login."""
        if self.limit.admits("refused a login"):
            fields = {"user": log_text(user), "remote": origin.address, "why": refusal.message}
            logger.warning("refused a login", extra=fields)

    def invalid_token(self, origin: Origin) -> None:
        """Log a token that is invalid or has expired."""
        if self.limit.admits("invalid auth token"):
            logger.warning("invalid auth token", extra={"remote": origin.address})
