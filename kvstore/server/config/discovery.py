"""The `--discovery-*` flags, which say where a new cluster finds its initial members."""

from dataclasses import dataclass, field
from typing import Self

from kvstore.server.config.parser import FlagValues


class DiscoveryRefused(Exception):
    """Discovery failed permanently; retrying would not help."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DiscoverySettings:
    """The discovery service or DNS domain, and the credentials for the service."""

    endpoints: tuple[str, ...] = ()
    """The endpoints of the discovery service; empty if it is not used."""
    token: str = ""
    domain: str = ""
    """A domain whose SRV records list the initial members, as an alternative to the service."""
    service_name: str = ""
    """A suffix of the service name in those records."""
    is_tls: bool = False
    ca: str = ""
    certificate: str = ""
    key: str = ""
    verifies: bool = True
    user: str = ""
    password: str = field(default="", repr=False)
    connect_timeout_s: float = 2.0
    timeout_s: float = 5.0
    """The timeout of one request."""
    keepalive_time_s: float = 2.0
    keepalive_timeout_s: float = 6.0

    @classmethod
    def of(cls, values: FlagValues) -> Self:
        """Build the settings from the flags. As in etcd, any certificate flag enables TLS."""
        files = [values.text(f"discovery-{name}") for name in ("cacert", "cert", "key")]
        verifies = not values.boolean("discovery-insecure-skip-tls-verify")
        user, _, password = values.text("discovery-user").partition(":")
        return cls(
            endpoints=values.names("discovery-endpoints"),
            **values.fields_of("discovery"),
            is_tls=any(files) or not verifies or not values.boolean("discovery-insecure-transport"),
            ca=files[0],
            certificate=files[1],
            key=files[2],
            verifies=verifies,
            user=user,
            password=values.text("discovery-password") or password,
        )

    @property
    def is_wanted(self) -> bool:
        """Whether the initial members must be discovered."""
        return bool(self.endpoints or self.domain)

    def problems(self) -> list[str]:
        """Return all problems, with etcd's messages where it has one."""
        if bool(self.endpoints) != bool(self.token):
            return ["both --discovery-token and --discovery-endpoints must be set"]
        if self.endpoints and bool(self.certificate) != bool(self.key):
            return ["both --discovery-cert and --discovery-key must be set"]
        return []
