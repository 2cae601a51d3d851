"""The ClusterVersion service, an extension of etcd's API."""

from functools import partial
from math import ceil

from kvstore.rpc.call import UnaryCall
from kvstore.rpc.pipeline import decoded
from kvstore.rpc.service import Service
from kvstore.rpc.steps import resume_call
from kvstore.wire.pb import versions_pb2


class ClusterVersionService(Service):
    """The handlers of `/kvstorepb.ClusterVersion/*`."""

    def on_status(self, call: UnaryCall, raw: bytes) -> None:
        decoded(versions_pb2.ClusterVersionStatusRequest, raw)
        self._reply_status(call)

    def on_raise(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(versions_pb2.ClusterVersionRaiseRequest, raw)
        done = partial(resume_call, call, partial(self._reply_status, call))
        self._node.versions.request(request.version, done)

    def _reply_status(self, call: UnaryCall) -> None:
        member, versions = self._member, self._node.versions
        published = member.keyspace.tables.attributes
        left_s = versions.rises_in_s()
        body = versions_pb2.ClusterVersionResponse(
            version=versions.version,
            members=[
                versions_pb2.MemberVersion(
                    ID=peer,
                    name=published[peer].name if supported else "",
                    version_max=supported,
                    is_joining=peer in member.cluster.applied.joining,
                )
                for peer, supported in versions.supported().items()
            ],
            rises_in=-1 if left_s is None else ceil(left_s),
        )
        self._reply(call, body)
