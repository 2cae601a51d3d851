"""Administrative operations on a cluster, through the gRPC API that all versions share."""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import grpc
import pytest

from kvstore.base.cluster_version import NEWEST_VERSION
from kvstore.testing import Cluster, Member, Program, wait_until
from kvstore.testing.member import MemberPlan
from kvstore.testing.ports import ReservedPorts
from kvstore.wire.pb import auth_pb2, rpc_pb2, rpc_pb2_grpc
from tests.compatibility.contents import login, opened
from tests.compatibility.released import CLUSTER_VERSIONS, Release
from tests.support.tools.commands import ctl

ROOT = ("root", "of root")
_TIMEOUT_S = 60.0
_NOT_YET = ("unhealthy cluster", "in sync with leader", "leader changed", "timed out", "no leader")


class Operator:
    """A client that changes a cluster's members, users and leader as the root user."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    def let_users_in(self) -> None:
        """Enable authentication."""
        with opened(self._cluster.endpoints[0]) as channel:
            auth = rpc_pb2_grpc.AuthStub(channel)
            auth.UserAdd(rpc_pb2.AuthUserAddRequest(name=ROOT[0], password=ROOT[1]))
            auth.UserGrantRole(rpc_pb2.AuthUserGrantRoleRequest(user=ROOT[0], role="root"))
            auth.AuthEnable(rpc_pb2.AuthEnableRequest())

    def call(self, member: Member, stub: Any, method: str, request: Any) -> Any:
        """Call an RPC on `member`, retrying while the cluster is not ready."""
        responses: list[Any] = []

        def has_responded() -> bool:
            try:
                with opened(member.endpoint) as channel:
                    user = login(channel, *ROOT)
                    responses.append(getattr(stub(channel), method)(request, metadata=user))
            except grpc.RpcError as refusal:
                if not any(words in str(refusal.details()) for words in _NOT_YET):
                    raise
                return False
            return True

        wait_until(
            has_responded, timeout_s=_TIMEOUT_S, what=f"{method} by {member.name}", poll_s=0.3
        )
        return responses[0]

    def move_leader(self, to: Member) -> None:
        """Transfer leadership to `to`."""

        def leads() -> bool:
            leader = self._cluster.leader()
            if leader is to:
                return True
            request = rpc_pb2.MoveLeaderRequest(targetID=self.member_id(to))
            with contextlib.suppress(grpc.RpcError):  # an election interfered
                self.call(leader, rpc_pb2_grpc.MaintenanceStub, "MoveLeader", request)
            return False

        wait_until(leads, timeout_s=_TIMEOUT_S, what=f"{to.name} to lead")

    def member_id(self, member: Member) -> int:
        """Return the ID that `member` reports for itself."""
        response = self.call(
            member, rpc_pb2_grpc.MaintenanceStub, "Status", rpc_pb2.StatusRequest()
        )
        return int(response.header.member_id)

    def raise_version(self, code: int = 0) -> str:
        """Run `kvstorectl cluster-version raise` against a follower, and return its output."""
        leader = self._cluster.leader()
        follower = next(each for each in self._cluster.members if each is not leader)
        flags = (f"--endpoints={follower.endpoint}", f"--user={':'.join(ROOT)}")
        return ctl(*flags, "cluster-version", "raise", code=code)

    # --- membership

    @contextlib.contextmanager
    def joined(
        self, program: Program, directory: Path, through: Member, *, refused: Release | None = None
    ) -> Iterator[Member]:
        """Add a learner, promote it, change its peer URL, and remove it on exit.

        The learner first runs `refused`, a release that is too old for the cluster.
        """
        ports = ReservedPorts(3)
        client_port, *peer_ports = ports.ports
        urls = [f"http://127.0.0.1:{port}" for port in peer_ports]
        members = rpc_pb2_grpc.ClusterStub
        request = rpc_pb2.MemberAddRequest(peerURLs=urls[:1], isLearner=True)
        response = self.call(through, members, "MemberAdd", request)
        known = {each.name: each.peerURLs[0] for each in response.members if each.name}
        peers = [f"{name}={url}" for name, url in {**known, "joined": urls[0]}.items()]
        plan = MemberPlan(
            name="joined",
            directory=directory,
            client_port=client_port,
            peer_port=peer_ports[0],
            user=ROOT,
            flags=(
                f"--initial-advertise-peer-urls={urls[0]}",
                f"--initial-cluster={','.join(peers)}",
                f"--initial-cluster-token={self._cluster.directory.name}",
                "--initial-cluster-state=existing",
            ),
        )
        member = Member(program, plan)
        own = response.member.ID
        try:
            if refused is not None:
                member.program = refused.program
                member.start()
                supported = CLUSTER_VERSIONS[refused.commit]
                why = f"speaks version {NEWEST_VERSION}, this member {supported}"
                wait_until(lambda: why in member.log(), what="the release to say why it is refused")
                member.kill()
                member.program = program
            member.start()
            member.wait_until_ready()
            self.call(through, members, "MemberPromote", rpc_pb2.MemberPromoteRequest(ID=own))
            member.wait_until_healthy()
            for there in (urls[1:], urls[:1]):  # to an unused address, and back
                update = rpc_pb2.MemberUpdateRequest(ID=own, peerURLs=there)
                self.call(through, members, "MemberUpdate", update)
            member.wait_until_healthy()
            yield member
            self.call(through, members, "MemberRemove", rpc_pb2.MemberRemoveRequest(ID=own))
            wait_until(lambda: not member.is_running, what="the removed member to end")
        finally:
            member.close()
            ports.release()

    # --- users

    def check_users(self, through: Member, others: list[Member]) -> None:
        """Add a user on one member, check that it can log in on the others, and delete it."""
        auth = rpc_pb2_grpc.AuthStub
        for method, request in (
            ("RoleAdd", rpc_pb2.AuthRoleAddRequest(name="reader")),
            (
                "RoleGrantPermission",
                rpc_pb2.AuthRoleGrantPermissionRequest(
                    name="reader", perm=auth_pb2.Permission(key=b"k/", range_end=b"k0")
                ),
            ),
            ("UserAdd", rpc_pb2.AuthUserAddRequest(name="ada", password="of ada")),
            ("UserGrantRole", rpc_pb2.AuthUserGrantRoleRequest(user="ada", role="reader")),
        ):
            self.call(through, auth, method, request)
        for member in others:
            with opened(member.endpoint) as channel:
                user = login(channel, "ada", "of ada")
                kv = rpc_pb2_grpc.KVStub(channel)
                kv.Range(rpc_pb2.RangeRequest(key=b"k/1"), metadata=user)
                put = rpc_pb2.PutRequest(key=b"k/1")
                with pytest.raises(grpc.RpcError, match="permission denied"):
                    kv.Put(put, metadata=user)
        self.call(through, auth, "UserDelete", rpc_pb2.AuthUserDeleteRequest(name="ada"))
        self.call(through, auth, "RoleDelete", rpc_pb2.AuthRoleDeleteRequest(role="reader"))
