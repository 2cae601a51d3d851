"""The requests with which `verify` and `chaos` test a store: keys, leases, locks and watches.

An `Action` is plain data, and is valid after any other, so every part of a program is a program.
No value is written twice, so each names the request that wrote it.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum, auto
from typing import TypeVar

from kvstore.client import (
    Delete,
    Get,
    ModRevision,
    Operation,
    Put,
    RangeResult,
    Value,
    Version,
    Watch,
    prefix,
)
from kvstore.client.leasing import new_lease_id
from kvstore.testing.recording import RecordingClient

Option = TypeVar("Option")

KEY_COUNT = 12
VARIANTS = 12
_LOCK_TRIES = 4
_PAST_REVISIONS = 3
SHORT_TTL_S = 2
LONG_TTL_S = 60
_LOCKS = 2


class Kind(StrEnum):
    """What an action does."""

    PUT = auto()
    GET = auto()
    LIST = auto()
    LIST_PAST = auto()
    GET_SERIALIZABLE = auto()
    COMPARE_AND_SET = auto()
    TRANSFER = auto()
    DELETE = auto()
    DELETE_ALL = auto()
    LEASE = auto()
    SHORT_LEASE = auto()
    PUT_LEASED = auto()
    RENEW = auto()
    TIME_TO_LIVE = auto()
    REVOKE = auto()
    LOCK = auto()
    UNLOCK = auto()
    WATCH = auto()
    PROGRESS = auto()


KEY_WEIGHTS: Mapping[Kind, int] = {
    Kind.PUT: 30,
    Kind.GET: 24,
    Kind.LIST: 8,
    Kind.LIST_PAST: 4,
    Kind.GET_SERIALIZABLE: 6,
    Kind.COMPARE_AND_SET: 14,
    Kind.TRANSFER: 7,
    Kind.DELETE: 6,
    Kind.DELETE_ALL: 1,
}


@dataclass(frozen=True, slots=True)
class Action:
    """One request, or a few related ones."""

    kind: Kind
    key: int = 0
    variant: int = 0
    """Chooses among the request's options."""

    def choose(self, options: Sequence[Option]) -> Option:
        """Return the option of this variant."""
        return options[self.variant % len(options)]


class Actor:
    """Performs the actions of one client, and remembers what it has read and what it holds."""

    def __init__(
        self, name: str, client: Callable[[], RecordingClient], *, root: str = "", revision: int = 1
    ) -> None:
        """`client` is called for each request. All keys start with `root`, empty at `revision`."""
        self.revision = revision
        """The latest revision that it knows of."""
        self.watches: list[Watch] = []
        """The open watches, for the caller to read and close."""
        self.short_leases: list[int] = []
        """The leases that it leaves to expire."""
        self._name = name
        self._client = client
        self._root = root
        self._keys = prefix(f"{root}k/")
        self._first_revision = revision
        self._values = 0
        self._known: dict[str, int] = {}
        """The last mod revision read for each key."""
        self._lease = 0
        self._is_revoked = False
        self._held: tuple[str, str] | None = None
        """The name of its lock, and the value that it has put there."""

    def perform(self, action: Action) -> None:
        """Send the action's requests.

        Raises:
            RpcError: one failed. It is recorded.
        """
        getattr(self, f"_do_{action.kind}")(action)

    # --- keys

    def put_all(self) -> int:
        """Write all keys that can be watched, and return the revision."""
        puts = [Put(self._key(number), self._new_value()) for number in range(KEY_COUNT)]
        return self._client().txn(success=puts).header.revision

    def _key(self, number: int) -> str:
        return f"{self._root}k/{number % KEY_COUNT}"

    def _new_value(self) -> str:
        self._values += 1
        return f"{self._name}.{self._values}"

    def _learn(self, result: RangeResult) -> None:
        self.revision = max(self.revision, result.header.revision)
        for kv in result.kvs:
            self._known[kv.key.decode(errors="replace")] = kv.mod_revision

    def _do_put(self, action: Action) -> None:
        previous = action.choose((False, False, True))
        result = self._client().put(self._key(action.key), self._new_value(), previous=previous)
        self.revision = result.header.revision

    def _do_get(self, action: Action) -> None:
        self._learn(self._client().range(self._key(action.key)))

    def _do_get_serializable(self, action: Action) -> None:
        self._client().get(self._key(action.key), serializable=True)

    def _do_list(self, action: Action) -> None:
        self._learn(self._client().range(self._keys, limit=action.choose((0, 0, 2))))

    def _do_list_past(self, action: Action) -> None:
        last = self.revision - action.choose((0, 1, 10, 50))
        for revision in range(last, last - _PAST_REVISIONS, -1):
            self._client().range(self._keys, revision=max(self._first_revision, revision))

    def _do_compare_and_set(self, action: Action) -> None:
        key = self._key(action.key)
        result = self._client().txn(
            compare=[ModRevision(key) == self._known.get(key, 0)],
            success=[Put(key, self._new_value())],
            failure=[Get(key)],
        )
        for inner in result.results:
            if isinstance(inner, RangeResult):
                self._learn(inner)

    def _do_transfer(self, action: Action) -> None:
        """Write two keys, delete a third, and read all keys, in one transaction."""
        stride = action.choose((1, 2, 5, 7))
        operations: list[Operation] = [
            Put(self._key(action.key), self._new_value()),
            Delete(self._key(action.key + stride)),
            Put(self._key(action.key + 2 * stride), self._new_value()),
            Get(self._keys),
        ]
        self._client().txn(success=operations)

    def _do_delete(self, action: Action) -> None:
        self._client().delete(self._key(action.key), previous=action.choose((False, False, True)))

    def _do_delete_all(self, _: Action) -> None:
        self._client().delete(self._keys)

    # --- leases

    def grant(self, ttl_s: int) -> int:
        """Make a new lease the current one, and return the TTL that the store has granted."""
        granted = self._client().grant(ttl_s, lease_id=new_lease_id())
        self._lease, self._is_revoked = granted.lease_id, False
        return granted.ttl_s

    def attach(self) -> None:
        """Put the actor's own key on the current lease."""
        self._client().put(f"{self._root}l/{self._name}", self._new_value(), lease=self._lease)

    def renew(self, lease: int = 0) -> bool:
        """Renew a lease, by default the current one, and return whether it still exists."""
        return self._client().keep_alive_once(lease or self._lease) > 0

    def _need_lease(self, action: Action) -> None:
        if not self._lease or self._is_revoked:
            self._do_lease(action)

    def _do_lease(self, _: Action) -> None:
        self.grant(LONG_TTL_S)
        self.attach()

    def _do_short_lease(self, _: Action) -> None:
        lease = self._client().grant(SHORT_TTL_S, lease_id=new_lease_id()).lease_id
        self.short_leases.append(lease)
        value = self._new_value()
        self._client().put(f"{self._root}short/{value}", value, lease=lease)

    def _do_put_leased(self, action: Action) -> None:
        self._need_lease(action)
        self._client().put(self._key(action.key), self._new_value(), lease=self._lease)

    def _do_renew(self, _: Action) -> None:
        if self._lease:  # also a revoked one, which must stay gone
            self.renew()

    def _do_time_to_live(self, _: Action) -> None:
        if self._lease:
            self._client().time_to_live(self._lease)

    def _do_revoke(self, action: Action) -> None:
        self._need_lease(action)
        self._is_revoked = True
        self._client().revoke(self._lease)
        self._client().get(f"{self._root}l/{self._name}")

    # --- locks: a leased key that only one transaction can create

    def lock(self, number: int) -> bool:
        """Try to acquire a lock with the current lease."""
        name, mine, lease = f"{self._root}lock/{number % _LOCKS}", self._new_value(), self._lease

        def acquire() -> int | None:
            result = self._client().txn([Version(name) == 0], [Put(name, mine, lease=lease)])
            return result.header.revision if result.succeeded else None

        is_acquired = self._client().lock(name, acquire, lease=lease)
        self._held = (name, mine) if is_acquired else None
        return is_acquired

    def _do_lock(self, action: Action) -> None:
        self._do_unlock(action)
        self._need_lease(action)
        for _ in range(_LOCK_TRIES):
            if self.lock(action.key):
                break

    def _do_unlock(self, _: Action) -> None:
        if self._held is not None:
            (name, mine), self._held = self._held, None
            client = self._client()
            client.unlock(name, lambda: client.txn([Value(name) == mine], [Delete(name)]))

    # --- watches

    def _do_watch(self, action: Action) -> None:
        back = action.choose((None, 0, 5, 50))
        start = 0 if back is None else max(self._first_revision, self.revision - back) + 1
        shape = ("all", "all", "all", "key", "puts", "deletes")[action.key % 6]
        watch = self._client().watch(
            self._key(action.key) if shape == "key" else self._keys,
            start_revision=start,
            previous=action.choose((False, True, True)),
            no_deletes=shape == "puts",
            no_puts=shape == "deletes",
        )
        self.watches.append(watch.__enter__())

    def _do_progress(self, _: Action) -> None:
        for watch in self.watches:
            watch.request_progress()
