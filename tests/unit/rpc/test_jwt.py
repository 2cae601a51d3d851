"""A JWT is valid on every member at once, and only with the password that it was issued for."""

import jwt
import pytest
from google.protobuf.empty_pb2 import Empty

from kvstore.auth.jwt_tokens import JwtKeys
from kvstore.base.errors import (
    AuthenticationFailed,
    AuthRevisionOld,
    InvalidAuthToken,
    PermissionDenied,
)
from kvstore.member.fair_worker import FairWorker
from kvstore.rpc.tokens import JwtProvider
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import Status
from tests.support.rpc.fake_calls import FakeStreamCall
from tests.support.simulated.member_lab import MemberLab
from tests.unit.rpc.test_logins import SETUP

KEY = b"k" * 32
CHANGE = rpc_pb2.AuthUserChangePasswordRequest(name="root", password="second")
READ = rpc_pb2.RangeRequest(key=b"k", serializable=True)
LIST = rpc_pb2.AuthUserListRequest()


@pytest.fixture
def lab(monkeypatch):
    keys = JwtKeys("HS256", private_key=KEY, public_key=None, ttl_s=3600.0)
    monkeypatch.setattr(
        "kvstore.server.services.token_provider", lambda _, clock, __: JwtProvider(keys, clock)
    )
    lab = MemberLab()
    for rpc, request, _ in SETUP:
        assert not refusal(lab, f"Auth/{rpc}", request, "")
    return lab


def refusal(lab, path, request, token):
    result = lab.call(lab.leader(), path, request, Empty, token=token)
    return result.text if isinstance(result, Status) else ""


def log_in(lab, password):
    login = rpc_pb2.AuthenticateRequest(name="root", password=password)
    return lab.call(lab.leader(), "Auth/Authenticate", login, rpc_pb2.AuthenticateResponse).token


def test_a_member_that_lacks_the_new_password_catches_up_before_it_judges(lab):
    lagging, results = lab.follower(), []
    lab.elapse(0.2)
    lab.isolate(lagging)
    assert not refusal(lab, "Auth/UserChangePassword", CHANGE, log_in(lab, "first"))

    lab.submit(lagging, "KV/Range", READ, results, token=log_in(lab, "second"))
    lab.elapse(0.05)
    assert not results
    lab.heal()
    lab.elapse(3.0)

    assert [type(result) for result in results] == [bytes]


def test_a_token_may_administer_until_its_password_changes(lab):
    token = log_in(lab, "first")
    assert not refusal(lab, "Auth/RoleAdd", rpc_pb2.AuthRoleAddRequest(name="r"), token)
    assert not refusal(lab, "Auth/UserChangePassword", CHANGE, token)

    assert refusal(lab, "Auth/UserList", LIST, token) == AuthRevisionOld.message
    assert refusal(lab, "KV/Range", READ, token) == AuthRevisionOld.message
    stream = FakeStreamCall({"token": token})
    handler = lab.leader().methods["/etcdserverpb.KV/RangeStream"].open(stream)
    handler.message_received(READ.SerializeToString())
    assert stream.status == (AuthRevisionOld.code, AuthRevisionOld.message)


def test_a_revision_that_the_cluster_has_not_reached_is_valid_only_from_another_issuer(lab):
    claims = jwt.decode(log_in(lab, "first"), options={"verify_signature": False})
    claims["revision"] += 1
    assert refusal(lab, "KV/Range", READ, jwt.encode(claims, KEY)) == InvalidAuthToken.message

    del claims["kvstore_stamp"]

    assert not refusal(lab, "KV/Range", READ, jwt.encode(claims, KEY))


@pytest.mark.parametrize(
    ("rpc", "change"),
    [
        ("UserChangePassword", rpc_pb2.AuthUserChangePasswordRequest(name="u", password="new")),
        ("UserDelete", rpc_pb2.AuthUserDeleteRequest(name="u")),
    ],
)
def test_a_login_fails_if_its_user_changes_while_it_is_verified(lab, monkeypatch, rpc, change):
    user = rpc_pb2.AuthUserAddRequest(name="u", password="old")
    assert not refusal(lab, "Auth/UserAdd", user, log_in(lab, "first"))
    held, results = [], []
    with monkeypatch.context() as patch:
        patch.setattr(FairWorker, "submit", lambda *job: held.append(job))
        login = rpc_pb2.AuthenticateRequest(name="u", password="old")
        lab.submit(lab.leader(), "Auth/Authenticate", login, results)
        lab.elapse(0.1)
    assert not refusal(lab, f"Auth/{rpc}", change, log_in(lab, "first"))
    FairWorker.submit(*held.pop())
    lab.elapse(1.0)
    assert [result.text for result in results] == [AuthenticationFailed.message]


def test_a_key_that_is_attached_during_a_lease_query_is_not_revealed(lab):
    user = rpc_pb2.AuthUserAddRequest(name="u", password="p")
    assert not refusal(lab, "Auth/UserAdd", user, log_in(lab, "first"))
    root, leader = log_in(lab, "first"), lab.leader()
    login = rpc_pb2.AuthenticateRequest(name="u", password="p")
    token = lab.call(leader, "Auth/Authenticate", login, rpc_pb2.AuthenticateResponse).token
    assert not refusal(lab, "Lease/LeaseGrant", rpc_pb2.LeaseGrantRequest(ID=7, TTL=60), root)
    results, query = [], rpc_pb2.LeaseTimeToLiveRequest(ID=7, keys=True)
    lab.submit(leader, "KV/Put", rpc_pb2.PutRequest(key=b"secret", lease=7), [], token=root)
    lab.submit(lab.follower(), "Lease/LeaseTimeToLive", query, results, token=token)
    lab.elapse(1.0)
    assert [result.text for result in results] == [PermissionDenied.message]


@pytest.mark.parametrize("messages", [1, 65])
def test_a_stream_buffers_only_a_few_messages_until_its_token_is_known(lab, messages):
    lagging = lab.follower()
    lab.elapse(0.2)
    lab.isolate(lagging)
    assert not refusal(lab, "Auth/UserChangePassword", CHANGE, log_in(lab, "first"))
    call = FakeStreamCall({"token": log_in(lab, "second")})

    handler = lagging.methods["/etcdserverpb.KV/RangeStream"].open(call)
    for _ in range(messages):
        handler.message_received(READ.SerializeToString())
    handler.half_closed()
    lab.heal()
    lab.elapse(3.0)

    refused = ((InvalidAuthToken.code, InvalidAuthToken.message), 0)
    assert (call.status, len(call.messages)) == (((0, ""), 1) if messages == 1 else refused)
