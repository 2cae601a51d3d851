"""Parses peer URLs: the addresses on which members listen for each other."""

from ipaddress import ip_address
from typing import NamedTuple
from urllib.parse import urlsplit

_SCHEMES = {"http": False, "https": True}


class PeerAddress(NamedTuple):
    """A TCP host and port, with or without TLS, or a Unix socket without TLS."""

    host: str
    """The host, or the path of a Unix socket."""
    port: int
    """0 for a unix socket."""
    is_tls: bool

    @classmethod
    def of(cls, url: str) -> "PeerAddress":
        """Parse `http://host:port`, `https://host:port` or `unix://path`.

        Raises:
            ValueError: the URL has none of these forms.
        """
        parts = urlsplit(url)
        if parts.scheme == "unix" and (path := parts.netloc + parts.path):
            return cls(path, 0, is_tls=False)
        if parts.scheme not in _SCHEMES or not parts.hostname or parts.port is None:
            raise ValueError(f"peer URL {url!r} is not http(s)://host:port")
        return cls(parts.hostname, parts.port, _SCHEMES[parts.scheme])

    @property
    def is_unix(self) -> bool:
        """Whether the address is a Unix socket."""
        return self.port == 0

    @property
    def is_loopback(self) -> bool:
        """Whether the address is local to this machine; host names other than localhost are not."""
        if self.is_unix or self.host == "localhost":
            return True
        try:
            return ip_address(self.host).is_loopback
        except ValueError:
            return False
