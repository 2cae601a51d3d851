"""PyTorch's `Store` and `RendezvousBackend` interfaces, implemented by a `Job`."""

import math
import os
import weakref
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from datetime import timedelta
from typing import Self

from torch.distributed import DistNetworkError, DistStoreError, Store
from torch.distributed.elastic.rendezvous import (
    RendezvousClosedError,
    RendezvousConnectionError,
    RendezvousHandler,
    RendezvousParameters,
    dynamic_rendezvous,
)

from kvstore.base.errors import KvstoreError, LeaseNotFound, RequestRefused
from kvstore.client import Client
from kvstore.client.keys import Text
from kvstore.torchrun import options
from kvstore.torchrun.job import Job, KeyMissing


def create_handler(parameters: RendezvousParameters) -> RendezvousHandler:
    """Return the handler for `--rdzv-backend=kvstore`.

    Raises:
        RendezvousClosedError: a job with this ID has finished recently.
        RendezvousConnectionError: the cluster is unreachable, or rejects the user.
    """
    given = options.parse(parameters.endpoint, parameters.config, os.environ)
    # PyTorch publishes the address of a shared TCPStore only in the first round, so a node that
    # joins later would wait for it in vain. Without sharing, every round publishes an address.
    os.environ.setdefault("TORCH_DISABLE_SHARE_RDZV_TCP_STORE", "1")
    client = Client(**given.client)
    try:
        job = Job(client, parameters.run_id, prefix=given.prefix, ttl_s=given.ttl_s)
        handler = dynamic_rendezvous.create_handler(JobStore(job), Backend(job), parameters)
        # Checked before joining, or repeated attempts would keep a finished job's keys forever.
        if handler.is_closed():
            raise RendezvousClosedError(  # noqa: TRY301
                f"the job {parameters.run_id!r} has finished: choose another --rdzv-id, "
                f"wait until its keys expire, or delete those with the prefix {job.prefix}"
            )
        with _translated(job, RendezvousConnectionError, RendezvousConnectionError):
            job.join(after_leaving=client.close)
    except BaseException:
        client.close()
        raise
    return handler


def create_store(client: Client, name: str, *, prefix: str, ttl_s: int) -> "JobStore":
    """Return a store that is independent of any rendezvous."""
    job = Job(client, name, prefix=prefix, ttl_s=ttl_s)
    with _translated(job, DistStoreError, DistNetworkError):
        job.join()
    return JobStore(job)


class Backend(dynamic_rendezvous.RendezvousBackend):
    """Holds the state of a rendezvous. A token is the state's revision."""

    name = "kvstore"

    def __init__(self, job: Job) -> None:
        self._job = job

    def get_state(self) -> tuple[bytes, int] | None:
        """Return the state and its token, or None if there is none."""
        with _translated(self._job, RendezvousConnectionError, RendezvousConnectionError):
            return self._job.state()

    def set_state(self, state: bytes, token: object = None) -> tuple[bytes, int, bool] | None:
        """Replace the state if `token` is current; return the state, its token, and if so."""
        revision = 0 if token is None else token if isinstance(token, int) else -1
        with _translated(self._job, RendezvousConnectionError, RendezvousConnectionError):
            return self._job.swap_state(state, revision)


class JobStore(Store):
    """A store with the behavior of `TCPStore`, without its queues.

    It leaves the job when it is garbage collected. Timeouts and rejected requests raise
    `DistStoreError`, and an outage raises `DistNetworkError`.
    """

    def __init__(self, job: Job) -> None:
        super().__init__()
        self._job = job
        weakref.finalize(self, job.leave).atexit = False  # the process is ending anyway

    def set(self, key: str, value: Text) -> None:
        """Write a key."""
        self.multi_set([key], [value])

    def multi_set(self, keys: Sequence[str], values: Sequence[Text]) -> None:
        """Write several keys, not necessarily atomically."""
        with self._errors():
            self._job.set(list(zip(keys, values, strict=True)))

    def get(self, key: str) -> bytes:
        """Wait for a key, and return its value."""
        return self.multi_get([key])[0]

    def multi_get(self, keys: Sequence[str]) -> list[bytes]:
        """Wait for several keys, and return their values."""
        with self._errors():
            return self._job.get(keys, _seconds(self.timeout))

    def wait(self, keys: Sequence[str], timeout: timedelta | None = None) -> None:
        """Wait for several keys."""
        with self._errors():
            self._job.get(keys, _seconds(self.timeout if timeout is None else timeout))

    def check(self, keys: Sequence[str]) -> bool:
        """Return whether all keys exist."""
        with self._errors():
            return self._job.has(keys)

    def add(self, key: str, amount: int) -> int:
        """Add to a counter, and return its new value."""
        with self._errors():
            return self._job.add(key, amount)

    def append(self, key: str, value: Text) -> None:
        """Append to a value."""
        with self._errors():
            self._job.append(key, value)

    def compare_set(self, key: str, expected_value: Text, desired_value: Text) -> bytes:
        """Replace a value if it is the expected one, and return the resulting value."""
        with self._errors():
            return self._job.compare_set(key, expected_value, desired_value)

    def delete_key(self, key: str) -> bool:
        """Delete a key, and return whether it existed."""
        with self._errors():
            return self._job.delete(key)

    def num_keys(self) -> int:
        """Return the number of keys."""
        with self._errors():
            return self._job.count()

    def list_keys(self) -> list[str]:
        """Return all keys."""
        with self._errors():
            return self._job.keys()

    def has_extended_api(self) -> bool:
        """Return True: `append`, `multi_get` and `multi_set` are implemented."""
        return True

    def clone(self) -> Self:
        """Return this store, which is thread-safe."""
        return self

    # Wrappers in C++, such as PrefixStore, call these two by their C++ names.
    deleteKey = delete_key  # noqa: N815
    getNumKeys = num_keys  # noqa: N815

    def _errors(self) -> AbstractContextManager[None]:
        return _translated(self._job, DistStoreError, DistNetworkError)


@contextmanager
def _translated(job: Job, refused: type[Exception], outage: type[Exception]) -> Iterator[None]:
    """Raise the exceptions that PyTorch handles instead of ours."""
    try:
        yield
    except LeaseNotFound as error:
        raise refused(
            f"the keys under {job.prefix} have expired, because no node renewed them: "
            "restart the job, with a larger ttl if its nodes were suspended"
        ) from error
    except RequestRefused as error:
        raise refused(f"the cluster rejected a request for {job.prefix}: {error}") from error
    except KeyMissing as error:
        raise refused(f"{error}, under {job.prefix}") from error
    except KvstoreError as error:
        raise outage(
            f"the cluster that holds {job.prefix} is unavailable: {error}; "
            "check its endpoints and TLS settings with `kvstorectl endpoint health`"
        ) from error


def _seconds(timeout: timedelta) -> float:
    return timeout.total_seconds() or math.inf  # in PyTorch, 0 means no timeout
