"""Batched writes carry their caller's identity through the log."""

from collections.abc import Awaitable, Callable

import pytest
from google.protobuf.message import Message

from kvstore.base.errors import SpaceExceeded
from kvstore.wire.pb import auth_pb2, rpc_pb2
from tests.support.rpc.hot_path import HotPath

Run = Callable[[Callable[[HotPath], Awaitable[None]]], None]


async def call_auth(member: HotPath, method: str, request: Message) -> bytes:
    (response,) = await member.calls(f"/etcdserverpb.Auth/{method}", [request.SerializeToString()])
    return response.message


async def log_in(member: HotPath) -> str:
    """Enable authentication; return the token of a user who may only use the key `own`."""
    own = auth_pb2.Permission(permType=auth_pb2.Permission.READWRITE, key=b"own")
    await call_auth(member, "RoleAdd", rpc_pb2.AuthRoleAddRequest(name="role"))
    grant = rpc_pb2.AuthRoleGrantPermissionRequest(name="role", perm=own)
    await call_auth(member, "RoleGrantPermission", grant)
    for user, role in (("root", "root"), ("user", "role")):
        await call_auth(member, "UserAdd", rpc_pb2.AuthUserAddRequest(name=user, password="x"))
        grant_role = rpc_pb2.AuthUserGrantRoleRequest(user=user, role=role)
        await call_auth(member, "UserGrantRole", grant_role)
    await call_auth(member, "AuthEnable", rpc_pb2.AuthEnableRequest())
    login = rpc_pb2.AuthenticateRequest(name="user", password="x")
    response = await call_auth(member, "Authenticate", login)
    return rpc_pb2.AuthenticateResponse.FromString(response).token


def write(method: str, key: bytes) -> bytes:
    put = rpc_pb2.PutRequest(key=key, value=b"v")
    request = put if method == "Put" else rpc_pb2.TxnRequest(success=[{"request_put": put}])
    return request.SerializeToString()


@pytest.mark.parametrize("method", ["Put", "Txn"])
def test_each_write_of_a_batch_is_authorized_for_its_caller(run: Run, method: str) -> None:
    async def test(member: HotPath) -> None:
        path = f"/etcdserverpb.KV/{method}"
        token = await log_in(member)
        member.set_token(token)
        revision = member.member.keyspace.revision
        for keys in ([b"own"], [b"other"], [b"own", b"own", b"other", b"own"]):
            responses = await member.calls(path, [write(method, key) for key in keys])
            for key, response in zip(keys, responses, strict=True):
                if key == b"own":
                    assert response.message
                else:
                    assert response.refusal == "etcdserver: permission denied"
        member.set_token("wrong" + token)
        responses = await member.calls(path, [write(method, b"own")] * 4)

        assert {response.refusal for response in responses} == {"etcdserver: invalid auth token"}
        assert member.member.keyspace.revision == revision + 4

    run(test)


@pytest.mark.parametrize("is_gathered", [False, True])
def test_a_lack_of_space_refuses_only_the_writes_that_do_not_fit(
    run: Run, *, is_gathered: bool
) -> None:
    async def test(member: HotPath) -> None:
        member.set_token(await log_in(member))
        path = "/etcdserverpb.KV/Txn"
        large = rpc_pb2.TxnRequest(success=[{"request_put": {"key": b"own", "value": bytes(900)}}])
        delete = rpc_pb2.TxnRequest(success=[{"request_delete_range": {"key": b"own"}}])
        messages = [large.SerializeToString(), write("Txn", b"own")]
        if is_gathered:  # a delete makes the service take the calls one by one
            messages += [large.SerializeToString(), delete.SerializeToString()]
        await member.calls(path, messages[1:2])  # so that all calls have the same header block
        member.member._admission.quorum_bytes = 500

        responses = await member.calls(path, messages)

        assert {response.refusal for response in responses[::2]} == {SpaceExceeded().message}
        assert all(response.message for response in responses[1::2])

    run(test)
