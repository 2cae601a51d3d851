"""The members of a local cluster: their ports, directories and flags.

These are a pure function of the options, so a later `up` restarts the same cluster.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from kvstore.client.contexts import local_name
from kvstore.local.tls_directory import TlsDirectory
from kvstore.rpc.http.host_whitelist import LOOPBACK_HOSTS

HOST = "127.0.0.1"
BASE_PORT_DEFAULT = 2379
MEMBERS_DEFAULT = 3
MEMBERS_MAX = 9
PORT_STEP = 10
"""The distance between the client ports of two members. The peer port is the client port + 1."""
FORMAT = 1
"""The version of the state file."""

_HISTORY_KEPT = "1h"
"""The auto-compaction retention, which keeps a long-running local cluster from filling the disk."""


class UnknownState(Exception):
    """This release cannot read the state file."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberPlan:
    """One member of a local cluster."""

    name: str
    client_port: int
    data_dir: Path
    log_file: Path
    tls_directory: Path | None = None
    """The directory of the member's certificates; None without TLS."""

    @property
    def phase_file(self) -> Path:
        """The file to which the member reports its phases."""
        return self.log_file.with_suffix(".phases")

    @property
    def peer_port(self) -> int:
        """The port for peer traffic."""
        return self.client_port + 1

    @property
    def client_url(self) -> str:
        """The URL for client traffic."""
        return f"{self._scheme}://{HOST}:{self.client_port}"

    @property
    def peer_url(self) -> str:
        """The URL for peer traffic."""
        return f"{self._scheme}://{HOST}:{self.peer_port}"

    @property
    def _scheme(self) -> str:
        return "http" if self.tls_directory is None else "https"


@dataclass(frozen=True, slots=True, kw_only=True)
class Topology:
    """The layout of a local cluster, which is fixed for the lifetime of its directory."""

    directory: Path
    base_port: int
    size: int
    is_tls: bool = False
    """Whether peers and clients use mTLS, with the certificates in `tls_directory`."""
    origins: tuple[str, ...] = ()
    """The foreign origins whose pages may use the cluster. Not stored: it holds for one `up`."""
    hosts: tuple[str, ...] = ()
    """The Host names that are accepted besides those of the loopback interface. Not stored."""

    @property
    def tls_directory(self) -> Path:
        """The directory of the certificates."""
        return self.directory / "tls"

    @property
    def profile(self) -> dict[str, str]:
        """The connection settings for kvstorectl, by flag name."""
        settings = {"endpoints": self.client_urls}
        return settings | TlsDirectory(self.tls_directory).client() if self.is_tls else settings

    @property
    def members(self) -> tuple[MemberPlan, ...]:
        """The members, in order of their ports."""
        return tuple(
            MemberPlan(
                name=f"m{number + 1}",
                client_port=self.base_port + number * PORT_STEP,
                data_dir=self.directory / f"m{number + 1}.data",
                log_file=self.directory / f"m{number + 1}.log",
                tls_directory=self.tls_directory if self.is_tls else None,
            )
            for number in range(self.size)
        )

    @property
    def client_urls(self) -> str:
        """All client URLs, as `--endpoints` takes them."""
        return ",".join(member.client_url for member in self.members)

    def flags(self, member: MemberPlan, *, joined_cluster: str = "") -> list[str]:
        """Return the command-line flags of `member`.

        To join a running cluster, pass its members, including this one, as `joined_cluster`.
        """
        cluster = ",".join(f"{other.name}={other.peer_url}" for other in self.members)
        return [
            f"--name={member.name}",
            f"--data-dir={member.data_dir}",
            f"--listen-client-urls={member.client_url}",
            f"--advertise-client-urls={member.client_url}",
            f"--listen-peer-urls={member.peer_url}",
            f"--initial-advertise-peer-urls={member.peer_url}",
            f"--initial-cluster={joined_cluster or cluster}",
            f"--initial-cluster-state={'existing' if joined_cluster else 'new'}",
            "--initial-cluster-token=kvstore-local",
            f"--auto-compaction-retention={_HISTORY_KEPT}",
            "--enable-ui",
            f"--ui-cluster-name={local_name(self.directory)}",
            # Any page that the user visits can send requests to the loopback interface.
            "--same-origin-only",
            f"--cors={','.join(self.origins)}",
            f"--host-whitelist={','.join((*LOOPBACK_HOSTS, *self.hosts))}",
            *(TlsDirectory(self.tls_directory).member_flags() if self.is_tls else ()),
        ]


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalState:
    """The contents of the state file: the topology, and the processes last started for it."""

    topology: Topology
    member_pids: Mapping[str, int]
    launcher_pid: int | None
    """The `up` process that supervises the members; None if they run unsupervised."""
    restarts: Mapping[str, int] = field(default_factory=dict)
    """Restart counts, by member or add-on name."""

    def to_json(self) -> str:
        """Return the text of the state file."""
        return json.dumps(
            {
                "format": FORMAT,
                "base_port": self.topology.base_port,
                "size": self.topology.size,
                "tls": self.topology.is_tls,
                "member_pids": dict(self.member_pids),
                "launcher_pid": self.launcher_pid,
                "restarts": dict(self.restarts),
            },
            indent=2,
        )

    @classmethod
    def from_json(cls, text: str, directory: Path) -> "LocalState":
        """Parse the contents of the state file in `directory`.

        Raises:
            UnknownState: the file is corrupt or has an unsupported format version.
        """
        try:
            stored = json.loads(text)
            if stored["format"] != FORMAT:
                raise UnknownState(f"the state has format {stored['format']}, expected {FORMAT}")
            return cls(
                topology=Topology(
                    directory=directory,
                    base_port=int(stored["base_port"]),
                    size=int(stored["size"]),
                    is_tls=bool(stored.get("tls", False)),
                ),
                member_pids={str(name): int(pid) for name, pid in stored["member_pids"].items()},
                launcher_pid=stored["launcher_pid"],
                restarts={str(k): int(v) for k, v in stored.get("restarts", {}).items()},
            )
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            raise UnknownState(f"the state cannot be read: {error!r}") from error
