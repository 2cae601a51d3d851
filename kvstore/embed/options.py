"""Validates the arguments of a node, and turns them into the flags of `kvstored`."""

import hashlib
import math
import os
import re
import socket
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from kvstore.base.urls import Url, url
from kvstore.embed import runtime_directory as files
from kvstore.embed.errors import InvalidOptions
from kvstore.embed.runtime_directory import RuntimeDirectory
from kvstore.embed.secret import checked_secrets

StrPath = str | os.PathLike[str]

_WILDCARDS = ("0.0.0.0", "::")  # noqa: S104  # recognized, and bound only with TLS
_LOOPBACK_HOSTS = ("localhost", "127.0.0.1", "::1")
_FLAG = re.compile(r"--[a-z][a-z0-9-]*(=[^\0]*)?")
_DEFAULT_FLAGS = (
    "--auto-compaction-retention=1h",
    "--auto-compaction-unattended",
    "--auto-compaction-early=false",  # a program may rely on all the history that fits
    "--auto-defrag-threshold-megabytes=64",
    "--enable-ui",
    # Any page that a developer visits can send requests to a client address on loopback.
    "--same-origin-only",
    f"--host-whitelist={','.join(_LOOPBACK_HOSTS)}",
)
"""The caller's flags come later, and so override these."""
_RESERVED_FLAGS = {
    "data-dir": "directory",
    "name": "name",
    "peers": "peers",
    "voters": "voters",
    "replace-voter-after": "replace_voter_after",
    "forget-after": "forget_after",
    "initial-advertise-peer-urls": "address",
    "listen-peer-urls": "listen_address",
    "listen-client-urls": "client_address",
    "listen-client-http-urls": "client_address",
    "advertise-client-urls": "client_address",
    **dict.fromkeys(("initial-cluster", "initial-cluster-state"), "peers"),
    **dict.fromkeys(("peer-cert-file", "peer-key-file", "peer-trusted-ca-file"), "tls"),
    **dict.fromkeys(("peer-insecure-bind", "peer-auto-tls"), "secret"),
    "config-file": "flags",
}
"""The flags that a node sets or must not have, each with the argument to use instead."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Certificates:
    """The paths of a node's PEM files. The member reloads them when they change."""

    ca: StrPath
    """The CAs whose certificates are accepted."""
    certificate: StrPath
    """For both server and client authentication, and valid for the host of `address`."""
    key: StrPath


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """The arguments that configure the member, in normal form. See `Node` for their meaning."""

    directory: RuntimeDirectory
    working_directory: str
    name: str
    address: Url | None
    listen_address: Url | None
    client_address: Url | None
    peers: tuple[Url, ...]
    voters: int
    replace_voter_after: float | None
    forget_after: float | None
    tls: Certificates | None
    secrets: tuple[str, ...] = field(repr=False)
    flags: tuple[str, ...]

    @classmethod
    def of(  # noqa: PLR0913  # keyword-only options
        cls,
        directory: StrPath,
        *,
        address: str | None,
        peers: str | Sequence[str],
        secret: str | Sequence[str] | None,
        tls: Certificates | None,
        name: str | None = None,
        voters: int = 3,
        replace_voter_after: float | None = None,
        forget_after: float | None = None,
        listen_address: str | None = None,
        client_address: str | None = None,
        flags: Sequence[str] = (),
    ) -> "Options":
        """Validate the arguments.

        Raises:
            InvalidOptions: one is invalid, or they contradict each other.
        """
        if not os.fspath(directory):
            raise InvalidOptions('the directory is empty: give a path, such as "data"')
        if secret is not None and tls is not None:
            raise InvalidOptions("give either secret or tls, not both")
        scheme = "http" if secret is None and tls is None else "https"

        def parsed(text: str | None, argument: str) -> Url | None:
            return None if text is None else _address(text, argument, scheme)

        listed = [text for text in peers.split(",") if text] if isinstance(peers, str) else peers
        own = parsed(address, "address")
        options = cls(
            directory=RuntimeDirectory(_expanded(directory).resolve()),
            working_directory=str(Path.cwd()),
            name=name or ("lone" if own is None else host_and_port(own)),
            address=own,
            listen_address=parsed(listen_address, "listen_address") or (own and _bindable(own)),
            client_address=parsed(client_address, "client_address"),
            peers=_checked_peers([_address(text, "peers", scheme) for text in listed]),
            voters=_checked_voters(voters),
            replace_voter_after=checked_seconds(replace_voter_after, "replace_voter_after"),
            forget_after=checked_seconds(forget_after, "forget_after"),
            tls=None if tls is None else _checked_certificates(tls),
            secrets=() if secret is None else checked_secrets(secret),
            flags=_checked_flags(flags),
        )
        options._check_addresses()
        return options

    def _check_addresses(self) -> None:
        if (self.address is None) != (not self.peers) or (self.listen_address and not self.address):
            raise InvalidOptions(
                "a node of a cluster needs both address, at which the others reach it, and peers, "
                "the addresses of the first nodes. A lone node takes neither"
            )
        for address in filter(None, (self.address, *self.peers)):
            if address.host in _WILDCARDS:
                raise InvalidOptions(
                    f"no node can be reached at {host_and_port(address)}: give a host name or an "
                    "IP address. The interface to listen on is listen_address"
                )
        every = (self.address, self.listen_address, self.client_address, *self.peers)
        for address in filter(None, every):
            if address.scheme == "http" and not address.is_loopback:
                raise InvalidOptions(
                    f"{host_and_port(address)} is not on loopback, so anyone on the network could "
                    "read and change all data. Give all nodes the same secret=, made with "
                    "kvstore.embed.generate_secret(), or certificates with tls="
                )

    def shared(self) -> dict[str, object]:
        """Return what the processes that share a member must agree on, as JSON values."""
        tls = self.tls
        return {
            "name": self.name,
            "address": self.address and host_and_port(self.address),
            "listen_address": self.listen_address and host_and_port(self.listen_address),
            "client_address": self.client_address and host_and_port(self.client_address),
            "peers": list(map(host_and_port, self.peers)),
            "voters": self.voters,
            "replace_voter_after": self.replace_voter_after,
            "forget_after": self.forget_after,
            "tls": tls and [tls.ca, tls.certificate, tls.key],
            "secret": [
                hashlib.sha256(f"kvstore embed fingerprint {secret}".encode()).hexdigest()[:16]
                for secret in self.secrets
            ],
            "flags": list(self.flags),
        }

    @property
    def peer_url(self) -> str:
        """The member's URL. A lone member's ID derives from it, so that names no directory."""
        return str(self.address or f"unix://{files.PEER_SOCKET}")

    def check_flags(self) -> None:
        """Raise `InvalidOptions` for unknown flags and invalid values, as a start would."""
        from kvstore.server.config import parser

        try:
            parser.read(self.flags, {})
        except (parser.FlagError, parser.HelpWanted) as problem:
            raise InvalidOptions(f"flags: {problem}. `kvstored --help` lists them") from None

    def member_flags(self, opened_at_ms: int = 0) -> list[str]:
        """Return the flags of `kvstored`, for a node that was opened at this Unix time."""
        return [
            f"--name={self.name}",
            f"--data-dir={self.directory.data}",
            f"--initial-advertise-peer-urls={self.peer_url}",
            *self._peer_flags(opened_at_ms),
            *self._client_flags(),
            *_DEFAULT_FLAGS,
            *self.flags,
        ]

    def _peer_flags(self, opened_at_ms: int) -> list[str]:
        if self.address is None:
            return [
                f"--listen-peer-urls=unix://{self.directory.member_socket_path(files.PEER_SOCKET)}",
                f"--opened-at-unix-ms={opened_at_ms}",
            ]
        flags = [
            f"--listen-peer-urls={self.listen_address}",
            f"--peers={','.join(map(str, self.peers))}",
            f"--voters={self.voters}",
            f"--replace-voter-after={_duration(self.replace_voter_after)}",
            f"--forget-after={_duration(self.forget_after)}",
            *self._tls_flags("peer", "--peer-"),
        ]
        if self.secrets:  # which is proof enough, also from behind a NAT
            flags.append("--peer-skip-client-san-verification")
        return flags

    def _client_flags(self) -> list[str]:
        directory, address = self.directory, self.client_address
        local = f"unix://{directory.member_socket_path(files.CLIENT_SOCKET)}"
        if address is None:
            advertised = local if directory.is_plain else f"unix://{files.CLIENT_SOCKET}"
            return [f"--listen-client-urls={local}", f"--advertise-client-urls={advertised}"]
        return [
            f"--listen-client-urls={local},{_bindable(address)}",
            f"--advertise-client-urls={address._replace(host=self._client_host())}",
            *self._tls_flags("client", "--"),
        ]

    def _client_host(self) -> str:
        assert self.client_address is not None
        if self.client_address.host not in _WILDCARDS:
            return self.client_address.host
        return socket.gethostname() if self.address is None else self.address.host

    def _tls_flags(self, port: str, prefix: str) -> list[str]:
        files = self.certificates(port)
        if files is None:
            return []
        return [
            f"{prefix}trusted-ca-file={files.ca}",  # which makes a certificate mandatory
            f"{prefix}cert-file={files.certificate}",
            f"{prefix}key-file={files.key}",
        ]

    def certificates(self, port: str) -> Certificates | None:
        """Return the member's files for the port "peer" or "client"; None without TLS."""
        if not self.secrets:
            return self.tls
        ca, certificate, key = (self.directory.path / name for name in _file_names(port))
        return Certificates(ca=ca, certificate=certificate, key=key)

    def derived_files(self) -> dict[str, str]:
        """Return the contents of the files that are derived from the secret, by name."""
        if not self.secrets:
            return {}
        from kvstore.embed.certificates import Port, issue

        hosts: dict[Port, Sequence[str]] = {}
        if self.address is not None:
            hosts[Port.PEER] = (self.address.host,)
        if self.client_address is not None:
            hosts[Port.CLIENT] = tuple(dict.fromkeys((self._client_host(), *_LOOPBACK_HOSTS)))
        return {
            name: content.decode()
            for port, names in hosts.items()
            for name, content in zip(
                _file_names(port.value), issue(self.secrets, port, hosts=names), strict=True
            )
        }


def host_and_port(address: Url) -> str:
    """Format an address as the caller writes it."""
    return str(address).partition("://")[2]


def checked_seconds(value: object, argument: str) -> float | None:
    """Return a positive time, or None for no limit.

    Raises:
        InvalidOptions: it is something else.
    """
    if value is None or value == math.inf:
        return None
    if not isinstance(value, int | float) or not value > 0:
        raise InvalidOptions(f"{argument} must be a positive number of seconds or None: {value!r}")
    return float(value)


def _expanded(path: StrPath) -> Path:
    try:
        return Path(path).expanduser()
    except RuntimeError:
        raise InvalidOptions(f"{path}: no such home directory. Give an absolute path") from None


def _checked_peers(peers: Sequence[Url]) -> tuple[Url, ...]:
    for peer in peers:
        if peers.count(peer) > 1:
            raise InvalidOptions(
                f"peers has {host_and_port(peer)} twice: list each node once, by its own address"
            )
    return tuple(sorted(peers))


def _checked_voters(voters: object) -> int:
    if not isinstance(voters, int) or voters < 1:
        raise InvalidOptions(f"voters must be a positive integer, not {voters!r}")
    return voters


def _file_names(port: str) -> tuple[str, str, str]:
    return f"{port}-ca.pem", f"{port}.pem", f"{port}-key.pem"


def _duration(seconds: float | None) -> str:
    return "0" if seconds is None else f"{math.ceil(seconds * 1000)}ms"


def _address(text: object, argument: str, scheme: str) -> Url:
    problem = InvalidOptions(f'{argument}: {text!r} is not an address such as "app1:2380"')
    if not isinstance(text, str) or not text.isascii() or set(text.strip()) & set(",=@?# "):
        raise problem
    try:
        address = url(f"{scheme}://{text.strip()}")
    except ValueError:
        raise problem from None
    if not (address.host and address.port):
        raise problem
    return address


def _bindable(address: Url) -> Url:
    """Return where to listen. A name may not resolve yet, or to an address of another machine."""
    return address if address.has_bindable_host else address._replace(host=_WILDCARDS[0])


def _checked_certificates(tls: Certificates) -> Certificates:
    if not isinstance(tls, Certificates):
        raise InvalidOptions(
            "tls takes the paths of PEM files: "
            "kvstore.embed.Certificates(ca=..., certificate=..., key=...)"
        )
    # Not resolved: renewals often replace the target of a link.
    ca, certificate, key = (
        str(_expanded(file).absolute()) for file in (tls.ca, tls.certificate, tls.key)
    )
    return Certificates(ca=ca, certificate=certificate, key=key)


def _checked_flags(flags: Sequence[object]) -> tuple[str, ...]:
    if isinstance(flags, str):
        raise InvalidOptions('flags is a list, such as ["--backup-target=/backups"]')
    for flag in flags:
        if not isinstance(flag, str) or not _FLAG.fullmatch(flag):
            raise InvalidOptions(f'flags: {flag!r} does not have the form "--name=value"')
        name = flag[2:].partition("=")[0]
        if name in _RESERVED_FLAGS:
            raise InvalidOptions(f"flags: a node takes no --{name}; use {_RESERVED_FLAGS[name]}=")
        if name == "force-new-cluster":
            raise InvalidOptions(
                f"flags: {flag} would remove the other nodes at every restart. Call "
                "kvstore.embed.make_cluster_of_one once instead"
            )
        if "log" in name.split("-") and flag != "--log-level=debug":
            raise InvalidOptions(
                f'flags: a node takes no {flag}; configure the logger "kvstore.embed" instead'
            )
    return tuple(map(str, flags))
