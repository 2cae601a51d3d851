"""Sets up TLS for one member: loads or generates its certificates, and verifies its peers."""

import asyncio
import contextlib
import datetime
import logging
import socket
import ssl
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from ipaddress import ip_address
from pathlib import Path
from typing import Protocol

from kvstore.base.clock import Clock
from kvstore.base.urls import Url
from kvstore.server.net.acceptor import Acceptor
from kvstore.server.net.open_files import RESERVED_FROM_PEERS
from kvstore.server.net.resolver import addresses_of, names_in_dns, names_in_hosts, run_in_thread
from kvstore.server.tls.contexts import (
    ContextReloader,
    TlsFiles,
    TlsRules,
    hosts_of,
    is_allowed,
    own_certificate_problem,
)
from kvstore.server.tls.verification import revocation_of
from kvstore.transport.address import PeerAddress
from kvstore.transport.sockets import PeerTls

logger = logging.getLogger(__name__)

_RELOAD_INTERVAL_S = 1.0
"""How often the certificate files are checked for changes."""
_PEER_HANDSHAKE_S = 5.0
"""The handshake timeout for peers, equal to their dial timeout."""
_RESOLVE_TIMEOUT_S = 4.0
"""The timeout for resolving the names in a peer's certificate, below its dial timeout."""
_DAYS_PER_YEAR = 365


class ListenSettings(Protocol):
    """The part of the listen configuration that TLS needs."""

    @property
    def served_urls(self) -> tuple[Url, ...]: ...
    @property
    def peer_urls(self) -> tuple[Url, ...]: ...
    @property
    def client_tls(self) -> TlsFiles: ...
    @property
    def peer_tls(self) -> TlsFiles: ...
    @property
    def tls_rules(self) -> TlsRules: ...
    @property
    def self_signed_years(self) -> int: ...


class OpenConnections(Protocol):
    """The connections of a client port, or those between this member and its peers."""

    def close_revoked(self, revocation: Callable[[ssl.SSLObject], str]) -> None:
        """Abort each TLS connection for which `revocation` returns a reason."""
        ...


@dataclass(slots=True)
class MemberTls:
    """The TLS state of a member's client and peer ports; None for a port without TLS."""

    _clock: Clock
    _client_files: TlsFiles
    _clients: ContextReloader | None
    _peers: ContextReloader | None
    peers: PeerTls | None
    _reload_due: float = 0.0

    @property
    def client_port(self) -> Callable[[], ssl.SSLContext] | None:
        """A function that returns the context for the next client; None without TLS."""
        return None if self._clients is None else self._clients.context

    def context_for_peer(self, address: PeerAddress) -> ssl.SSLContext | None:
        """Return the TLS context for querying a peer outside the transport, or None."""
        if not address.is_tls:
            return None
        if self.peers is None:
            raise ValueError(f"no certificates for {address.host}:{address.port}")
        return self.peers.client()

    def admits_client(self, certificate: Mapping[str, object] | None) -> bool:
        """Whether a client with this certificate may connect."""
        return is_allowed(self._client_files, certificate)

    def tick(self, clients: Sequence[OpenConnections], peers: OpenConnections) -> None:
        """Periodically reload changed files, and close the connections of revoked certificates."""
        now = self._clock.monotonic()
        if now < self._reload_due:
            return
        self._reload_due = now + _RELOAD_INTERVAL_S
        for reloader, ports in ((self._clients, clients), (self._peers, [peers])):
            if reloader is None:
                continue
            reloader.reload()
            # Even if nothing has changed: a slow handshake may have ended with an earlier CRL.
            if revoked := reloader.revoked:
                for port in ports:
                    port.close_revoked(partial(revocation_of, revoked=revoked))


async def make_tls(listening: ListenSettings, data_dir: Path, clock: Clock) -> MemberTls:
    """Load the certificates, or generate them if auto TLS is enabled.

    Raises:
        OSError, ssl.SSLError: a file is unreadable or invalid.
    """
    years, rules = listening.self_signed_years, listening.tls_rules
    fixtures = data_dir / "fixtures"
    client_files = _files(
        listening.client_tls, listening.served_urls, fixtures / "client", clock, years
    )
    peer_files = _files(listening.peer_tls, listening.peer_urls, fixtures / "peer", clock, years)
    clients = ContextReloader(client_files, rules) if client_files.is_given else None
    accepting = ContextReloader(peer_files, rules) if peer_files.is_given else None
    peers = None
    if accepting is not None:
        _check_own_certificate(peer_files, rules)
        peers = PeerTls(
            listen=partial(_listen_to_peers, accepting.context),
            client=accepting.dialing_context,
            rejection_reason=lambda certificate, ip: peer_rejection_reason(
                peer_files, certificate, ip
            ),
        )
    return MemberTls(clock, client_files, clients, accepting, peers)


def _check_own_certificate(files: TlsFiles, rules: TlsRules) -> None:
    """Log an error if peers would reject this member's certificate, which only they would log.

    The member starts anyway: it may be alone, or its peers may trust different CAs.
    """
    for file, as_client in (
        (files.certificate, False),
        (files.client_certificate or files.certificate, True),
    ):
        if problem := own_certificate_problem(files, rules, as_client=as_client):
            logger.error(
                "peers with the same trusted CAs will refuse this member's certificate",
                extra={"file": file, "role": "client" if as_client else "server", "error": problem},
            )


def _listen_to_peers(
    tls: Callable[[], ssl.SSLContext],
    sockets: list[socket.socket],
    protocol: Callable[[], asyncio.Protocol],
) -> Acceptor:
    return Acceptor(
        sockets,
        protocol,
        endpoint="peer",
        tls=tls,
        handshake_timeout_s=_PEER_HANDSHAKE_S,
        reserved_files=RESERVED_FROM_PEERS,
    )


async def peer_rejection_reason(
    files: TlsFiles, certificate: Mapping[str, object] | None, address: str
) -> str:
    """Return why a peer may not connect, with etcd's messages, or "" if it may.

    As in etcd, its certificate must have an allowed name, and a subject alternative name that
    matches its address. A certificate without any such names is accepted from every address.
    """
    if not is_allowed(files, certificate):
        return "client certificate authentication failed"
    hosts = hosts_of(certificate)
    if not hosts or files.skips_client_hosts or files.is_automatic:
        return ""
    addresses, names = hosts.get("IP Address", []), hosts.get("DNS", [])
    if not addresses_of(address).isdisjoint(_addresses_in(addresses)):
        return ""
    if not names:
        return f"x509: certificate is valid for {', '.join(addresses)}, not {address}"
    why = ""
    try:
        async with asyncio.timeout(_RESOLVE_TIMEOUT_S):
            if await run_in_thread(lambda: _resolves_to([name.lower() for name in names], address)):
                return ""
    except TimeoutError:
        why = " (the DNS lookup timed out)"
    except OSError as problem:
        why = f" ({problem})"
    listed = " ".join(f'"{name}"' for name in names)
    return f'tls: "{address}" does not match any of DNSNames [{listed}]{why}'


def _resolves_to(names: Sequence[str], address: str) -> bool:
    """Whether `address` belongs to one of these names, by forward or reverse DNS lookup."""
    wanted = addresses_of(address)
    for name in names:
        with contextlib.suppress(OSError):  # another name may still match
            if not name.startswith("*.") and not wanted.isdisjoint(addresses_of(name)):
                return True
    endings = tuple(name[1:] for name in names if name.startswith("*."))
    return any(
        host.lower() in names or host.lower().endswith(endings)
        for names_of in (names_in_hosts, names_in_dns)
        for host in names_of(address)
    )


def _addresses_in(texts: Sequence[str]) -> frozenset[object]:
    """Parse the valid IP addresses among a certificate's subject alternative names."""
    addresses = set()
    for text in texts:
        with contextlib.suppress(ValueError):
            addresses.add(ip_address(text))
    return frozenset(addresses)


def _files(
    files: TlsFiles, urls: tuple[Url, ...], directory: Path, clock: Clock, years: int
) -> TlsFiles:
    """Return the files to use, first generating a self-signed certificate if auto TLS needs one."""
    if not files.is_automatic or not any(url.scheme == "https" for url in urls):
        return files
    certificate, key = directory / "cert.pem", directory / "key.pem"
    if not (certificate.exists() and key.exists()):
        from kvstore.server.tls.certificates import self_signed  # noqa: PLC0415  # slow to import

        directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        now = datetime.datetime.fromtimestamp(clock.unix(), datetime.UTC)
        hosts = sorted({url.host for url in urls})
        self_signed(hosts, now=now, days=years * _DAYS_PER_YEAR).write(certificate, key)
    return replace(files, certificate=str(certificate), key=str(key))
