"""The ClientLoad service, an extension of etcd's API: the costliest clients of the whole cluster.

The member that is asked queries the others over the peer links, so a caller needs to reach only
one, and no token travels. Concurrent calls share a round of queries, and rounds are spaced.

    query    := "q" round (u64)
    response := "r" round (u64) kvstorepb.TopResponse
"""

from collections.abc import Callable
from functools import partial
from struct import Struct
from typing import Final

from google.protobuf.message import DecodeError

from kvstore.base.cluster_version import CLIENT_LOAD
from kvstore.base.errors import ProtocolError, RpcError, TooManyRequests
from kvstore.base.ids import MemberId
from kvstore.member.loop.proposals import first_number
from kvstore.rpc.call import UnaryCall
from kvstore.rpc.load.report import Report
from kvstore.rpc.pipeline import decoded
from kvstore.rpc.service import Context, Service
from kvstore.rpc.steps import run_step
from kvstore.transport.session import Channel
from kvstore.wire.pb import client_load_pb2

TIMEOUT_S: Final = 2.0
_PAUSE_S: Final = 0.2
_WAITING_MAX: Final = 100
_HEAD: Final = Struct("<cQ")
_QUERY: Final = b"q"
_RESPONSE: Final = b"r"

_DOWN: Final = "it is down or unreachable"
_TOO_OLD: Final = "it runs an older release, or has a lower --cluster-version-max"
_NOT_JOINED: Final = "it has not announced its version since it started"
_OTHER_REPLICA: Final = "read replicas do not connect to each other: ask a voter"
_SILENT: Final = f"it did not respond within {TIMEOUT_S:g} s"


class _Round:
    """One query to every member."""

    def __init__(self, number: int) -> None:
        self.number = number
        self.responses: list[client_load_pb2.TopResponse] = []
        self.problems: dict[MemberId, str] = {}
        """Has every member. The text is empty once it has responded."""


class ClientLoadService(Service):
    """The handler of `/kvstorepb.ClientLoad/Top`, and of the peers' queries."""

    def __init__(self, context: Context, report: Callable[[], Report]) -> None:
        """`report` returns the load of this member's own clients."""
        super().__init__(context)
        self._report, member = report, self._member
        self._next_number = first_number(member.incarnation)
        self._waiting: list[UnaryCall] = []
        self._round: _Round | None = None
        self._is_pausing = False
        member.register(receivers={Channel.LOAD: self._receive})

    def on_top(self, call: UnaryCall, raw: bytes) -> None:
        decoded(client_load_pb2.TopRequest, raw)
        if len(self._waiting) >= _WAITING_MAX:
            raise TooManyRequests
        self._waiting.append(call)
        if self._round is None and not self._is_pausing:
            run_step(self._begin, self._fail)

    def _begin(self) -> None:
        member = self._member
        self._round = round_ = _Round(self._next_number)
        self._next_number += 1
        for peer in sorted(member.cluster.applied.members - {member.id}):
            round_.problems[peer] = self._query(peer, round_.number)
        member.scheduler.later(TIMEOUT_S, partial(self._time_out, round_.number))
        self._add(round_, member.id, self._report().response())

    def _query(self, peer: MemberId, number: int) -> str:
        """Send a query if the peer understands it. Return the problem unless a response comes."""
        member = self._member
        if member.cluster.is_read_replica and peer in member.cluster.applied.read_replicas:
            return _OTHER_REPLICA
        if not member.links.is_linked(peer):
            return _DOWN
        published = member.keyspace.tables.attributes.get(peer)
        if published is not None and published.version_max < CLIENT_LOAD:
            return _TOO_OLD
        # It may have been downgraded since, and would then close the link.
        if published is None or published.incarnation != member.links.incarnation_of(peer):
            return _NOT_JOINED
        is_sent = member.links.send(peer, Channel.LOAD, _HEAD.pack(_QUERY, number))
        return _SILENT if is_sent else _DOWN

    def _receive(self, sender: MemberId, message: bytes) -> None:
        if len(message) < _HEAD.size or message[:1] not in (_QUERY, _RESPONSE):
            raise ProtocolError("malformed message about the load of clients")
        kind, number = _HEAD.unpack_from(message)
        if kind == _QUERY:
            # A failure is logged, and must not stop the member; the peer times out.
            run_step(partial(self._respond, sender, number), lambda _: None)
            return
        try:
            response = client_load_pb2.TopResponse.FromString(message[_HEAD.size :])
        except DecodeError as error:
            raise ProtocolError(f"malformed load of clients: {error}") from error
        round_ = self._round
        if round_ and round_.number == number and round_.problems.get(sender) == _SILENT:
            run_step(partial(self._add, round_, sender, response), self._fail)

    def _respond(self, peer: MemberId, number: int) -> None:
        body = self._report().response().SerializeToString()
        self._member.links.send(peer, Channel.LOAD, _HEAD.pack(_RESPONSE, number) + body)

    def _add(self, round_: _Round, sender: MemberId, response: client_load_pb2.TopResponse) -> None:
        round_.responses.append(response)
        round_.problems[sender] = ""
        if _SILENT not in round_.problems.values():
            self._reply_all(round_)

    def _time_out(self, number: int) -> None:
        if self._round is not None and self._round.number == number:
            run_step(partial(self._reply_all, self._round), self._fail)

    def _reply_all(self, round_: _Round) -> None:
        member, merged = self._member, Report()
        for response in round_.responses:
            merged.add_response(response)
        body, published = merged.response(), member.keyspace.tables.attributes
        for member_id, problem in sorted(round_.problems.items()):
            name = published[member_id].name if member_id in published else ""
            body.members.add(ID=member_id, name=name, problem=problem)
        message = self._header(member.keyspace.revision) + body.SerializeToString()
        for call in self._end_round():
            call.reply(message)

    def _fail(self, error: RpcError) -> None:
        for call in self._end_round():
            call.fail(error.code, error.message)

    def _end_round(self) -> list[UnaryCall]:
        waiting, self._waiting, self._round = self._waiting, [], None
        if not self._is_pausing:
            self._is_pausing = True
            self._member.scheduler.later(_PAUSE_S, self._end_pause)
        return waiting

    def _end_pause(self) -> None:
        self._is_pausing = False
        if self._waiting:
            run_step(self._begin, self._fail)
