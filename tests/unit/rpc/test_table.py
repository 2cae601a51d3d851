"""The rows of RPCs and operations agree with the descriptors, and the server obeys each column."""

from importlib import import_module

import pytest
from google.protobuf.message_factory import GetMessageClass

from kvstore.apply import StateMachine
from kvstore.apply.command import OPERATIONS, Effect, OperationKind, Right
from kvstore.apply.notices import NOTICED_KINDS
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.base.errors import LearnerRefused, NoLeader, SpaceExceeded
from kvstore.base.limits import Limits
from kvstore.client.namespacing import add_prefix
from kvstore.rpc import table
from kvstore.rpc.call import StreamMethod
from kvstore.rpc.load.request_keys import keys_of
from kvstore.rpc.table import RPCS, Scope, Servers, descriptor_of
from kvstore.wire.pb.pool import is_repeated
from kvstore.wire.request_id import ALIASES
from tests.support.readme import ROOT
from tests.support.rpc.fake_calls import FakeStreamCall, FakeUnaryCall
from tests.support.simulated.member_lab import MemberLab

DEFINED = {
    f"/{service.full_name}/{method.name}": method
    for file in sorted((ROOT / "kvstore/wire/pb").glob("*_pb2.py"))
    for service in import_module(
        f"kvstore.wire.pb.{file.stem}"
    ).DESCRIPTOR.services_by_name.values()
    for method in service.methods
}
WRITES = {path: OPERATIONS[row.operation] for path, row in RPCS.items() if row.operation}


def request_of(path):
    """Return a request whose first key field, if it has any, is b"k"."""
    request = part = GetMessageClass(descriptor_of(path).input_type)()
    for *parents, name in (dotted.split(".") for dotted in RPCS[path].keys.split()):
        if hasattr(request, [*parents, name][0]):
            for parent in parents:
                is_list = is_repeated(part.DESCRIPTOR.fields_by_name[parent])
                part = getattr(part, parent).add() if is_list else getattr(part, parent)
            setattr(part, name, b"k")
            break
    return request


def refused_with(error, machine, metadata=None):
    """Return the RPCs that fail at once with `error`."""
    calls = {}
    for path, method in machine.methods.items():
        if isinstance(method, StreamMethod):
            method.open(calls.setdefault(path, FakeStreamCall(metadata)))
        else:
            raw = request_of(path).SerializeToString()
            method.handle(calls.setdefault(path, FakeUnaryCall(metadata)), raw)
    return {path for path, call in calls.items() if call.status == (error.code, error.message)}


def test_every_defined_rpc_has_a_row_and_a_handler_of_its_kind():
    served = MemberLab(1).leader().methods
    assert {path: isinstance(method, StreamMethod) for path, method in served.items()} == {
        path: method.server_streaming for path, method in DEFINED.items()
    }
    routes = [row.route for row in RPCS.values() if row.route]
    assert len(set(routes)) == len(routes)


def test_a_missing_row_stops_the_import():
    with pytest.raises(AssertionError, match="Unlock"):
        table._service("v3lock", "v3lockpb.Lock", Lock=RPCS["/v3lockpb.Lock/Lock"])


def test_every_operation_has_a_method_that_applies_it():
    txn = StateMachine(MemoryBackend()).begin_apply(0, 0)
    converted = {OperationKind.SIMPLE_PUT, OperationKind.MAPPED_TXN}
    assert {*txn._short_methods(), *txn._long_methods(), *converted} == set(OPERATIONS)


def test_a_write_of_keys_is_authorized_audited_and_kept_from_a_standby():
    for path, operation in WRITES.items():
        row = RPCS[path]
        if operation.effect is Effect.KEYS:
            assert (operation.right, row.servers) == (Right.KEYS, Servers.PRIMARY), path
        assert operation.audit[0] or operation.right is Right.NONE, path
        assert operation.right is not Right.ROOT or row.operation in NOTICED_KINDS, path
        assert operation.takes_id == (path in ALIASES), path


def test_key_fields_are_declared_found_and_moved_into_a_namespace():
    for path, row in RPCS.items():
        request = request_of(path)
        assert row.keys or not hasattr(request, "key") or ".Auth/" in path, path
        assert keys_of(path, request.SerializeToString())[0] == (b"k" if row.keys else b""), path
        if row.keys and (row.operation or path.startswith("/etcdserverpb.")):
            add_prefix(request, b"tenant/")
            assert keys_of(path, request.SerializeToString())[0] == b"tenant/k", path


def test_the_quota_refuses_exactly_the_operations_that_have_a_cost():
    lab = MemberLab(1, Limits(quota_bytes=1))
    lab.elapse(2.0)
    costly = {path for path, operation in WRITES.items() if operation.cost_bytes}
    assert refused_with(SpaceExceeded, lab.leader()) == costly


def test_a_learner_refuses_what_is_not_for_all_members():
    lab = MemberLab(1)
    lab.elapse(2.0)
    lab.leader().node.member.cluster.is_learner = True
    expected = {path for path, row in RPCS.items() if row.servers is not Servers.ALL}
    assert refused_with(LearnerRefused, lab.leader()) == {*expected, "/etcdserverpb.KV/Range"}


def test_only_probes_and_a_backup_ignore_that_a_required_leader_is_missing():
    lab = MemberLab(2)
    lab.elapse(2.0)
    lab.isolate(follower := lab.follower())
    lab.elapse(5.0)
    served = set(RPCS) - refused_with(NoLeader, follower, {"hasleader": "true"})
    probes = {path for path, row in RPCS.items() if row.scope is Scope.PROBE}
    assert served == {*probes, "/etcdserverpb.Maintenance/Snapshot"}
    assert follower.node.hub.stream_count == 0
