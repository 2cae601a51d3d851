"""The state that resumes a watch across broken connections and expired tokens. No I/O.

Events are delivered exactly once and in revision order, and those of one revision arrive together.
"""

from collections import deque
from dataclasses import dataclass, replace

from kvstore.base.errors import CapExceeded, Code, Compacted, InvalidAuthToken, PermissionDenied
from kvstore.base.etcd_ids import is_restored_in_place
from kvstore.client import decoding, namespacing
from kvstore.client.endpoints import Reconnection
from kvstore.client.errors import AttemptFailed, ClusterReplaced, WatchCanceled, token_is_stale
from kvstore.client.keys import Keys, on_the_wire
from kvstore.client.values import Event, Header, WatchBatch
from kvstore.wire.pb import rpc_pb2


@dataclass(frozen=True, slots=True, kw_only=True)
class WatchOptions:
    start_revision: int = 0
    """The first revision to report; 0 for changes from now on."""
    previous: bool = False
    progress_notify: bool = False
    no_puts: bool = False
    no_deletes: bool = False
    timeout_s: float | None = None
    """How long an iteration waits for its next item."""
    key_prefix: bytes = b""
    """The prefix of the client's namespace."""


class WatchProgress:
    """Tracks the position of one watch across the streams that serve it."""

    def __init__(self, keys: Keys, options: WatchOptions, reconnection: Reconnection) -> None:
        self.reconnection = reconnection
        self.next_revision = options.start_revision
        self.is_created = False
        self._was_created = False
        self.is_member_behind = False
        """Whether the stream began below a revision that was seen: see `check_revision`."""
        self._cluster_id = 0
        self.follows_migration = True
        """Whether a cluster with an unrelated ID is taken to continue the history."""
        self._seen_revision = 0
        """The latest revision before `next_revision` that the cluster is known to have reached."""
        self._keys = on_the_wire(keys)
        self._options = options
        self._fragments: list[Event] = []
        # etcd needs quadratic time to fragment a response: minutes for 100,000 deletions. Without
        # previous values, a response hardly ever reaches the 2 GiB that one message can hold.
        self._wants_fragments = options.previous

    def continue_from(self, header: Header) -> None:
        """Expect the cluster that sent `header`."""
        self._cluster_id, self._seen_revision = header.cluster_id, header.revision
        self.follows_migration = False
        self.next_revision = self.next_revision or header.revision + 1

    def revision_request(self) -> rpc_pb2.RangeRequest:
        """Return a cheap linearizable read that needs only the watch's permission."""
        key = self._options.key_prefix + self._keys[0]
        return rpc_pb2.RangeRequest(key=key or b"\0", count_only=True)

    def check_revision(self, header: rpc_pb2.ResponseHeader) -> None:
        """Tell a member that lags from a cluster that went back, by `revision_request`'s response.

        Raises:
            ClusterReplaced: it went back. A restore of etcd keeps the cluster's ID.
        """
        if header.revision < self._seen_revision:
            raise self._replaced(header)

    def _replaced(self, header: rpc_pb2.ResponseHeader) -> ClusterReplaced:
        return ClusterReplaced(header.cluster_id, min(self.next_revision, header.revision))

    def create_request(self) -> rpc_pb2.WatchRequest:
        """Return the request that resumes the watch on a new stream."""
        self.is_created = False
        self._fragments.clear()
        key, range_end = self._keys
        create = rpc_pb2.WatchCreateRequest(
            key=key,
            range_end=range_end,
            start_revision=self.next_revision,
            prev_kv=self._options.previous,
            progress_notify=self._options.progress_notify,
            fragment=self._wants_fragments,
        )
        if self._options.no_puts:
            create.filters.append(rpc_pb2.WatchCreateRequest.NOPUT)
        if self._options.no_deletes:
            create.filters.append(rpc_pb2.WatchCreateRequest.NODELETE)
        request = rpc_pb2.WatchRequest(create_request=create)
        if self._options.key_prefix:
            namespacing.add_prefix(request, self._options.key_prefix)
        return request

    def falls_back_to_fragments(self, code: Code) -> bool:
        """Return whether to reopen a failed stream at once, because a response was too large."""
        if code is not Code.RESOURCE_EXHAUSTED or self._wants_fragments:
            return False
        self._wants_fragments = True
        return True

    def receive(self, response: rpc_pb2.WatchResponse) -> WatchBatch | None:
        """Process a response and return the batch that it completes, if any.

        Raises:
            Compacted: the revisions that the watch needs have been compacted.
            ClusterReplaced: the cluster was restored, or has changed although it is pinned.
            AttemptFailed: the token is stale, or a cap keeps the watch from resuming. Report it to
                `reconnection` as a stream failure.
            CapExceeded: the user may have no more watchers.
            WatchCanceled: the server canceled the watch.
        """
        if response.canceled:
            if response.compact_revision:
                raise Compacted(response.compact_revision)
            # Servers authorize a watch inside its stream and put the status in the cancel reason.
            # Before 3.6, etcd reports an expired token as "permission denied".
            text = response.cancel_reason.rpartition(" desc = ")[2]
            is_stale = token_is_stale(text) or (
                text == PermissionDenied.message and not self.reconnection.has_new_token
            )
            if is_stale and self.reconnection.may_renew_token:
                raise AttemptFailed(Code.UNAUTHENTICATED, InvalidAuthToken.message)
            if text.startswith(CapExceeded.message):
                # The watchers of a broken connection count until its member notices.
                retry = AttemptFailed(Code.UNAVAILABLE, response.cancel_reason)
                raise retry if self._was_created else CapExceeded(text)
            raise WatchCanceled(response.cancel_reason or "etcdserver: watch canceled")
        header = response.header
        if header.cluster_id not in {self._cluster_id, 0}:  # etcd's proxy may leave it out
            is_restored = is_restored_in_place(self._cluster_id, header.cluster_id)
            if self._cluster_id and (is_restored or not self.follows_migration):
                raise self._replaced(header)
            self._cluster_id = header.cluster_id
        batch = self._advance(response)
        reached = min(header.revision, self.next_revision - 1)
        self._seen_revision = max(self._seen_revision, reached)
        return batch

    def _advance(self, response: rpc_pb2.WatchResponse) -> WatchBatch | None:
        if response.created:
            self.is_created = self._was_created = True
            self.is_member_behind = response.header.revision < self._seen_revision
            # Pin "from now on" to a revision. A later stream must resume there, or the changes
            # between the two streams would be lost.
            self.next_revision = self.next_revision or response.header.revision + 1
            return None
        if not response.events:
            self.next_revision = max(self.next_revision, response.header.revision + 1)
            return WatchBatch(decoding.header(response.header), response.header.revision, ())
        if self._options.key_prefix:
            namespacing.remove_prefix(response, self._options.key_prefix)
        self._fragments += map(decoding.event, response.events)
        if response.fragment:
            return None
        events = tuple(self._fragments)
        self._fragments.clear()
        last = events[-1].kv.mod_revision
        self.next_revision = last + 1
        return WatchBatch(decoding.header(response.header), last, events)


class UnreadEvents:
    """Buffers the rest of a batch while the caller reads it event by event."""

    def __init__(self) -> None:
        self._batch: WatchBatch | None = None
        self._events: deque[Event] = deque()

    def keep(self, batch: WatchBatch) -> None:
        """Buffer the events of `batch`."""
        self._batch, self._events = batch, deque(batch.events)

    def pop(self) -> Event | None:
        """Remove and return the next event; None if there is none."""
        return self._events.popleft() if self._events else None

    def take(self) -> WatchBatch | None:
        """Remove the unread events and return them as a batch; None if there are none."""
        if self._batch is None or not self._events:
            return None
        rest = replace(self._batch, events=tuple(self._events))
        self._events.clear()
        return rest


PROGRESS_REQUEST = rpc_pb2.WatchRequest(progress_request=rpc_pb2.WatchProgressRequest())
