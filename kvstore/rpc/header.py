"""Encodes the ResponseHeader of every response: cluster id, member id, revision and term."""

from collections.abc import Sequence
from typing import Final

from kvstore.base.ids import ClusterId, MemberId
from kvstore.wire.protobuf import SMALL_VARINTS, encode_varints, message_field, varint_field

_NONE: Final = -1


class ResponseHeaders:
    """Encodes a member's response headers, caching the parts that rarely change."""

    __slots__ = ("_field", "_identity", "_revision", "_term", "_term_field")

    def __init__(self, cluster_id: ClusterId, member_id: MemberId) -> None:
        self._identity = varint_field(1, cluster_id) + varint_field(2, member_id)
        self._term = 0
        self._term_field = b""
        self._revision = _NONE
        self._field = b""
        """The cached field for `_revision`; many reads come between two writes."""

    def field(self, revision: int, term: int) -> bytes:
        """Return field 1 of a response, tag and length included (rpc.proto ResponseHeader)."""
        if term != self._term:
            self._set_term(term)
        if revision != self._revision:
            content = b"%b%b%b" % (self._identity, varint_field(3, revision), self._term_field)
            self._revision, self._field = revision, message_field(1, content)
        return self._field

    def fields(self, revisions: Sequence[int], term: int) -> list[bytes]:
        """Return `field` for each of `revisions`, which must be positive and ascending."""
        if term != self._term:
            self._set_term(term)
        varints = encode_varints(revisions)
        size = len(varints[0])
        if len(varints[-1]) != size:
            return [self.field(revision, term) for revision in revisions]
        start = b"\x0a%b%b\x18" % (
            SMALL_VARINTS[len(self._identity) + 1 + size + len(self._term_field)],
            self._identity,
        )
        end = self._term_field
        return [start + varint + end for varint in varints]

    def _set_term(self, term: int) -> None:
        self._term = term
        self._term_field = varint_field(4, term)
        self._revision = _NONE
