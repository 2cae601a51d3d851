"""Checks authorization decisions while the permissions of an unprivileged user change.

An administrator enables authentication, then alternately grants and revokes one permission. A
worker with a token writes the keys that it covers. A put must succeed if the permission was
certainly held throughout, and fail if it certainly was not. All other clients are root, by
certificate.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from google.protobuf.message import Message

from kvstore.base.errors import InvalidAuthToken, PermissionDenied, PermissionNotGranted
from kvstore.base.key_range import prefix_end
from kvstore.simulation.oracle import Oracle
from kvstore.wire.pb import auth_pb2, rpc_pb2
from tests.simulation.members.calls import REFUSED_CONNECTION, CallResult, Status
from tests.simulation.members.clients import Recorder
from tests.simulation.members.records import Fate, Operation

_PREFIX = b"p/"
_USER, _PASSWORD = "worker", "secret"
_AUTH = "/etcdserverpb.Auth/"


class _Step(NamedTuple):
    rpc: str
    request: Message
    is_done_if: str = ""
    """The error text that shows that an earlier attempt succeeded without a response."""


_GRANT = rpc_pb2.AuthRoleGrantPermissionRequest(
    name=_USER,
    perm=auth_pb2.Permission(
        permType=auth_pb2.Permission.READWRITE, key=_PREFIX, range_end=prefix_end(_PREFIX)
    ),
)
_TAKE = rpc_pb2.AuthRoleRevokePermissionRequest(
    role=_USER, key=_PREFIX, range_end=prefix_end(_PREFIX)
)
_SETUP = (
    _Step("UserAdd", rpc_pb2.AuthUserAddRequest(name="root", password=_PASSWORD), "already exists"),
    _Step("RoleAdd", rpc_pb2.AuthRoleAddRequest(name="root"), "already exists"),
    _Step("UserGrantRole", rpc_pb2.AuthUserGrantRoleRequest(user="root", role="root")),
    _Step("UserAdd", rpc_pb2.AuthUserAddRequest(name=_USER, password=_PASSWORD), "already exists"),
    _Step("RoleAdd", rpc_pb2.AuthRoleAddRequest(name=_USER), "already exists"),
    _Step("UserGrantRole", rpc_pb2.AuthUserGrantRoleRequest(user=_USER, role=_USER)),
    _Step("AuthEnable", rpc_pb2.AuthEnableRequest()),
)


@dataclass(slots=True)
class _Change:
    is_grant: bool
    invoked: float
    returned: float = float("inf")
    fate: Fate = Fate.UNKNOWN


class Permission:
    """Tracks when the worker certainly held its permission, and when it certainly did not."""

    def __init__(self) -> None:
        self._changes: list[_Change] = []
        self._puts: list[Operation] = []
        self.is_on = False
        """Whether the administrator has confirmed that authentication is enabled."""

    def begin_change(self, *, is_grant: bool, now: float) -> _Change:
        """Record the start of a grant or revoke."""
        change = _Change(is_grant, now)
        self._changes.append(change)
        return change

    def add(self, put: Operation) -> None:
        """Record the outcome of one of the worker's puts."""
        self._puts.append(put)

    def verify(self, oracle: Oracle) -> None:
        """Fail if a put succeeded without the permission, or was denied despite it."""
        for put in self._puts:
            if put.fate is Fate.OK and self._was_always(put, is_granted=False):
                oracle.fail("permission", f"{put}, but it was not permitted")
            if put.why == PermissionDenied.message:
                oracle.record("permission denied")
                if self._was_always(put, is_granted=True):
                    oracle.fail("permission", f"{put}, but it was permitted")
            elif put.fate is Fate.OK:
                oracle.record("permission held")

    def _was_always(self, put: Operation, *, is_granted: bool) -> bool:
        """Whether the permission was certainly in the given state throughout a put."""
        state = False
        for change in self._changes:
            if change.invoked > put.returned:
                break
            if change.fate is Fate.UNKNOWN and change.is_grant is not is_granted:
                return False  # it may take effect at any time
            if change.returned > put.invoked:
                if change.is_grant is not is_granted and change.fate is not Fate.REFUSED:
                    return False
            elif change.fate is Fate.OK:
                state = change.is_grant
        return state is is_granted


class Administrator:
    """Sets up users and roles, then toggles the permission for the rest of the run."""

    def __init__(self, recorder: Recorder, permission: Permission) -> None:
        self._recorder = recorder
        self._permission = permission
        self._cluster = recorder.cluster
        self._sim = recorder.sim
        self._rng = recorder.sim.rng
        self._has_granted = False
        self._sim.after(self._rng.uniform(0.5, 10.0), self._set_up, 0)

    def _set_up(self, number: int) -> None:
        if self._cluster.is_quiet:
            return
        if number == len(_SETUP):
            self._cluster.oracle.record("authentication on")
            self._permission.is_on = True
            self._change()
            return
        step = _SETUP[number]

        def done(result: CallResult) -> None:
            is_done = not isinstance(result, Status) or (
                bool(step.is_done_if) and step.is_done_if in result.text
            )
            self._sim.after(0.3, self._set_up, number + is_done)

        self._submit(step.rpc, step.request, done)

    def _change(self) -> None:
        if self._cluster.is_quiet:
            return
        is_grant = not self._has_granted
        change = self._permission.begin_change(is_grant=is_grant, now=self._sim.now)

        def done(result: CallResult) -> None:
            change.returned = self._sim.now
            if isinstance(result, Status):
                change.fate = Fate.UNKNOWN if result.is_ambiguous else Fate.REFUSED
                if result.text == PermissionNotGranted.message:
                    self._has_granted = False  # an earlier attempt succeeded after all
            else:
                change.fate = Fate.OK
                self._has_granted = is_grant
            self._sim.after(self._rng.uniform(0.5, 5.0), self._change)

        rpc = "RoleGrantPermission" if is_grant else "RoleRevokePermission"
        self._submit(rpc, _GRANT if is_grant else _TAKE, done)

    def _submit(self, rpc: str, request: Message, done: Callable[[CallResult], None]) -> None:
        self._recorder.send("admin", _AUTH + rpc, request, done)


class Worker:
    """Puts keys sequentially, as a user with a token."""

    def __init__(self, recorder: Recorder, permission: Permission) -> None:
        self._recorder = recorder
        self._permission = permission
        self._cluster = recorder.cluster
        self._sim = recorder.sim
        self._rng = recorder.sim.rng
        self._token = ""
        self._number = 0
        self._next_soon()

    def _next_soon(self) -> None:
        self._sim.after(self._rng.uniform(0.1, 1.0), self._next)

    def _next(self) -> None:
        if self._cluster.is_quiet:
            return
        if not self._permission.is_on:
            self._next_soon()
        elif self._token:
            self._put()
        else:
            self._authenticate()

    def _authenticate(self) -> None:
        request = rpc_pb2.AuthenticateRequest(name=_USER, password=_PASSWORD)

        def on_result(result: CallResult) -> None:
            if not isinstance(result, Status):
                self._token = rpc_pb2.AuthenticateResponse.FromString(result).token
            self._next_soon()

        self._recorder.send("worker", _AUTH + "Authenticate", request, on_result)

    def _put(self) -> None:
        self._number += 1
        key = _PREFIX + b"%d" % self._rng.randrange(3)
        request = rpc_pb2.PutRequest(key=key, value=b"worker.%d" % self._number)

        def done(operation: Operation) -> None:
            if operation.why == InvalidAuthToken.message:
                self._token = ""
            elif operation.why != REFUSED_CONNECTION:
                self._permission.add(operation)
            self._next_soon()

        self._recorder.submit("worker", request, done, token=self._token)
