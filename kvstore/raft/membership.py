"""The encoding of a `Membership`, and the rules for safe membership changes.

A membership entry holds the whole configuration, not a delta. It takes effect as soon as it is
appended (thesis §4.1). Voters are added or removed one at a time, so any majority of the old
configuration overlaps any majority of the new one.
"""

from struct import Struct, error

from kvstore.base.errors import ProtocolError
from kvstore.base.ids import MemberId
from kvstore.raft.consensus import Membership

_FORMAT = 2
_FORMAT_WITH_REPLICAS = 3
"""Format 2, followed by the read replicas. It is written only if there are any."""
_HEADER = Struct("<BIIIII")
_HEADER_1 = Struct("<BIIII")
"""The header of format 1, which has no joining members."""
_ID = Struct("<Q")
_URLS = Struct("<QI")
_LENGTH = Struct("<I")
_VOTERS_CHANGED_MAX = 1


def encode_membership(membership: Membership) -> bytes:
    """Encode `membership` deterministically."""
    parts = [
        _HEADER.pack(
            _FORMAT_WITH_REPLICAS if membership.read_replicas else _FORMAT,
            len(membership.voters),
            len(membership.learners),
            len(membership.removed),
            len(membership.peer_urls),
            len(membership.joining),
        )
    ]
    for ids in (membership.voters, membership.learners, membership.removed, membership.joining):
        parts.extend(_ID.pack(member) for member in sorted(ids))
    for member in sorted(membership.peer_urls):
        urls = membership.peer_urls[member]
        parts.append(_URLS.pack(member, len(urls)))
        for url in urls:
            encoded = url.encode()
            parts.append(_LENGTH.pack(len(encoded)) + encoded)
    if membership.read_replicas:
        parts.append(_LENGTH.pack(len(membership.read_replicas)))
        parts.extend(_ID.pack(member) for member in sorted(membership.read_replicas))
    return b"".join(parts)


def decode_membership(data: bytes) -> Membership:
    """Return the membership that `data` encodes.

    Raises:
        ProtocolError: `data` is malformed.
    """
    try:
        return _Reader(data).membership()
    except (error, UnicodeDecodeError) as problem:
        raise ProtocolError(f"malformed membership: {problem}") from problem


def problem_with_change(old: Membership, new: Membership) -> str | None:
    """Return why changing from `old` to `new` in one step is unsafe, or None if it is safe."""
    if not new.voters:
        return "no voter would be left"
    misplaced = (new.joining - new.learners) | (new.read_replicas - (new.learners - new.joining))
    if new.voters & new.learners or misplaced:
        return "a member is both voter and learner, or has another role without being a learner"
    if len(new.voters ^ old.voters) > _VOTERS_CHANGED_MAX:
        return "more than one voter would change"
    if new.members & (old.removed | new.removed):
        return "a removed member would come back"
    if old.members - new.members - new.removed:
        return "a member would leave without being listed as removed"
    return None


class _Reader:
    """A sequential parser of an encoded membership."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = 0

    def membership(self) -> Membership:
        if self._data[:1] == b"\x01":
            file_format, voters, learners, removed, with_urls = self._take(_HEADER_1)
            joining = 0
        else:
            file_format, voters, learners, removed, with_urls, joining = self._take(_HEADER)
            if file_format not in {_FORMAT, _FORMAT_WITH_REPLICAS}:
                raise ProtocolError(f"membership of unknown format {file_format}")
        has_replicas = file_format == _FORMAT_WITH_REPLICAS
        result = Membership(
            voters=self._ids(voters),
            learners=self._ids(learners),
            removed=self._ids(removed),
            joining=self._ids(joining),
            peer_urls=dict(self._member_urls() for _ in range(with_urls)),
            read_replicas=self._ids(self._take(_LENGTH)[0] if has_replicas else 0),
        )
        if self._at != len(self._data):
            raise ProtocolError("malformed membership: bytes left over")
        return result

    def _take(self, struct: Struct) -> tuple[int, ...]:
        values: tuple[int, ...] = struct.unpack_from(self._data, self._at)
        self._at += struct.size
        return values

    def _ids(self, count: int) -> frozenset[MemberId]:
        if count * _ID.size > len(self._data):
            raise ProtocolError("malformed membership: too short")
        return frozenset(MemberId(self._take(_ID)[0]) for _ in range(count))

    def _member_urls(self) -> tuple[MemberId, tuple[str, ...]]:
        member, count = self._take(_URLS)
        return MemberId(member), tuple(self._url() for _ in range(count))

    def _url(self) -> str:
        (length,) = self._take(_LENGTH)
        encoded = self._data[self._at : self._at + length]
        if len(encoded) != length:
            raise ProtocolError("malformed membership: too short")
        self._at += length
        return encoded.decode()
