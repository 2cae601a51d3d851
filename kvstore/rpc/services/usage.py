"""The Usage service, an extension of etcd's API: what fills the keyspace."""

from collections.abc import Generator

from kvstore.backend.schema import Tree
from kvstore.mvcc import Handoff, ReadView
from kvstore.mvcc.usage import Largest, Rows
from kvstore.rpc.call import UnaryCall
from kvstore.rpc.pipeline import decoded
from kvstore.rpc.service import Service
from kvstore.rpc.view_job import ViewJob
from kvstore.wire.pb import usage_pb2

_DEPTH_MAX = 32
_LIMIT, _LIMIT_MAX = 20, 1000
_SHARE_MIN = 0.01


class UsageService(Service):
    """The handlers of `/kvstorepb.Usage/*`."""

    def on_largest(self, call: UnaryCall, raw: bytes) -> None:
        request, member = decoded(usage_pb2.UsageRequest, raw), self._member
        largest = Largest(
            request.prefix,
            separator=request.separator or b"/",
            depth=min(request.depth or _DEPTH_MAX, _DEPTH_MAX),
            limit=min(request.limit or _LIMIT, _LIMIT_MAX),
            share_min=0.0 if request.limit else _SHARE_MIN,
        )
        revision = 0

        def slices(view: ReadView, _handoff: Handoff) -> Generator[None, None, Rows]:
            nonlocal revision
            revision = view.revision
            return view.usage(largest)

        def done(rows: Rows, _seconds: float) -> None:
            keyspace, others = member.keyspace, (Tree.META, Tree.MEMBERS, Tree.ALARMS)
            body = usage_pb2.UsageResponse(
                leases=keyspace.trees().count(Tree.LEASES),
                used_bytes=keyspace.exact_live_bytes(),
                quota_bytes=member.config.limits.quota_bytes,
                lease_bytes=keyspace.tree_bytes(Tree.LEASES),
                auth_bytes=keyspace.tree_bytes(Tree.AUTH),
                metadata_bytes=sum(map(keyspace.tree_bytes, others)),
            )
            for level, usage in rows:
                body.rows.add(
                    kind=usage_pb2.UsageRow.Kind.ValueType(usage.kind),
                    name=usage.name,
                    level=level,
                    keys=usage.keys,
                    current_bytes=usage.current_bytes,
                    history_versions=usage.history_versions,
                    history_bytes=usage.history_bytes,
                )
            call.reply(self._header(revision) + body.SerializeToString())

        ViewJob(self._context, call, slices, done).begin()
