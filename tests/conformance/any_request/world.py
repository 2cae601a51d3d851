"""Populates a store before a series, and resets it afterwards."""

from typing import Final, TypeVar

from google.protobuf import json_format
from google.protobuf.message import Message

from kvstore.wire.pb import auth_pb2, rpc_pb2, v3election_pb2, v3lock_pb2
from tests.conformance.any_request.generator import Request
from tests.conformance.any_request.servers import Result, Server

_AUTH: Final = "/etcdserverpb.Auth/"
_KV: Final = "/etcdserverpb.KV/"
_LEASE: Final = "/etcdserverpb.Lease/Lease"
_ALARM: Final = "/etcdserverpb.Maintenance/Alarm"
_PASSWORDS: Final = ("pw", "", "p" * 80, "\u00fc")
_TTL_S: Final = 100_000
_Message = TypeVar("_Message", bound=Message)


def prepare(server: Server, *, has_users: bool) -> None:
    """Create keys, leases, users and roles; with `has_users`, enable authentication."""
    for lease in (1, 2):
        server.call(_LEASE + "Grant", rpc_pb2.LeaseGrantRequest(ID=lease, TTL=_TTL_S))
    for key, lease in ((b"a", 1), (b"b", 2), (b"c", 0)):
        server.call(_KV + "Put", rpc_pb2.PutRequest(key=key, value=b"v", lease=lease))
    permission = auth_pb2.Permission(permType=auth_pb2.Permission.READ, key=b"a", range_end=b"b")
    for name in ("root", "reader", "nobody"):
        server.call(_AUTH + "UserAdd", rpc_pb2.AuthUserAddRequest(name=name, password="pw"))
    for name in ("root", "reader"):
        server.call(_AUTH + "RoleAdd", rpc_pb2.AuthRoleAddRequest(name=name))
        grant = rpc_pb2.AuthUserGrantRoleRequest(user=name, role=name)
        server.call(_AUTH + "UserGrantRole", grant)
    server.call(
        _AUTH + "RoleGrantPermission",
        rpc_pb2.AuthRoleGrantPermissionRequest(name="reader", perm=permission),
    )
    if has_users:
        server.call(_AUTH + "AuthEnable", rpc_pb2.AuthEnableRequest())
        for name in ("root", "reader", "nobody"):
            _log_in(server, name, "pw")


def _log_in(server: Server, name: str, password: str) -> bool:
    request = rpc_pb2.AuthenticateRequest(name=name, password=password)
    result = server.call(_AUTH + "Authenticate", request)
    if result.code == "OK":
        server.tokens[name] = rpc_pb2.AuthenticateResponse.FromString(result.message).token
    return result.code == "OK"


def _switch_authentication_off(server: Server) -> None:
    disable = rpc_pb2.AuthDisableRequest()
    result = server.call(_AUTH + "AuthDisable", disable, "root")
    for password in _PASSWORDS:
        if result.code == "OK":
            return
        _log_in(server, "root", password)
        result = server.call(_AUTH + "AuthDisable", disable, "root")
    raise AssertionError(f"authentication stays on: {result}")


def empty(server: Server) -> None:
    """Remove everything that a series created; raises if that fails."""
    _switch_authentication_off(server)
    server.tokens.clear()
    _end_alarms(server)
    result = server.call(_LEASE + "Leases", rpc_pb2.LeaseLeasesRequest())
    for lease in rpc_pb2.LeaseLeasesResponse.FromString(result.message).leases:
        server.call(_LEASE + "Revoke", rpc_pb2.LeaseRevokeRequest(ID=lease.ID))
    server.call(_KV + "DeleteRange", rpc_pb2.DeleteRangeRequest(key=b"\0", range_end=b"\0"))
    result = server.call(_AUTH + "UserList", rpc_pb2.AuthUserListRequest())
    for name in rpc_pb2.AuthUserListResponse.FromString(result.message).users:
        server.call(_AUTH + "UserDelete", rpc_pb2.AuthUserDeleteRequest(name=name))
    result = server.call(_AUTH + "RoleList", rpc_pb2.AuthRoleListRequest())
    for name in rpc_pb2.AuthRoleListResponse.FromString(result.message).roles:
        server.call(_AUTH + "RoleDelete", rpc_pb2.AuthRoleDeleteRequest(role=name))


def revision(server: Server) -> int:
    """Return the store's current revision."""
    result = server.call(_KV + "Range", rpc_pb2.RangeRequest(key=b"a"), "root")
    return rpc_pb2.RangeResponse.FromString(result.message).header.revision


def advance(server: Server, to: int) -> None:
    """Write to an emptied store until it reaches revision `to`."""
    while revision(server) < to:
        server.call(_KV + "Put", rpc_pb2.PutRequest(key=b"c", value=b"v"))


def clean_up(server: Server, request: Request, result: Result) -> None:
    """Undo effects that would block or fail later requests, or that expire with time."""
    if not result.is_granted:
        return
    match request.method.rpartition("/")[2]:
        case "LeaseGrant":
            lease = _read(rpc_pb2.LeaseGrantResponse(), request, result)
            if lease.TTL < _TTL_S:  # it would expire at different times on the two servers
                server.call(_LEASE + "Revoke", rpc_pb2.LeaseRevokeRequest(ID=lease.ID), "root")
        case "Lock":
            lock = _read(v3lock_pb2.LockResponse(), request, result)
            server.call("/v3lockpb.Lock/Unlock", v3lock_pb2.UnlockRequest(key=lock.key), "root")
        case "Campaign":
            won = _read(v3election_pb2.CampaignResponse(), request, result)
            resign = v3election_pb2.ResignRequest(leader=won.leader)
            server.call("/v3electionpb.Election/Resign", resign, "root")
        case "Alarm":
            _end_alarms(server)
        case _:
            pass


def _read(message: _Message, request: Request, result: Result) -> _Message:
    if request.is_json:
        return json_format.Parse(result.message, message)
    message.ParseFromString(result.message)
    return message


def _end_alarms(server: Server) -> None:
    result = server.call(_ALARM, rpc_pb2.AlarmRequest(), "root")
    for alarm in rpc_pb2.AlarmResponse.FromString(result.message).alarms:
        end = rpc_pb2.AlarmRequest(
            action=rpc_pb2.AlarmRequest.DEACTIVATE, memberID=alarm.memberID, alarm=alarm.alarm
        )
        server.call(_ALARM, end, "root")
