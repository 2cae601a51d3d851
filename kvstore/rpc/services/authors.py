"""`Revisions/Authors`, an extension of etcd's API: tells who changed a key."""

from collections import deque
from functools import partial
from typing import Final

from kvstore.base.errors import TooManyChanges
from kvstore.base.fair_queue import Requester
from kvstore.base.key_range import KeyRange
from kvstore.mvcc import authors
from kvstore.mvcc.author_search import AuthorSearch
from kvstore.rpc.call import UnaryCall
from kvstore.rpc.pipeline import decoded
from kvstore.rpc.service import Service
from kvstore.rpc.steps import Step, after_read, fail_call
from kvstore.wire.pb import revisions_pb2

_CHANGES_MAX: Final = 1000
"""The error message states it too."""
_SEARCHES_PER_STEP: Final = 16
_KINDS: Final = {
    authors.UNKNOWN: revisions_pb2.Author.UNKNOWN,
    authors.USER: revisions_pb2.Author.USER,
    authors.ADDRESS: revisions_pb2.Author.ADDRESS,
    authors.LEASE_EXPIRY: revisions_pb2.Author.LEASE_EXPIRY,
}


class _Lookup:
    """One call in progress."""

    def __init__(
        self, call: UnaryCall, requester: Requester, request: revisions_pb2.AuthorsRequest
    ) -> None:
        self.call = call
        self.requester = requester
        self.failed = partial(fail_call, call)
        self.pending = deque(
            (change.key, AuthorSearch(change.key, change.revision)) for change in request.changes
        )
        self.response = revisions_pb2.AuthorsResponse()


class AuthorsService(Service):
    """The handler of `/kvstorepb.Revisions/Authors`."""

    def on_authors(self, call: UnaryCall, raw: bytes) -> None:
        request = decoded(revisions_pb2.AuthorsRequest, raw)
        if len(request.changes) > _CHANGES_MAX:
            raise TooManyChanges
        lookup = _Lookup(call, self._access.requester(call), request)
        newest = max((change.revision for change in request.changes), default=0)
        start = partial(self._queue.start, lookup.requester, self._next_step(lookup), lookup.failed)
        if newest <= self._member.keyspace.revision:
            start()
        else:  # the client may have seen it on another member
            after_read(self._member, call, start)

    def _next_step(self, lookup: _Lookup) -> Step:
        return self._queue.paid_by(lookup.call, partial(self._step, lookup))

    def _step(self, lookup: _Lookup) -> None:
        call, pending, keyspace = lookup.call, lookup.pending, self._member.keyspace
        if not call.is_open:
            return
        for _ in range(min(len(pending), _SEARCHES_PER_STEP)):
            key, search = pending[0]
            self._access.check_range(call, KeyRange.single(key))
            author = search.step(keyspace.trees(), keyspace.compact_revision)
            if author is None:
                break
            pending.popleft()
            lookup.response.authors.add(kind=_KINDS[author[:1]], name=author[1:])
        if pending:
            self._queue.soon(lookup.requester, self._next_step(lookup), lookup.failed)
        else:
            self._reply(call, lookup.response)
