"""A kill or a full disk in the middle of bulk work loses nothing, in real processes."""

from random import Random

import grpc
import pytest

from kvstore.testing.program import KVSTORED
from kvstore.wire.pb import rpc_pb2, rpc_pb2_grpc
from tests.support.clusters.process import ClusterProcess

pytestmark = pytest.mark.slow

TIMEOUT_S = 60
TRIMMING = ("--snapshot-count=1", "--snapshot-catchup-entries=1")


class Store:
    """A client of one member, which knows what was acknowledged."""

    def __init__(self, member):
        self._member, self._random, self._values = member, Random(0), {}

    def call(self, stub, method, request):
        options = [("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1)]
        with grpc.insecure_channel(self._member.endpoint, options) as channel:
            return getattr(stub(channel), method)(request, TIMEOUT_S)

    def write(self):
        for group in range(3):
            request = rpc_pb2.TxnRequest()
            for number in range(100):
                put = request.success.add().request_put
                put.key, put.value = b"k%d.%d" % (group, number), self._random.randbytes(5000)
                self._values[put.key] = put.value
            revision = self.call(rpc_pb2_grpc.KVStub, "Txn", request).header.revision
        return revision

    def defragment(self):
        self.call(rpc_pb2_grpc.MaintenanceStub, "Defragment", rpc_pb2.DefragmentRequest())

    def compact(self):
        request = rpc_pb2.CompactionRequest(revision=self.write(), physical=True)
        self.call(rpc_pb2_grpc.KVStub, "Compact", request)

    def check(self, member):
        request = rpc_pb2.RangeRequest(key=b"k", range_end=b"l")
        found = Store(member).call(rpc_pb2_grpc.KVStub, "Range", request).kvs
        assert {kv.key: kv.value for kv in found} == self._values


def test_a_member_survives_a_full_disk_and_kills_in_its_maintenance():
    with ClusterProcess(KVSTORED, 1) as cluster:
        (member,) = cluster.members
        store = Store(member)
        store.write()
        copying = member.failpoint("defragmentation_during_copy")
        with copying.armed("full"), pytest.raises(grpc.RpcError, match="space exceeded"):
            store.defragment()
        for point, work in (
            ("defragmentation_during_copy", store.defragment),
            ("defragmentation_after_switch", store.defragment),
            ("removal_after_step", store.compact),
        ):
            with grpc.insecure_channel(member.endpoint, [("grpc.enable_http_proxy", 0)]) as channel:
                backup = rpc_pb2_grpc.MaintenanceStub(channel).Snapshot(rpc_pb2.SnapshotRequest())
                next(backup)
                store.write()
                with member.failpoint(point).armed("exit"), pytest.raises(grpc.RpcError):
                    work()
            member.wait_for_exit()
            cluster.start()
            store.check(member)
        store.compact()
        store.defragment()
        store.check(member)


def test_a_member_that_is_killed_while_it_stores_a_snapshot_gets_another():
    with ClusterProcess(KVSTORED, 3, flags=TRIMMING) as cluster:
        away, *others = cluster.members
        away.kill()
        cluster.wait_until_healthy()
        store = Store(others[0])
        store.write()
        for member in others:
            store.check(member)
        for member in others:
            member.stop()  # the next start trims the log
        with away.failpoint("snapshot_after_chunk").armed("exit"):
            for member in cluster.members:
                member.start()
            away.wait_for_exit()
        cluster.start()
        store.check(away)
        assert "installed a snapshot" in away.log()
