"""The hosts, clients and histories of one run, and what the operator expects of them."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from math import inf
from pathlib import Path

from google.protobuf.message import Message

from kvstore.base.cluster_version import CHECKSUMS
from kvstore.base.key_range import prefix_end
from kvstore.simulation.oracle import Oracle
from kvstore.wire.pb import auth_pb2, rpc_pb2
from tests.simulation.everything import rate_limits
from tests.simulation.everything.authors import ask_for_authors
from tests.simulation.everything.client_load import ask_now_and_then
from tests.simulation.everything.clients import CONFIDENTIAL, DEPUTY, Root
from tests.simulation.everything.histories import History
from tests.simulation.everything.hosts import Host
from tests.simulation.everything.runtime import Loop
from tests.simulation.everything.strangers import LEASE, LEASED_KEY, NARROW, PASSWORD, Strangers
from tests.simulation.everything.troubles import Troubles
from tests.simulation.everything.usage import measure_now_and_then
from tests.simulation.members.calls import Wire

_TIMEOUT_S = 90.0
_RETRY_S = 0.5
_PUBLIC = auth_pb2.Permission(
    permType=auth_pb2.Permission.READWRITE, key=b"public/", range_end=prefix_end(b"public/")
)
_SETUP = (
    ("Lease/LeaseGrant", rpc_pb2.LeaseGrantRequest(ID=LEASE, TTL=86_400)),
    ("Auth/UserAdd", rpc_pb2.AuthUserAddRequest(name="root", password=PASSWORD)),
    ("Auth/RoleAdd", rpc_pb2.AuthRoleAddRequest(name="root")),
    ("Auth/UserGrantRole", rpc_pb2.AuthUserGrantRoleRequest(user="root", role="root")),
    ("Auth/UserAdd", rpc_pb2.AuthUserAddRequest(name=NARROW, password=PASSWORD)),
    ("Auth/UserAdd", rpc_pb2.AuthUserAddRequest(name=DEPUTY, password=PASSWORD)),
    ("Auth/UserGrantRole", rpc_pb2.AuthUserGrantRoleRequest(user=DEPUTY, role="root")),
    ("Auth/RoleAdd", rpc_pb2.AuthRoleAddRequest(name=NARROW)),
    ("Auth/RoleGrantPermission", rpc_pb2.AuthRoleGrantPermissionRequest(name=NARROW, perm=_PUBLIC)),
    ("Auth/UserGrantRole", rpc_pb2.AuthUserGrantRoleRequest(user=NARROW, role=NARROW)),
    ("Auth/AuthEnable", rpc_pb2.AuthEnableRequest()),
    ("KV/Put", rpc_pb2.PutRequest(key=LEASED_KEY, value=CONFIDENTIAL, lease=LEASE)),
)


class Site:
    """Three members, and a spare host."""

    def __init__(self, loop: Loop, oracle: Oracle, directory: Path, *, hosts: int = 4) -> None:
        self.loop, self.sim, self.rng = loop, loop.sim, loop.sim.rng
        self.oracle = oracle
        self.directory = directory
        self.backup_target = directory / "backup"
        self.wire = Wire(self.sim, (0.0002, 0.003))
        heartbeat_ms = self.rng.choice((100, 250, 250, *[400] * 7))
        self.flags = [
            f"--heartbeat-interval={heartbeat_ms}",
            f"--election-timeout={max(5 * heartbeat_ms, 1000)}",
            f"--backup-full-interval={self.rng.choice(('15s', '1h'))}",
            *self.rng.choice(((), ("--snapshot-count=10", "--snapshot-catchup-entries=5"))),
        ]
        self.history = History(oracle)
        """That of the cluster in service."""
        self.history.retired_at = inf
        self.histories = [self.history]
        self.hosts = [Host(self, number) for number in range(1, hosts + 1)]
        self.members = self.hosts[:3]
        self.has_users = False
        self.root = Root(self)
        self.troubles = Troubles(self)
        self._strangers = Strangers(self)
        self.port_opened = self._strangers.try_everything

    @property
    def spare(self) -> Host:
        return next(host for host in self.hosts if host not in self.members)

    def others(self, host: Host) -> list[Host]:
        return [member for member in self.members if member is not host]

    def fault(self, kind: str, *details: object) -> None:
        self.sim.log("fault:", kind, *details)
        self.oracle.record(f"fault: {kind}")

    def put_in_service(self, history: History) -> None:
        """Note that a majority of the members has been restored."""
        self.history.retired_at, history.retired_at = self.sim.now, inf
        self.history = history
        self.histories.append(history)

    async def found(self) -> None:
        """Start the cluster, add its users, and let the clients in."""
        for host in self.members:
            host.configure(self.members)
            host.start()
        await self.expect(self._is_whole, "the cluster does not start")
        # A cluster that is restored from an earlier snapshot could not detect damage.
        await self.expect(self._has_checksums, "the keyspaces get no checksums")
        await self.add_users()
        await rate_limits.set_limit(self)
        self.root.begin()
        measure_now_and_then(self)
        ask_now_and_then(self)
        self._strangers.begin()
        ask_for_authors(self)
        self._follow_backup()
        await self.settle()

    async def add_users(self) -> None:
        for rpc, request in _SETUP:
            result = await self.root.call(self.members[0], rpc, request)
            assert isinstance(result, bytes), f"{rpc}: {result}"
        self.has_users = True
        await self.expect_service(self.members)

    async def crash(self, *hosts: Host) -> None:
        """Kill hosts at the same moment, for good."""
        for host in hosts:
            host.is_enabled = False
            host.kill()
        await asyncio.gather(*(host.stop() for host in hosts))

    async def linger(self, *typical_s: float) -> None:
        await asyncio.sleep(self.rng.choice(typical_s) * (0.5 + self.rng.random()))

    async def calm(self) -> None:
        """Wait until the troubles are over."""
        while (left_s := self.troubles.over_at - self.sim.now) >= 0:
            self.sim.log("waiting for the troubles to end")
            await asyncio.sleep(left_s + 0.001)

    async def expect(
        self, holds: Callable[[], Awaitable[object]], otherwise: str, *, every_s: float = _RETRY_S
    ):
        """Repeat `holds` until its result is true, and return that."""
        end = self.sim.now + _TIMEOUT_S
        while not (result := await holds()):
            if self.sim.now > end:
                self.oracle.fail("an_intact_majority_serves", otherwise)
            await asyncio.sleep(every_s)
        return result

    async def expect_service(self, hosts: Sequence[Host], *, rounds: int = 1) -> None:
        """Expect that writes through all of `hosts` succeed, in so many rounds in a row."""

        async def serve() -> bool:
            for number in range(rounds):
                await asyncio.sleep(_RETRY_S if number else 0)
                for host in hosts:
                    if not await self.root.write(host):
                        return False
            return True

        await self.expect(serve, f"{hosts} do not serve writes")

    async def ask(self, rpc: str, request: Message, hosts: Sequence[Host]) -> bytes | None:
        """Send root's request to one of `hosts`; return the response, or None if it fails."""
        result = await self.root.call(self.rng.choice(hosts), rpc, request)
        self.sim.log(rpc, "succeeds" if isinstance(result, bytes) else result)
        return result if isinstance(result, bytes) else None

    async def listed(self, hosts: Sequence[Host]) -> dict[str, rpc_pb2.Member]:
        """Return the members by peer URL."""
        request = rpc_pb2.MemberListRequest(linearizable=True)
        reply = await self.expect(
            lambda: self.ask("Cluster/MemberList", request, hosts), f"{hosts} list no members"
        )
        members = rpc_pb2.MemberListResponse.FromString(reply).members
        return {member.peerURLs[0]: member for member in members}

    async def settle(self) -> None:
        """Expect that all members vote and serve, and that the backup catches up."""
        await self.calm()
        await self.expect(self._is_whole, f"{self.members} do not all become voters")
        await self.expect_service(self.members)
        await self.expect(self._none_is_joining, "a new voter is not promoted")
        await rate_limits.expect_limit(self)
        await self.expect_backup()

    async def expect_backup(self) -> None:
        """Expect that the leader soon reports every acknowledged write as restorable."""
        revision = self.history.acknowledged

        async def is_backed_up() -> bool:
            return any(agent.revision >= revision for agent in self.agents())

        await self.expect(is_backed_up, f"the backup does not reach revision {revision}")
        # Not `revision` itself: a new chain may begin after it.
        self._note_backup()

    def agents(self) -> list:
        """Return the backup agents of the running members of the cluster in service."""
        return [
            host.process.agent
            for host in self.members
            if host.is_alive and host.endpoint.history is self.history
        ]

    async def _has_checksums(self) -> bool:
        return all(host.process.node.versions.version >= CHECKSUMS for host in self.members)

    async def _is_whole(self) -> bool:
        listed = await self.listed(self.members)
        voters = {url for url, member in listed.items() if member.name and not member.isLearner}
        return voters == {host.peer_url for host in self.members}

    async def _none_is_joining(self) -> bool:
        """A successor is listed as a voter, and serves, a moment before it has its vote."""
        running = [host.process.node.member for host in self.members if host.is_alive]
        return not any(member.cluster.applied.joining for member in running)

    def _follow_backup(self) -> None:
        self.sim.after(_RETRY_S, self._follow_backup)
        self._note_backup()

    def _note_backup(self) -> None:
        for agent in self.agents():
            self.history.backed_up = max(self.history.backed_up, agent.revision)
