"""The ClusterVersion service, an extension of etcd's API."""

from math import ceil

from kvstore.base.errors import RpcError
from kvstore.member import Member
from kvstore.member.versions import ClusterVersions
from kvstore.rpc.access import Need
from kvstore.rpc.call import Method, UnaryCall
from kvstore.rpc.header import ResponseHeaders
from kvstore.rpc.pipeline import Pipeline, decoded
from kvstore.wire.pb import versions_pb2


class ClusterVersionService:
    """The handlers of `/kvstorepb.ClusterVersion/*`."""

    def __init__(
        self,
        member: Member,
        versions: ClusterVersions,
        headers: ResponseHeaders,
        pipeline: Pipeline,
    ) -> None:
        self._member = member
        self._versions = versions
        self._headers = headers
        self._pipeline = pipeline

    def methods(self) -> dict[str, Method]:
        """Return the routes of this service."""
        unary = self._pipeline.unary
        return {
            "/kvstorepb.ClusterVersion/Status": unary(
                self._status, on_learner=True, needs=Need.IDENTITY
            ),
            "/kvstorepb.ClusterVersion/Raise": unary(self._raise, needs=Need.ROOT),
        }

    def _status(self, call: UnaryCall, raw: bytes) -> None:
        decoded(versions_pb2.ClusterVersionStatusRequest, raw)
        self._reply(call)

    def _raise(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(versions_pb2.ClusterVersionRaiseRequest, raw)

        def done(error: RpcError | None) -> None:
            if error is None:
                self._reply(call)
            else:
                call.fail(error.code, error.message)

        self._versions.request(request.version, done)

    def _reply(self, call: UnaryCall) -> None:
        member, versions = self._member, self._versions
        header = self._headers.field(member.keyspace.revision, member.consensus.term)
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
        call.reply(header + body.SerializeToString())
