"""A cluster of real members on this machine, with fault injection."""

import asyncio
import shutil
import sys
import tempfile
from collections.abc import Iterable, Sequence
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Self

from kvstore.base.platforms import require_unix
from kvstore.testing.errors import MemberDidNotStart
from kvstore.testing.member import Member, MemberPlan
from kvstore.testing.peer_network import Direction, PeerNetwork
from kvstore.testing.ports import ReservedPorts
from kvstore.testing.process import START_TIMEOUT_S
from kvstore.testing.program import KVSTORED, Program
from kvstore.testing.waiting import wait_until

if TYPE_CHECKING:
    from kvstore.client import AsyncClient, Client, Timing

QUICK_ELECTIONS = ("--heartbeat-interval=50", "--election-timeout=500")
"""Half of etcd's default timeouts, because tests wait for elections."""
MEMBERS_MAX = 9
_LOG_LINES_SHOWN = 40


class Cluster:
    """A cluster in a temporary directory and on free ports; any number can run concurrently.

        with Cluster(3) as cluster, cluster.client() as client:
            client.put("k", "v")
            cluster.leader().kill()
            client.get("k")

    `async with` works too, and does not block the event loop. The directory is removed on exit. If
    the block raises an exception, the directory is kept and its path is printed.
    """

    def __init__(  # noqa: PLR0913  # keyword options
        self,
        size: int = 1,
        *,
        program: Program = KVSTORED,
        flags: Sequence[str] = QUICK_ELECTIONS,
        disk_mib: int | None = None,
        own_clocks: bool = False,
        directory: Path | None = None,
        user: tuple[str, str] = ("", ""),
        read_replicas: int = 0,
    ) -> None:
        """Prepare a cluster; `start` or a `with` block starts it.

        Args:
            size: the number of voting members.
            program: the server to run; `etcd()` is a real etcd.
            flags: additional flags for every member.
            disk_mib: give each member its own in-memory disk of this size, for `fill_disk`. kvstore
                needs at least 256 MiB.
            own_clocks: give each member its own wall clock, for `skew`.
            directory: the parent of the temporary directory.
            user: name and password for `client` and `leader`. Required once authentication is
                enabled; use root.
            read_replicas: the number of read replicas, which follow the voters in `members`.

        Raises:
            FaultUnavailable: this machine does not support such disks or clocks.
        """
        require_unix("a test cluster", MemberDidNotStart)
        if not 1 <= size <= MEMBERS_MAX:
            raise ValueError(f"a cluster has 1 to {MEMBERS_MAX} members, not {size}")
        if not 0 <= read_replicas <= MEMBERS_MAX:
            raise ValueError(f"a cluster has 0 to {MEMBERS_MAX} read replicas, not {read_replicas}")
        self.program = program
        self.user = user
        self.directory = Path(
            tempfile.mkdtemp(prefix=f"kvstore-test-{program.name}-", dir=directory)
        )
        count = size + read_replicas
        try:
            self._ports = ReservedPorts(2 * count)
        except OSError:
            self.directory.rmdir()
            raise
        clients, peers = self._ports.ports[:count], self._ports.ports[count:]
        names = [f"m{number}" for number in range(1, count + 1)]
        self._network = PeerNetwork(names, lambda name: self.member(name).pid)
        urls = {name: f"http://127.0.0.1:{port}" for name, port in self._network.ports.items()}
        self._size = size
        self._replicas_to_add = {name: urls[name] for name in names[size:]}
        self.members: list[Member] = []
        try:
            for number, name in enumerate(names):
                listed = names[:size] if number < size else [*names[:size], name]
                shared = (
                    f"--initial-cluster={','.join(f'{peer}={urls[peer]}' for peer in listed)}",
                    f"--initial-cluster-token={self.directory.name}",
                    f"--initial-cluster-state={'new' if number < size else 'existing'}",
                    *flags,
                )
                plan = MemberPlan(
                    name=name,
                    directory=self.directory / name,
                    client_port=clients[number],
                    peer_port=peers[number],
                    flags=(f"--initial-advertise-peer-urls={urls[name]}", *shared),
                    disk_mib=disk_mib,
                    has_own_clock=own_clocks,
                    user=user,
                )
                self.members.append(Member(program, plan))
            self._network.start(dict(zip(names, peers, strict=True)))
        except BaseException:
            self.close()
            raise

    # --- lifecycle

    def start(self, timeout_s: float = START_TIMEOUT_S) -> None:
        """Start every member that is not running, and wait until all are healthy.

        Raises:
            MemberDidNotStart: a member exited, or was not ready in time.
        """
        if self._replicas_to_add:
            self._start(self.members[: self._size], timeout_s)
            self._add_replicas()
        self._start(self.members, timeout_s)

    def _start(self, members: Sequence[Member], timeout_s: float) -> None:
        for member in members:
            if not member.is_running:
                member.start()
        for member in members:
            member.wait_until_ready(timeout_s)
        self.wait_until_healthy(timeout_s)

    def _add_replicas(self) -> None:
        from kvstore.client import Client

        with Client(self.endpoints[: self._size]) as client:  # there are no users yet
            for name, url in list(self._replicas_to_add.items()):
                client.member_add(url, read_replica=True)
                del self._replicas_to_add[name]
        for voter in self.members[: self._size]:  # a replica learns its ID from any of them
            voter.wait_until_healthy()

    def close(self, *, keep: bool = False) -> None:
        """Kill the members, and remove the directory unless `keep` is set."""
        for member in self.members:
            member.close()
        self._network.close()
        self._ports.release()
        if not keep:
            shutil.rmtree(self.directory, ignore_errors=True)

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self._leave(keep=True)
            raise
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self._leave(keep=kind is not None)

    async def __aenter__(self) -> Self:
        return await asyncio.to_thread(self.__enter__)

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await asyncio.to_thread(self._leave, keep=kind is not None)

    def _leave(self, *, keep: bool) -> None:
        self.close(keep=keep)
        if keep:
            print(f"kept for inspection: {self.directory}", file=sys.stderr)  # noqa: T201

    # --- members and clients

    def member(self, name: str) -> Member:
        """Return a member by name: m1, m2 and so on."""
        return next(member for member in self.members if member.name == name)

    @property
    def endpoints(self) -> list[str]:
        """`host:port` of every member."""
        return [member.endpoint for member in self.members]

    def client(self, *, timing: "Timing | None" = None) -> "Client":
        """Return a new blocking client for all members."""
        from kvstore.client import Client, Timing

        name, password = self.user
        return Client(
            self.endpoints, user=name or None, password=password, timing=timing or Timing()
        )

    def async_client(self, *, timing: "Timing | None" = None) -> "AsyncClient":
        """Return a new asyncio client for all members."""
        from kvstore.client import AsyncClient, Timing

        name, password = self.user
        return AsyncClient(
            self.endpoints, user=name or None, password=password, timing=timing or Timing()
        )

    def leader(
        self, *, other_than: Member | None = None, timeout_s: float = START_TIMEOUT_S
    ) -> Member:
        """Wait until a majority agrees on a leader, and return it.

        With `other_than`, wait for a successor of that member, which may still consider itself the
        leader.

        Raises:
            TimeoutError: there was no such leader within `timeout_s`.
        """
        leaders: list[Member] = []

        def is_found() -> bool:
            leader = self.leader_now()
            leaders[:] = [] if leader is None or leader is other_than else [leader]
            return bool(leaders)

        wait_until(is_found, timeout_s=timeout_s, what="a leader")
        return leaders[0]

    def leader_now(self) -> Member | None:
        """Return the leader if it and a majority agree on it now, otherwise None."""
        statuses = {
            member: status
            for member in self.members
            if (status := member.status()) is not None
            and status.leader
            and not status.is_read_replica
        }
        for member, status in statuses.items():
            votes = sum(
                other.leader == status.header.member_id and other.raft_term == status.raft_term
                for other in statuses.values()
            )
            if status.leader == status.header.member_id and 2 * votes > self._size:
                return member
        return None

    def wait_until_healthy(self, timeout_s: float = START_TIMEOUT_S) -> None:
        """Wait until every running, unpaused member serves linearizable reads.

        Raises:
            TimeoutError: a member did not within `timeout_s`.
        """
        for member in self.members:
            if member.is_running and not member.is_paused:
                member.wait_until_healthy(timeout_s)

    # --- faults

    def kill(self, *members: Member) -> None:
        """Kill members with SIGKILL, by default all of them. `start` restarts them."""
        for member in members or self.members:
            member.kill()

    def pause(self, *members: Member) -> None:
        """Suspend members with SIGSTOP, until `heal` or `Member.resume`."""
        for member in members:
            member.pause()

    def partition(self, *groups: Member | Iterable[Member]) -> None:
        """Partition the network between the groups. The remaining members form another group.

        `partition(leader)` isolates the leader. Earlier cuts remain. TCP connections stay open:
        data is held back, and delivered when the partition heals.
        """
        names = [
            [member.name for member in ([group] if isinstance(group, Member) else group)]
            for group in groups
        ]
        self._network.cut(self._network.between(*names))

    def cut(self, source: Member, target: Member) -> None:
        """Block the traffic from `source` to `target`; the other direction keeps working."""
        self._network.cut([(source.name, target.name)])

    @property
    def cuts(self) -> frozenset[Direction]:
        """The blocked directions, as pairs of sender and receiver names."""
        return self._network.cuts

    def skew(self, member: Member, offset_s: float) -> None:
        """Shift a member's wall clock; see `Member.skew`."""
        member.skew(offset_s)

    def fill_disk(self, member: Member) -> None:
        """Fill a member's disk; see `Member.fill_disk`."""
        member.fill_disk()

    def slow_disk(self, member: Member, delay_s: float) -> None:
        """Delay a member's fsyncs; see `Member.slow_disk`."""
        member.slow_disk(delay_s)

    def heal(self, timeout_s: float = START_TIMEOUT_S) -> None:
        """Revert all faults, restart stopped members, and wait until all are healthy.

        Raises:
            MemberDidNotStart, TimeoutError: a member was not healthy within `timeout_s`.
        """
        self._network.heal()
        for member in self.members:
            member.heal()
        for member in self.members:
            try:
                member.wait_until_healthy(timeout_s)
            except MemberDidNotStart:
                # A member may exit only now, because its disk was full a moment ago.
                if member.is_running:
                    raise
                member.start()
                member.wait_until_healthy(timeout_s)

    @property
    def is_faulty(self) -> bool:
        """Whether there is a fault for `heal` to revert."""
        return bool(self.cuts) or any(member.is_faulty for member in self.members)

    # --- logs

    def logs(self, lines: int = _LOG_LINES_SHOWN) -> str:
        """Return the last lines of every member's log."""
        return "\n".join(
            f"--- {member.name}, {member.log_file}\n"
            + "\n".join(member.log().splitlines()[-lines:])
            for member in self.members
        )
