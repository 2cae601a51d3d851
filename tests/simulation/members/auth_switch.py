"""Enables and disables authentication between writes, in some seeds.

A secret is put after each `auth enable`, and deleted before the `auth disable`. So no state of the
keyspace reveals it to an anonymous client, however far the serving member lags.
"""

from collections.abc import Callable
from functools import partial
from random import Random

from google.protobuf.message import Message

from kvstore.base.errors import UserNameEmpty
from kvstore.base.ids import MemberId
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import CallResult, Status, UnaryRequest
from tests.simulation.members.clients import Recorder
from tests.simulation.members.records import Fate, Operation

_KEY = b"s/secret"
_READ = rpc_pb2.RangeRequest(key=_KEY, serializable=True)
_READS = (
    ("/etcdserverpb.KV/Range", _READ.SerializeToString()),
    (
        "/etcdserverpb.KV/Txn",
        rpc_pb2.TxnRequest(success=[rpc_pb2.RequestOp(request_range=_READ)]).SerializeToString(),
    ),
)
_SETUP: tuple[tuple[str, Message], ...] = (
    ("UserAdd", rpc_pb2.AuthUserAddRequest(name="root", password="secret")),
    ("RoleAdd", rpc_pb2.AuthRoleAddRequest(name="root")),
    ("UserGrantRole", rpc_pb2.AuthUserGrantRoleRequest(user="root", role="root")),
)
_RETRY_S = 0.3
_READ_TIMEOUT_S = 2.0


class AuthSwitch:
    """The administrator, who is root by certificate, and the anonymous reader."""

    def __init__(self, seed: int, recorder: Recorder) -> None:
        self._random = Random(f"auth switch {seed}")
        self._recorder = recorder
        self._cluster = recorder.cluster
        self._sim = recorder.sim
        self._rounds = 0
        self._is_certain = True
        """False once a disable has an unknown outcome: it may take effect at any time."""
        profile = self._cluster.profile
        # Other seeds already have an administrator, or an operator without a password.
        if not profile.has_authentication and not profile.weights["address"]:
            self._set_up(0)

    def _set_up(self, step: int) -> None:
        if step == len(_SETUP):
            self._enable_later()
        else:
            self._insist(*_SETUP[step], partial(self._set_up, step + 1))

    def _enable_later(self) -> None:
        enable = rpc_pb2.AuthEnableRequest()
        pause_s = self._random.uniform(0.5, 3.0)
        self._sim.after(pause_s, self._insist, "AuthEnable", enable, self._put)

    def _put(self) -> None:
        self._rounds += 1
        secret = b"secret.%d." % self._rounds

        def done(put: Operation) -> None:
            profile = self._cluster.profile
            # By then followers know that the put is committed. An earlier read would make them
            # apply the enable separately.
            known_s = 0.003 + profile.delay_s[1] + profile.disk_s[1] + profile.iteration_s
            if put.fate is Fate.OK and self._is_certain:
                for machine in self._cluster.machines.values():
                    for _ in range(2):
                        delay_s = known_s * self._random.uniform(0.5, 2.0)
                        self._sim.after(delay_s, self._read, machine, secret)
            self._sim.after(self._random.uniform(0.0, 4 * known_s), self._delete)

        request = rpc_pb2.PutRequest(key=_KEY, value=secret)
        self._recorder.submit("switch", request, done, member=self._leader())

    def _read(self, machine: Machine, secret: bytes) -> None:
        oracle = self._cluster.oracle
        path, request = self._random.choice(_READS)

        def on_result(result: CallResult) -> None:
            if isinstance(result, Status):
                if result.text == UserNameEmpty.message:
                    oracle.record("anonymous read refused")
            elif secret in result:
                oracle.fail("permission", f"{path} at {machine.id} shows {secret!r} anonymously")

        wire = self._recorder.wire
        call = UnaryRequest(wire, machine, path, request, on_result, timeout_s=_READ_TIMEOUT_S)
        call.client_name = ""

    def _delete(self) -> None:
        def done(delete: Operation) -> None:
            if delete.fate is Fate.OK:
                self._insist("AuthDisable", rpc_pb2.AuthDisableRequest(), self._enable_later)
            else:
                self._sim.after(_RETRY_S, self._delete)

        if not self._cluster.is_quiet:
            self._recorder.submit("switch", rpc_pb2.DeleteRangeRequest(key=_KEY), done)

    def _insist(self, rpc: str, request: Message, then: Callable[[], None]) -> None:
        """Retry a request until it has taken effect, then call `then`."""

        def done(result: CallResult) -> None:
            if isinstance(result, bytes) or "already exists" in result.text:
                then()
                return
            if rpc == "AuthDisable" and result.is_ambiguous:
                self._is_certain = False
            self._sim.after(_RETRY_S, self._insist, rpc, request, then)

        if not self._cluster.is_quiet:
            path = f"/etcdserverpb.Auth/{rpc}"
            self._recorder.send("switch", path, request, done, member=self._leader())

    def _leader(self) -> MemberId | None:
        """Return the leader: a follower that forwards a request would not defer entries."""
        machines = self._cluster.machines.values()
        return next((each.id for each in machines if each.is_alive and each.leads), None)
