"""Where a call comes from: its connection, and the client that this connection belongs to."""

from typing import Final, NamedTuple


class Client(NamedTuple):
    """One user on one host, however many connections or tokens it uses.

    Programs that share both are one client, and differ only in their `Origin`.
    """

    user: str
    """The user of the token, else the certificate's common name; empty without either."""
    host: str


class Origin:
    """One client connection. All its calls share this object, which compares by identity."""

    __slots__ = ("address", "anonymous", "host", "last_credentials", "last_login", "last_user")

    def __init__(self, host: str, port: int = 0) -> None:
        """`host` is an IP address, or `unix:PID` for a process at a Unix socket."""
        self.host = host
        self.address = host
        """The host with its port, if there is one."""
        if port:
            self.address = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        self.anonymous = Client("", host)
        self.last_credentials: tuple[str, int] | None = None
        """The latest valid token, and the auth revision at which it stood for `last_user`."""
        self.last_user = self.anonymous
        self.last_login = self.anonymous
        """To whom logins are booked: the user of the latest, unless its password was wrong."""


NO_CONNECTION: Final = Origin("local")
"""The origin of calls that did not arrive at a socket."""
