"""Parses the URLs that a member listens on and advertises."""

import ipaddress
from collections.abc import Sequence
from typing import NamedTuple
from urllib.parse import urlsplit

SCHEMES = ("http", "https", "unix", "unixs")


class Url(NamedTuple):
    """A URL from a flag; `str()` formats it again."""

    scheme: str
    host: str
    """A host name, an IP address without brackets, or the path of a Unix socket."""
    port: int

    def __str__(self) -> str:
        if self.scheme in ("unix", "unixs"):
            return f"{self.scheme}://{self.host}"
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.scheme}://{host}:{self.port}"

    @property
    def has_bindable_host(self) -> bool:
        """Whether the host is an IP address or `localhost`, as etcd requires for binding."""
        return self.host == "localhost" or _ip(self.host) is not None

    @property
    def is_loopback(self) -> bool:
        """Whether only this machine can reach the address."""
        ip = _ip(self.host)
        return self.host == "localhost" or (ip is not None and ip.is_loopback)


def url(text: str) -> Url:
    """Parse one URL.

    Raises:
        ValueError: it is invalid; the message is that of etcd's `types.NewURLs`.
    """
    text = text.strip()
    parts = urlsplit(text)
    if parts.scheme in ("unix", "unixs"):
        return Url(parts.scheme, parts.netloc + parts.path, 0)
    if parts.scheme not in SCHEMES:
        raise ValueError(f"URL scheme must be http, https, unix, or unixs: {text}")
    try:
        port = parts.port
    except ValueError:
        port = None
    if port is None:
        raise ValueError(f'URL address does not have the form "host:port": {text}')
    if parts.path:
        raise ValueError(f"URL must not contain a path: {text}")
    return Url(parts.scheme, parts.hostname or "", port)


def urls(text: str) -> tuple[Url, ...]:
    """Parse a comma-separated list of URLs, and sort it as etcd does.

    Raises:
        ValueError: a URL is invalid, or the list is empty.
    """
    return tuple(sorted(map(url, text.split(",")), key=str))


def url_texts(addresses: Sequence[Url]) -> tuple[str, ...]:
    """Format URLs as they appear in a member list."""
    return tuple(map(str, addresses))


def cluster_urls(text: str) -> dict[str, tuple[Url, ...]]:
    """Parse `name=url,name=url`, where a name may repeat; the result is sorted by name.

    Raises:
        ValueError: a URL is invalid.
    """
    members: dict[str, list[Url]] = {}
    for part in filter(None, text.split(",")):
        name, _, address = part.partition("=")
        members.setdefault(name, []).append(url(address))
    return {name: tuple(sorted(members[name], key=str)) for name in sorted(members)}


def _ip(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(host)
    except ValueError:
        return None
