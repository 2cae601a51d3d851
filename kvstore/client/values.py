"""Result types. All are immutable, and hold keys and values as `bytes`."""

from collections.abc import Iterator
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Header:
    """A response header: the member that responded, its revision and its Raft term."""

    cluster_id: int
    member_id: int
    revision: int
    """The store's revision at the time of the response; 0 where not applicable."""
    raft_term: int


@dataclass(frozen=True, slots=True)
class KeyValue:
    """A key and its value. `version` counts puts since creation; `lease` is 0 if there is none."""

    key: bytes
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int


@dataclass(frozen=True, slots=True)
class RangeResult:
    """The result of `Client.range` or of a `Get`. It iterates over `kvs`."""

    header: Header
    kvs: tuple[KeyValue, ...]
    more: bool
    """Whether `limit` truncated the result."""
    count: int
    """The number of keys in the range, regardless of `limit` and of revision filters."""

    def __iter__(self) -> Iterator[KeyValue]:
        """Iterate over `kvs`."""
        return iter(self.kvs)

    def __len__(self) -> int:
        """Return the number of keys in `kvs`."""
        return len(self.kvs)

    def __getitem__(self, index: int) -> KeyValue:
        """Return one of `kvs`."""
        return self.kvs[index]

    def __bool__(self) -> bool:
        """Return whether a key was found or, with `count_only`, counted."""
        return bool(self.kvs)


class CountResult(RangeResult):
    """A `RangeResult` of `count_only`. A field for that would show in `astuple` and `asdict`."""

    __slots__ = ()
    __hash__ = RangeResult.__hash__

    def __bool__(self) -> bool:
        """Return whether a key was counted."""
        return self.count > 0

    def __eq__(self, other: object) -> bool:
        """Compare the fields with those of any `RangeResult`."""
        return _plain(self) == _plain(other) if isinstance(other, RangeResult) else NotImplemented

    def __repr__(self) -> str:
        """Return that of a `RangeResult`."""
        return repr(_plain(self))


def _plain(result: RangeResult) -> RangeResult:
    return RangeResult(result.header, result.kvs, result.more, result.count)


@dataclass(frozen=True, slots=True)
class PutResult:
    """The result of `Client.put` or of a `Put`."""

    header: Header
    previous: KeyValue | None
    """The overwritten pair, if there was one and `previous=True` was passed."""


@dataclass(frozen=True, slots=True)
class DeleteResult:
    """The result of `Client.delete` or of a `Delete`. `deleted` is the number of keys."""

    header: Header
    deleted: int
    previous: tuple[KeyValue, ...]
    """The deleted pairs, if `previous=True` was passed."""

    def __bool__(self) -> bool:
        """Return whether a key was deleted."""
        return self.deleted > 0


@dataclass(frozen=True, slots=True)
class TxnResult:
    """The result of `Client.txn` or of a nested `Txn`."""

    header: Header
    succeeded: bool
    """True if all comparisons held and `success` ran; false if `failure` ran."""
    results: tuple["OperationResult", ...]
    """One result per operation of the branch that ran, in order."""

    def __bool__(self) -> bool:
        """Return `succeeded`."""
        return self.succeeded

    def __iter__(self) -> Iterator["OperationResult"]:
        """Iterate over `results`."""
        return iter(self.results)

    def __len__(self) -> int:
        """Return the number of `results`."""
        return len(self.results)

    def __getitem__(self, index: int) -> "OperationResult":
        """Return one of `results`."""
        return self.results[index]


OperationResult = RangeResult | PutResult | DeleteResult | TxnResult


@dataclass(frozen=True, slots=True)
class Event:
    """A put or deletion of one key. `previous` is set if the watch has `previous=True`."""

    is_delete: bool
    kv: KeyValue
    """For a deletion only `key` and `mod_revision` are set."""
    previous: KeyValue | None

    @property
    def is_create(self) -> bool:
        """Whether this event created the key."""
        return not self.is_delete and self.kv.create_revision == self.kv.mod_revision


@dataclass(frozen=True, slots=True)
class WatchBatch:
    """The events of whole revisions. A revision is never split across batches."""

    header: Header
    revision: int
    """No event at or below this revision will follow."""
    events: tuple[Event, ...]
    """Empty in a progress notification."""

    def __iter__(self) -> Iterator[Event]:
        """Iterate over `events`."""
        return iter(self.events)


@dataclass(frozen=True, slots=True)
class GrantedLease:
    """The result of `Client.grant`."""

    lease_id: int
    ttl_s: int
    """The granted TTL, which may be longer than the requested one."""


@dataclass(frozen=True, slots=True)
class LeaseState:
    """The result of `Client.time_to_live`. `keys` is empty unless `keys=True` was passed."""

    lease_id: int
    ttl_s: int
    """The remaining TTL; -1 if the lease does not exist or has expired."""
    granted_ttl_s: int
    keys: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class ClusterMember:
    """A member of the cluster. Learners and read replicas do not vote; read replicas serve."""

    member_id: int
    name: str
    """Empty if the member has never started."""
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]
    is_learner: bool
    is_read_replica: bool = False


@dataclass(frozen=True, slots=True)
class MemberStatus:
    """The status of one member. Sizes are in bytes, and `errors` includes active alarms."""

    header: Header
    version: str
    storage_version: str
    leader: int
    """The leader's member ID; 0 if this member knows of no leader."""
    is_learner: bool
    raft_term: int
    raft_index: int
    raft_applied_index: int
    db_size: int
    db_size_in_use: int
    db_size_quota: int
    errors: tuple[str, ...]
    is_read_replica: bool = False


@dataclass(frozen=True, slots=True)
class KeyspaceHash:
    """A hash that is comparable across members at equal `hash_revision` and `compact_revision`."""

    header: Header
    hash: int
    compact_revision: int
    hash_revision: int


@dataclass(frozen=True, slots=True)
class Alarm:
    """An active alarm, and the member that raised it."""

    member_id: int
    kind: str
    """`NOSPACE` or `CORRUPT`."""
