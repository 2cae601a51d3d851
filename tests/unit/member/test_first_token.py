"""A new token is valid on every member, however far that member lags."""

from google.protobuf.message import Message

from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import CallResult, UnaryRequest, Wire
from tests.support.simulated.member_lab import MemberLab

ROUNDS = 10
SETUP: tuple[tuple[str, Message], ...] = (
    ("UserAdd", rpc_pb2.AuthUserAddRequest(name="root", password="secret")),
    ("RoleAdd", rpc_pb2.AuthRoleAddRequest(name="root")),
    ("UserGrantRole", rpc_pb2.AuthUserGrantRoleRequest(user="root", role="root")),
)


def call(lab: MemberLab, machine: Machine, path: str, request: Message, token: str = "") -> bytes:
    """Send a request that must succeed, and return as soon as its response arrives."""
    results: list[CallResult] = []
    wire, path, raw = Wire(lab.sim, (0.0001, 0.0002)), f"/etcdserverpb.{path}", request
    UnaryRequest(
        wire, machine, path, raw.SerializeToString(), results.append, timeout_s=9.0, token=token
    )
    while not results:
        lab.elapse(0.0001)
    (result,) = results
    assert isinstance(result, bytes), result
    return result


def test_a_token_is_valid_on_a_member_that_has_not_yet_applied_auth_enable() -> None:
    lab = MemberLab()
    leader, follower = lab.leader(), lab.follower()
    for rpc, request in SETUP:
        call(lab, leader, f"Auth/{rpc}", request)
    login = rpc_pb2.AuthenticateRequest(name="root", password="secret")

    for number in range(ROUNDS):
        call(lab, leader, "Auth/AuthEnable", rpc_pb2.AuthEnableRequest())
        result = call(lab, leader, "Auth/Authenticate", login)
        token = rpc_pb2.AuthenticateResponse.FromString(result).token
        put = rpc_pb2.PutRequest(key=b"k", value=b"%d" % number)
        call(lab, follower, "KV/Put", put, token)
        call(lab, leader, "Auth/AuthDisable", rpc_pb2.AuthDisableRequest(), token)
