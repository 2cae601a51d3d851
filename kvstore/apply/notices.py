"""Describes applied changes of alarms, users and roles for the log, without any password."""

from typing import Final, NamedTuple

from kvstore.apply.caps import maxima_of
from kvstore.apply.command import OPERATIONS, OperationKind
from kvstore.base.limited_log import log_text
from kvstore.wire.pb import auth_pb2, rate_limits_pb2, rpc_pb2


class Notice(NamedTuple):
    """One change that an operator should be able to find later."""

    log_index: int
    author: str
    """The user who made it; empty without authentication, and for a member's own alarm."""
    message: str
    fields: dict[str, object]
    is_warning: bool = False


class _Form(NamedTuple):
    message: str
    fields: dict[str, str]
    """Maps the names in the log to the only fields of the request that may appear there."""


_USER: Final = {"user-name": "name"}
_FORMS: Final[dict[int, _Form]] = {
    OperationKind.AUTH_ENABLE: _Form("enabled authentication", {}),
    OperationKind.AUTH_DISABLE: _Form("disabled authentication", {}),
    OperationKind.AUTH_USER_ADD: _Form("added a user", _USER),
    OperationKind.AUTH_USER_DELETE: _Form("deleted a user", _USER),
    OperationKind.AUTH_USER_CHANGE_PASSWORD: _Form("changed a user's password", _USER),
    OperationKind.AUTH_USER_GRANT_ROLE: _Form(
        "granted a role",
        {"user-name": "user", "role-name": "role"},
    ),
    OperationKind.AUTH_USER_REVOKE_ROLE: _Form("revoked a role", {**_USER, "role-name": "role"}),
    OperationKind.AUTH_ROLE_ADD: _Form("added a role", {"role-name": "name"}),
    OperationKind.AUTH_ROLE_DELETE: _Form("deleted a role", {"role-name": "role"}),
    OperationKind.AUTH_ROLE_GRANT_PERMISSION: _Form("granted a permission", {"role-name": "name"}),
    OperationKind.AUTH_ROLE_REVOKE_PERMISSION: _Form(
        "revoked a permission",
        {"role-name": "role", "key": "key", "range end": "range_end"},
    ),
    OperationKind.AUTH_RATE_LIMIT: _Form(
        "set a rate limit",
        {"user-name": "user", "requests/s": "requests_per_second", "bytes/s": "bytes_per_second"},
    ),
}
NOTICED_KINDS: Final = frozenset({*_FORMS, OperationKind.ALARM, OperationKind.CAP_SET})


def notice_of(index: int, author: str, kind: int, payload: bytes, response: bytes) -> Notice | None:
    """Describe an operation of `NOTICED_KINDS` that succeeded; None if it changed nothing."""
    if kind == OperationKind.ALARM:
        alarm = rpc_pb2.AlarmRequest.FromString(payload)
        if alarm.action == rpc_pb2.AlarmRequest.GET or not response:
            return None
        is_raised = alarm.action == rpc_pb2.AlarmRequest.ACTIVATE
        message = "raised an alarm" if is_raised else "cleared an alarm"
        return Notice(index, author, message, alarm_fields(alarm.memberID, alarm.alarm), is_raised)
    if kind == OperationKind.CAP_SET:
        cap = rate_limits_pb2.Cap.FromString(payload)
        subject = {"user-name": _shown(cap.user)} if cap.user else {"prefix": _shown(cap.prefix)}
        maxima = maxima_of(cap)
        return Notice(
            index, author, "set a cap" if maxima else "removed a cap", {**subject, **maxima}
        )
    form = _FORMS[kind]
    request = OPERATIONS[kind].decode(payload)
    fields = {name: _shown(getattr(request, field)) for name, field in form.fields.items()}
    if isinstance(request, rpc_pb2.AuthRoleGrantPermissionRequest):
        permission = request.perm
        access = auth_pb2.Permission.Type.DESCRIPTOR.values_by_number.get(permission.permType)
        fields["permission"] = permission.permType if access is None else access.name
        fields["key"], fields["range end"] = _shown(permission.key), _shown(permission.range_end)
    if isinstance(request, rate_limits_pb2.RateLimit):
        fields = {name: value for name, value in fields.items() if value != 0}
        if not request.requests_per_second and not request.bytes_per_second:
            return Notice(index, author, "removed a rate limit", fields)
    return Notice(index, author, form.message, fields)


def alarm_fields(member: int, alarm: int) -> dict[str, object]:
    """Return the log fields of an alarm, whose kind may be one that no release defines."""
    known = rpc_pb2.AlarmType.DESCRIPTOR.values_by_number.get(alarm)
    return {"alarm": alarm if known is None else known.name, "member": f"{member:x}"}


def _shown(value: str | bytes | int) -> object:
    return value if isinstance(value, int) else log_text(value)
