"""The messages of a repair: requests and responses on the peer port, without a handshake.

Both are JSON objects with the fields below and `"version": 1`. Unknown fields are ignored, and
those that earlier releases lack may be missing.
The response to a request for a chunk is binary.
"""

import json
from dataclasses import asdict, dataclass, fields
from enum import StrEnum
from struct import Struct
from typing import Final, NamedTuple, Self, TypeVar

from kvstore.base.errors import ProtocolError
from kvstore.base.ids import ClusterId, MemberId, Term
from kvstore.raft.consensus import Membership
from kvstore.raft.membership import decode_membership, encode_membership

NOBODY: Final = MemberId(0)
CAUSE_CHARACTERS_MAX: Final = 500
_VERSION: Final = 1
_ID_END: Final = 1 << 64
_TERM: Final = Struct("<Q")

_Value = TypeVar("_Value")


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """Asks about a member's place in the cluster; with `replaces`, also asks to take it."""

    cluster_id: ClusterId
    """0 if the requester does not know it."""
    peer_urls: tuple[str, ...]
    """Identifies the member if `old` does not."""
    derived: MemberId = NOBODY
    """If `cluster_id` is only derived from the flags, the member ID that they derive.

    A cluster that knows this ID is the right one, even if the flags now list other members than
    at its start, and so give another cluster ID.
    """
    old: MemberId = NOBODY
    """The ID in the damaged data directory."""
    birth: int = 0
    """The birth ID in that directory."""
    new: MemberId = NOBODY
    """The random ID that the requester has stored for itself."""
    replaces: MemberId = NOBODY
    """The member to remove. Naming it makes a repeated or late request harmless."""
    cause: str = ""
    """For the peers' logs; empty if the requester may be starting for the first time."""
    base_index: int = 0
    """If the log is intact, its base, which a keyspace must have applied to fit it."""
    base_term: int = 0
    stream: int = 0
    """A random number that names one transfer of a keyspace; 0 unless a chunk is wanted."""
    chunk: int = 0
    """The number of that chunk. 0 begins the transfer."""
    name: str = ""
    """The requester's --name."""
    dialed_as: MemberId | None = None
    """The member that a peer has dialed at the requester's peer port; 0 if none has yet.

    None from an earlier release, which does not listen there during a repair.
    """
    joins: bool = False
    """Whether the requester wants a new place if it has none, as with --peers."""
    was_removed: bool = False
    """Whether its files are those of a removed member, and not damaged."""
    surveys: bool = False
    """Whether it only asks which cluster the peer is of; see `founding`."""
    confirms: bool = False
    """Whether this survey is the last before the requester founds a cluster."""

    def encode(self) -> bytes:
        """Encode the request."""
        return json.dumps({"version": _VERSION, **asdict(self)}).encode()

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Decode a request.

        Raises:
            ProtocolError: `data` is malformed.
        """
        record = {"name": ""} | _object_in(data)
        is_listening = record.get("dialed_as") is not None
        return cls(
            cluster_id=ClusterId(_number(record, "cluster_id")),
            peer_urls=tuple(map(str, _field(record, "peer_urls", list))),
            derived=MemberId(_number(record, "derived")),
            old=MemberId(_number(record, "old")),
            birth=_number(record, "birth"),
            new=MemberId(_number(record, "new")),
            replaces=MemberId(_number(record, "replaces")),
            cause=_field(record, "cause", str)[:CAUSE_CHARACTERS_MAX],
            base_index=_optional_number(record, "base_index"),
            base_term=_optional_number(record, "base_term"),
            stream=_optional_number(record, "stream"),
            chunk=_optional_number(record, "chunk"),
            name=_field(record, "name", str),
            dialed_as=MemberId(_number(record, "dialed_as")) if is_listening else None,
            joins=record.get("joins") is True,
            was_removed=record.get("was_removed") is True,
            surveys=record.get("surveys") is True,
            confirms=record.get("confirms") is True,
        )


class Verdict(StrEnum):
    """What a member knows about the requester's place."""

    OTHER_CLUSTER = "other cluster"
    NOT_A_MEMBER = "not a member"
    """The place does not exist, or the operator has removed it."""
    UNSTARTED = "unstarted"
    """Nothing shows that the member in that place has ever run."""
    ABSENT = "absent"
    """That member has run, and is not connected."""
    CONNECTED = "connected"
    ELSEWHERE = "elsewhere"
    """That member's peer URL has not led to the requester. Never sent to an earlier release."""
    UNTRUSTED = "untrusted"
    """The requester has shown neither a certificate nor that member's birth ID."""
    GRANTED = "granted"
    """`new` has the place, and has never run."""
    USED = "used"
    """`new` has the place, but has run: the requester's disk is an old image."""
    CANDIDATE = "candidate"
    """Only to a survey: the responder has no data, and would found a cluster as `holder`."""
    WAITING = "waiting"
    """Only to a survey: the responder is no candidate, and its member does not run yet."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Response:
    """One member's response."""

    verdict: Verdict
    is_confirmed: bool
    """Whether it is from a leader that a quorum confirmed after the request arrived."""
    cluster_id: ClusterId
    membership: Membership
    """The responder's applied membership."""
    holder: MemberId = NOBODY
    """The member that has the requester's place."""
    knows_birth: bool = False
    """Whether the request has the birth ID that `holder` published."""
    cluster_version: int = 0
    admits: bool = False
    """Whether the responder runs with --peers, and so adds a node that asks for it."""
    donor: MemberId = NOBODY
    """The responder, if it offers its keyspace."""
    offered_index: int = 0
    """The applied index of that keyspace."""
    listed: tuple[str, ...] = ()
    """A candidate's --peers."""
    voters: int = 0
    """A candidate's --voters."""
    is_quiet: bool = False
    """Whether a candidate has listened for a while, and no member has dialed it."""

    def encode(self) -> bytes:
        """Encode the response."""
        content = {field.name: getattr(self, field.name) for field in fields(self)}
        content["membership"] = encode_membership(self.membership).hex()
        return json.dumps({"version": _VERSION, **content}).encode()

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Decode a response.

        Raises:
            ProtocolError: `data` is malformed.
        """
        record = {"listed": []} | _object_in(data)
        try:
            return cls(
                verdict=Verdict(_field(record, "verdict", str)),
                is_confirmed=_field(record, "is_confirmed", bool),
                cluster_id=ClusterId(_number(record, "cluster_id")),
                membership=decode_membership(bytes.fromhex(_field(record, "membership", str))),
                holder=MemberId(_number(record, "holder")),
                knows_birth=_field(record, "knows_birth", bool),
                cluster_version=_number(record, "cluster_version"),
                admits=record.get("admits") is True,
                donor=MemberId(_optional_number(record, "donor")),
                offered_index=_optional_number(record, "offered_index"),
                listed=tuple(map(str, _field(record, "listed", list))),
                voters=_optional_number(record, "voters"),
                is_quiet=record.get("is_quiet") is True,
            )
        except ValueError as problem:
            raise ProtocolError(f"malformed repair message: {problem}") from problem


class Chunk(NamedTuple):
    """A part of a keyspace: the donor's term (u64), then a chunk of `kvstore.apply.snapshot`."""

    term: Term
    data: bytes
    """Empty if the donor does not continue the transfer."""

    def encode(self) -> bytes:
        """Encode the chunk."""
        return _TERM.pack(self.term) + self.data

    @classmethod
    def decode(cls, data: bytes) -> "Chunk":
        """Decode a chunk.

        Raises:
            ProtocolError: `data` is malformed.
        """
        if len(data) < _TERM.size:
            raise ProtocolError("malformed repair message: a chunk has no term")
        return cls(Term(_TERM.unpack_from(data)[0]), data[_TERM.size :])


def _object_in(data: bytes) -> dict[str, object]:
    try:
        record = json.loads(data)
    except (ValueError, RecursionError) as problem:
        raise ProtocolError(f"malformed repair message: {problem}") from problem
    if not isinstance(record, dict) or record.get("version") != _VERSION:
        raise ProtocolError("repair message of an unknown version")
    return record


def _field(record: dict[str, object], name: str, kind: type[_Value]) -> _Value:
    value = record.get(name)
    if not isinstance(value, kind):
        raise ProtocolError(f"malformed repair message: {name} is no {kind.__name__}")
    return value


def _optional_number(record: dict[str, object], name: str) -> int:
    return _number(record, name) if name in record else 0


def _number(record: dict[str, object], name: str) -> int:
    value = _field(record, name, int)
    if not 0 <= value < _ID_END:
        raise ProtocolError(f"malformed repair message: {name} is out of range")
    return value
