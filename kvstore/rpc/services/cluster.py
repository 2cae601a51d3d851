"""The Cluster and ReadReplicas services: they list, add, change and remove members."""

from collections.abc import Callable, Sequence
from functools import partial

from kvstore.base.errors import BadMemberUrls, MemberNotFound, RpcError
from kvstore.base.etcd_ids import member_id
from kvstore.base.ids import MemberId
from kvstore.base.urls import url, url_texts
from kvstore.member import Member
from kvstore.member.changes import Change, ChangeKind, shown_learners
from kvstore.rpc.access import Need
from kvstore.rpc.call import UnaryCall
from kvstore.rpc.pipeline import decoded
from kvstore.rpc.service import Service
from kvstore.wire.pb import replicas_pb2, rpc_pb2

_Body = Callable[[list[rpc_pb2.Member]], bytes]


class ClusterService(Service):
    """The handlers of `/etcdserverpb.Cluster/*` and `/kvstorepb.ReadReplicas/*`."""

    def on_member_list(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(rpc_pb2.MemberListRequest, raw)
        reply = partial(self._reply_members, call, _list_body)
        if request.linearizable:
            self._member.read(reply)
        else:
            reply(None)

    def on_member_add(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(rpc_pb2.MemberAddRequest, raw)
        peer_urls = _peer_urls(request.peerURLs)
        self._access.require(call, Need.ROOT)  # after the URLs: etcd's order
        self._add_as(call, ChangeKind.ADD, peer_urls, is_learner=request.isLearner)

    def on_add(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(replicas_pb2.ReadReplicaAddRequest, raw)
        self._add_as(call, ChangeKind.ADD_READ_REPLICA, _peer_urls(request.peerURLs))

    def _add_as(
        self,
        call: UnaryCall,
        kind: ChangeKind,
        peer_urls: tuple[str, ...],
        *,
        is_learner: bool = False,
    ) -> None:
        # etcd derives a new member's id from its URLs and the time, without the cluster token.
        new = member_id(peer_urls, token="", added_unix_s=int(self._member.clock.unix()))
        change = Change(kind=kind, member=new, peer_urls=peer_urls, is_learner=is_learner)

        def body(listed: list[rpc_pb2.Member]) -> bytes:
            added = next((entry for entry in listed if new == entry.ID), None)
            return rpc_pb2.MemberAddResponse(member=added, members=listed).SerializeToString()

        self._node.reconfiguration.change(change, partial(self._reply_members, call, body))

    def on_member_remove(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(rpc_pb2.MemberRemoveRequest, raw)
        change = Change(kind=ChangeKind.REMOVE, member=MemberId(request.ID))
        self._node.reconfiguration.change(change, partial(self._reply_members, call, _list_body))

    def on_member_update(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(rpc_pb2.MemberUpdateRequest, raw)
        member = MemberId(request.ID)
        if member not in self._member.cluster.applied.members:
            raise MemberNotFound  # takes precedence over invalid URLs
        change = Change(
            kind=ChangeKind.UPDATE,
            member=member,
            peer_urls=_peer_urls(request.peerURLs),
        )
        self._node.reconfiguration.change(change, partial(self._reply_members, call, _list_body))

    def on_member_promote(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(rpc_pb2.MemberPromoteRequest, raw)
        change = Change(kind=ChangeKind.PROMOTE, member=MemberId(request.ID))
        self._node.reconfiguration.change(change, partial(self._promoted, call))

    def on_demote(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(replicas_pb2.DemoteRequest, raw)
        change = Change(kind=ChangeKind.DEMOTE, member=MemberId(request.ID))
        self._node.reconfiguration.change(change, partial(self._reply_members, call, _list_body))

    def _promoted(self, call: UnaryCall, error: RpcError | None) -> None:
        metrics = self._member.metrics
        if error is None:
            metrics.promotions += 1
        else:
            metrics.refused_promotions[error.message] += 1
        self._reply_members(call, _list_body, error)

    def _reply_members(self, call: UnaryCall, body: _Body, error: RpcError | None) -> None:
        if error is not None:
            call.fail(error.code, error.message)
            return
        # Members are not stored in the keyspace, so the header has no revision.
        call.reply(self._header(0) + body(members(self._member)))


def _list_body(listed: list[rpc_pb2.Member]) -> bytes:
    """Encode the member list that is the body of every response except MemberAdd's."""
    return rpc_pb2.MemberListResponse(members=listed).SerializeToString()


def _peer_urls(texts: Sequence[str]) -> tuple[str, ...]:
    try:
        if not texts:
            raise ValueError("no URLs")  # noqa: TRY301  # same error as for an invalid URL
        return url_texts(sorted(map(url, texts), key=str))
    except ValueError as problem:
        raise BadMemberUrls(str(problem)) from problem


def members(member: Member) -> list[rpc_pb2.Member]:
    """Return the members sorted by id; an unstarted member has no name or client URLs."""
    membership, attributes = member.cluster.applied, member.keyspace.tables.attributes
    learners = shown_learners(membership)
    messages = []
    for member_id_ in sorted(membership.members):
        message = rpc_pb2.Member(
            ID=member_id_,
            peerURLs=membership.peer_urls.get(member_id_, ()),
            isLearner=member_id_ in learners,
            isReadReplica=member_id_ in membership.read_replicas,
        )
        published = attributes.get(member_id_)
        if published is not None:
            message.name = published.name
            message.clientURLs.extend(published.client_urls)
        messages.append(message)
    return messages
