"""Password logins: how often a password is hashed, and what the log holds of a token."""

from itertools import product

import pytest
from google.protobuf.message import Message

from kvstore.apply import attributes_operation
from kvstore.apply.command import OperationKind
from kvstore.auth import passwords
from kvstore.auth.passwords import VerifiedPasswords, hashed, matches
from kvstore.base.errors import AuthenticationFailed
from kvstore.wire.pb import raft_pb2, rpc_pb2
from tests.simulation.members.calls import Status
from tests.support.simulated.member_lab import MemberLab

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


@pytest.mark.slow
def test_the_log_holds_a_token_only_while_a_member_needs_it() -> None:
    lab = MemberLab()
    leader, follower = lab.leader(), lab.follower()
    for rpc, request, response in SETUP:
        assert not isinstance(lab.call(leader, f"Auth/{rpc}", request, response), Status)
    tokens: list[str] = []

    def is_logged() -> bool:
        """Log in, check all tokens so far on all members, and look for the new one in the log."""
        login = rpc_pb2.AuthenticateRequest(name="root", password="first")
        token = lab.call(follower, "Auth/Authenticate", login, rpc_pb2.AuthenticateResponse).token
        tokens.append(token)
        for machine, known in product(lab.machines, tokens):
            put = rpc_pb2.PutRequest(key=b"k")
            result = lab.call(machine, "KV/Put", put, rpc_pb2.PutResponse, token=known)
            assert not isinstance(result, Status), result
        prefix, _, index = token.partition(".")
        (entry,) = leader.journal.batch(int(index), 1 << 20, upto=int(index))
        assert b"root" in entry.data
        return prefix.encode() in entry.data

    assert not is_logged(), "members that have not started"
    lab.publish()
    assert not is_logged()
    downgraded = attributes_operation(leader.id, raft_pb2.MemberAttributes(version_max=3))
    leader.node.member.propose(OperationKind.MEMBER_ATTRIBUTES, downgraded, lambda _: None)
    lab.elapse(1.0)
    assert is_logged()
    lab.publish()
    assert not is_logged()


def test_the_password_cache_evicts_its_oldest_entries(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(passwords, "PROVEN_MAX", 2)
    proven = VerifiedPasswords()
    stored = hashed("a", cost=4)
    for password in ("a", "b", "c"):
        proven.add(password, stored)

    assert [proven.has(password, stored) for password in ("a", "b", "c")] == [False, True, True]
    assert not proven.has("c", hashed("c", cost=4))
