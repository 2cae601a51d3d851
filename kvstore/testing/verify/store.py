"""The store under test: its clients, and the prefix that a run claims and cleans up."""

import contextlib
import time
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, TypeVar

from kvstore.base.errors import (
    AuthenticationFailed,
    Corrupt,
    LeaseNotFound,
    OutcomeUnknown,
    PermissionDenied,
    RpcError,
    SpaceExceeded,
    TooManyRequests,
    Unavailable,
    UserNameEmpty,
)
from kvstore.client import Client, Timing, prefix
from kvstore.testing.cluster import Cluster
from kvstore.testing.verify.result import CannotVerify

Result = TypeVar("Result")

FATAL = (AuthenticationFailed, UserNameEmpty, PermissionDenied, SpaceExceeded, Corrupt)
"""The refusals that will not end by themselves."""
_RETRY_TIMEOUTS = 3
_RETRY_S = 0.1


class Store:
    """Connections to the members. `opened` creates one."""

    def __init__(
        self,
        clients: Sequence[Client],
        cluster: Cluster | None,
        key_prefix: str,
        timeout_s: float,
    ) -> None:
        """The first of `clients` has all endpoints, and each of the others has one."""
        self.client, *self.members = clients
        self.cluster = cluster
        self.retry_timeout_s = _RETRY_TIMEOUTS * timeout_s
        """How long to wait for what a healthy store does at once."""
        self.leases: set[int] = set()
        """The leases that are still to be revoked."""
        self._prefix = key_prefix
        self._own = f"{key_prefix}{uuid.uuid4().hex[:4]}."
        self._programs = 0

    def new_root(self) -> str:
        """Return an unused prefix, which a late write of an earlier program cannot reach."""
        self._programs += 1
        return f"{self._own}{self._programs}/"

    def revision(self) -> int:
        """Return the current revision.

        Raises:
            CannotVerify: another client has keys under the prefix.
        """
        found = self.persist(
            lambda: self.client.range(prefix(self._prefix), keys_only=True, limit=1000)
        )
        for key in (kv.key.decode(errors="replace") for kv in found.kvs):
            if key.startswith(self._prefix) and not key.startswith(self._own):
                raise CannotVerify(
                    f"another client has written {key!r} under the prefix {self._prefix!r}. "
                    "Choose a --prefix that is empty and that nobody else uses"
                )
        return found.header.revision

    def persist(self, request: Callable[[], Result]) -> Result:
        """Repeat a request until the store responds, or the retry timeout is over."""
        deadline = time.monotonic() + self.retry_timeout_s
        while True:
            try:
                return request()
            except (Unavailable, OutcomeUnknown, TooManyRequests):
                if time.monotonic() > deadline:
                    raise
            time.sleep(_RETRY_S)

    def revoke_leases(self) -> None:
        """Revoke the leases that the programs have left."""
        for lease in sorted(self.leases):
            with contextlib.suppress(LeaseNotFound):
                self.persist(partial(self.client.revoke, lease))
            self.leases.remove(lease)

    def clean_up(self, say: Callable[[str], object]) -> None:
        """Delete the run's keys and leases, or say what is left."""
        try:
            if self.client.range(prefix(self._own), count_only=True).count:
                self.client.delete(prefix(self._own))
            self.revoke_leases()
        except RpcError as error:
            say(f"could not clean up: {error}. Delete the keys that start with {self._own!r}")


@contextlib.contextmanager
def opened(
    target: Cluster | Sequence[str],
    *,
    credentials: Mapping[str, Any],
    key_prefix: str,
    timeout_s: float,
    say: Callable[[str], object],
) -> Iterator[Store]:
    """Connect to every member, and clean up after the block.

    Raises:
        CannotVerify: a member is unreachable, or a request that the block depends on has failed.
    """
    cluster = target if isinstance(target, Cluster) else None
    endpoints = target.endpoints if isinstance(target, Cluster) else target
    if cluster is not None and cluster.user[0] and not any(credentials.values()):
        credentials = {"user": cluster.user[0], "password": cluster.user[1]}
    timing = Timing(timeout_s=timeout_s)
    with contextlib.ExitStack() as stack:
        clients = [
            stack.enter_context(Client(some, **credentials, timing=timing))
            for some in (endpoints, *([endpoint] for endpoint in endpoints))
        ]
        store = Store(clients, cluster, key_prefix, timeout_s)
        cluster_ids = set()
        for endpoint, member in zip(endpoints, store.members, strict=True):
            with _explaining(endpoint, key_prefix):
                cluster_ids.add(member.range(prefix(key_prefix), count_only=True).header.cluster_id)
        if len(cluster_ids) > 1:
            raise CannotVerify("the endpoints belong to different clusters. Give those of one")
        stack.callback(store.clean_up, say)
        with _explaining(",".join(endpoints), key_prefix):
            yield store


@contextlib.contextmanager
def _explaining(where: str, key_prefix: str) -> Iterator[None]:
    try:
        yield
    except (AuthenticationFailed, UserNameEmpty) as error:
        raise CannotVerify(f"{error}. Pass a valid --user and --password") from error
    except PermissionDenied as error:
        raise CannotVerify(
            f"{error}. The user must be allowed to read and write the prefix {key_prefix!r}: "
            "grant that, or choose another --prefix"
        ) from error
    except SpaceExceeded as error:
        raise CannotVerify(
            f"the store is full: {error}. Free some space, then run `kvstorectl alarm disarm`"
        ) from error
    except (Unavailable, OutcomeUnknown) as error:
        raise CannotVerify(
            f"no response from {where}: {error}. Start the cluster (`make cluster`), "
            "or check --endpoints (client URLs, not peer URLs) and the TLS options"
        ) from error
    except RpcError as error:
        raise CannotVerify(f"{where} refuses a request that the test needs: {error}") from error
