"""Password logins: a correct password is hashed once per member, a wrong one every time."""

import pytest
from google.protobuf.message import Message

from kvstore.auth import passwords
from kvstore.auth.passwords import VerifiedPasswords, hashed, matches
from kvstore.base.errors import AuthenticationFailed
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import Status
from tests.support.sim_member_lab import MemberLab

SETUP: tuple[tuple[str, Message, type[Message]], ...] = (
    (
        "UserAdd",
        rpc_pb2.AuthUserAddRequest(name="root", password="first"),
        rpc_pb2.AuthUserAddResponse,
    ),
    ("RoleAdd", rpc_pb2.AuthRoleAddRequest(name="root"), rpc_pb2.AuthRoleAddResponse),
    (
        "UserGrantRole",
        rpc_pb2.AuthUserGrantRoleRequest(user="root", role="root"),
        rpc_pb2.AuthUserGrantRoleResponse,
    ),
    ("AuthEnable", rpc_pb2.AuthEnableRequest(), rpc_pb2.AuthEnableResponse),
)


@pytest.fixture
def compared(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Records every password that is verified against a hash."""
    seen: list[str] = []

    def recording(password: str, stored: bytes) -> bool:
        seen.append(password)
        return matches(password, stored)

    monkeypatch.setattr("kvstore.rpc.services.auth.matches", recording)
    return seen


def test_a_verified_password_is_cached_until_it_changes(
    compared: list[str],
) -> None:
    lab = MemberLab()
    leader = lab.leader()
    for rpc, request, response in SETUP:
        assert not isinstance(lab.call(leader, f"Auth/{rpc}", request, response), Status)

    def log_in(password: str) -> str:
        """Return a token, or the error message."""
        login = rpc_pb2.AuthenticateRequest(name="root", password=password)
        result = lab.call(leader, "Auth/Authenticate", login, rpc_pb2.AuthenticateResponse)
        return result.text if isinstance(result, Status) else result.token

    tokens = {log_in("first") for _ in range(3)}
    assert len(tokens) == 3
    assert [log_in("wrong") for _ in range(2)] == [AuthenticationFailed.message] * 2
    assert compared == ["first", "wrong", "wrong"]

    change = rpc_pb2.AuthUserChangePasswordRequest(name="root", password="second")
    changed = rpc_pb2.AuthUserChangePasswordResponse
    result = lab.call(leader, "Auth/UserChangePassword", change, changed, token=tokens.pop())
    assert isinstance(result, changed)
    assert log_in("first") == AuthenticationFailed.message
    assert log_in("second") != AuthenticationFailed.message


def test_the_password_cache_evicts_its_oldest_entries(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(passwords, "PROVEN_MAX", 2)
    proven = VerifiedPasswords()
    stored = hashed("a", cost=4)
    for password in ("a", "b", "c"):
        proven.add(password, stored)

    assert [proven.has(password, stored) for password in ("a", "b", "c")] == [False, True, True]
    assert not proven.has("c", hashed("c", cost=4))
