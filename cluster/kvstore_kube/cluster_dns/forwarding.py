"""Forwards queries for names outside the cluster domain to upstream servers."""

import logging
from collections.abc import Sequence
from typing import NamedTuple

import dns.asyncquery
import dns.exception
import dns.message

logger = logging.getLogger(__name__)

_TIMEOUT_S = 2.0
_QUERIES_MAX = 512
"""The limit on concurrent upstream queries; further ones are refused."""


class Upstream(NamedTuple):
    """The address of an upstream DNS server."""

    address: str
    port: int = 53


class Forwarder:
    """Tries the upstream servers in order until one responds."""

    def __init__(self, servers: Sequence[Upstream]) -> None:
        self._servers = servers
        self._waiting = 0

    async def forward(
        self, query: dns.message.Message, *, over_tcp: bool
    ) -> dns.message.Message | None:
        """Return the first upstream response to a query; None if no server responds."""
        if self._waiting >= _QUERIES_MAX:
            return None
        send = dns.asyncquery.tcp if over_tcp else dns.asyncquery.udp
        self._waiting += 1
        try:
            for address, port in self._servers:
                try:
                    return await send(query, address, timeout=_TIMEOUT_S, port=port)
                except (dns.exception.DNSException, OSError, EOFError) as error:
                    logger.info("%s did not respond: %r", address, error)
        finally:
            self._waiting -= 1
        return None
