"""Writes the keys of an import: in one transaction if the server accepts it, else in several.

The server's limits are not known, so they are found by trying: a refused request changes nothing.
Before the first of several transactions, each is sent as the branch that does not run. The server
checks permissions and limits for both branches, so that finds a refusal without writing a key.
"""

import math
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Final, TypeVar

from kvstore.base.errors import (
    Code,
    OutcomeUnknown,
    PermissionDenied,
    RequestRefused,
    RequestTooLarge,
    RpcError,
    SpaceExceeded,
    TooManyOperations,
)
from kvstore.ctl.documents.conversion import Setting
from kvstore.ctl.documents.entries import shown
from kvstore.ctl.documents.env_format import name_of
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.session import text_of

if TYPE_CHECKING:
    from kvstore.client import Client, KeyValue, Operation

_OPERATIONS_MAX: Final = 128
"""The default of --max-txn-ops. It limits the sum of the operations at each level of nesting."""
_BATCH_KEYS_MAX: Final = (_OPERATIONS_MAX // 2) ** 2
_BATCH_BYTES_MAX: Final = 1_000_000
"""Below the default of --max-request-bytes."""
_ATOMIC_BYTES_MAX: Final = 10 * 1024 * 1024
"""The largest import that is tried as one transaction: etcd warns of a higher request limit."""
_PUT_OVERHEAD_BYTES: Final = 12
_SCANS_MAX: Final = 32

Batch = Sequence[Setting]
Result = TypeVar("Result")


class KeyRefused(Exception):
    """The server refuses one key of the import."""

    def __init__(self, setting: Setting, refusal: RequestRefused) -> None:
        cause = refusal.message
        if _is_over_a_limit(refusal):
            cause = f"{len(setting.value)} bytes exceed the server's --max-request-bytes"
        super().__init__(f"line {setting.line}: {shown(setting.key)}: {cause}")
        self.why = refusal.message


def changes(client: "Client", settings: Batch) -> tuple[list[Setting], set[bytes]]:
    """Return the settings that differ from the store, and those of their keys that are new.

    Raises:
        KeyRefused: a key may not be read.
    """
    from kvstore.client import Get, RangeResult

    def read(batch: Batch) -> "list[KeyValue | None]":
        results = client.txn(success=[Get(setting.key) for setting in batch]).results
        ranges = [result.kvs for result in results if isinstance(result, RangeResult)]
        return [kvs[0] if kvs else None for kvs in ranges]

    changed, new = [], set()
    for part in _batches(settings, _OPERATIONS_MAX):
        for batch, stored in _accepted(part, read):
            for setting, kv in zip(batch, stored, strict=True):
                if kv is None:
                    changed.append(setting)
                    new.add(setting.key)
                elif kv.value != setting.value:
                    changed.append(setting._replace(is_leased=kv.lease != 0))
    return changed, new


def exported_from(client: "Client", prefix: bytes, keys: set[bytes]) -> dict[bytes, list[bytes]]:
    """Map each of `keys` to the stored keys that `export PREFIX --format env` gives its name."""
    from kvstore.client import prefix as keys_with

    # A name and its key agree up to the first underscore, except for names with an added one.
    names = [key.removeprefix(prefix) for key in keys]
    stems = {name.partition(b"_")[0] for name in names if b"_" in name}
    if len(stems) > _SCANS_MAX or stems & {b"", b"base64"}:
        stems = {b""}
    originals: dict[bytes, list[bytes]] = {}
    for stem in stems:
        if any(stem != other and stem.startswith(other) for other in stems):
            continue
        try:
            for kv in client.scan(keys_with(prefix + stem), keys_only=True):
                if (key := prefix + name_of(kv.key.removeprefix(prefix)).encode()) in keys:
                    originals.setdefault(key, []).append(kv.key)
        except PermissionDenied:
            continue  # a user who may not list these keys has not exported them either
    return originals


def checked_batches(client: "Client", settings: Batch) -> list[Batch]:
    """Split `settings` into transactions that the server accepts, without writing a key.

    Raises:
        KeyRefused: a key may not be written, or is too large.
    """

    def rehearse(batch: Batch) -> None:
        # The request is logged, so it has the values' lengths but not their content.
        blank = [setting._replace(value=bytes(len(setting.value))) for setting in batch]
        client.txn(failure=_puts(blank))

    parts = _batches(settings, _BATCH_KEYS_MAX)
    return [batch for part in parts for batch, _ in _accepted(part, rehearse)]


def put_all(client: "Client", settings: Batch, is_interrupted: Callable[[], bool]) -> None:
    """Write `settings`, checking `is_interrupted` between transactions.

    Raises:
        KeyRefused: nothing was written.
        Stop: the message says which keys were written, which were not, and which may have been.
    """
    if not settings or _put_atomically(client, settings):
        return
    try:
        _check_quota(client, settings)
        batches = checked_batches(client, settings)
    except RpcError as error:
        raise _stopped(error, settings, written=0, unknown=0) from error
    written = 0
    for batch in batches:
        if is_interrupted():
            raise Stop(Exit.INTERRUPTED, f"interrupted\n{_report(settings, written, 0)}")
        try:
            client.txn(success=_puts(batch))
        except RpcError as error:
            unknown = len(batch) if isinstance(error, OutcomeUnknown) else 0
            raise _stopped(error, settings, written=written, unknown=unknown) from error
        written += len(batch)


def _put_atomically(client: "Client", settings: Batch) -> bool:
    """Try to write all keys in one transaction. Return False if nothing was written."""
    if sum(map(_size, settings)) > _ATOMIC_BYTES_MAX:
        return False
    try:
        client.txn(success=_puts(settings))
    except RpcError as error:
        if _depends_on_the_keys(error):
            return False
        unknown = len(settings) if isinstance(error, OutcomeUnknown) else 0
        raise _stopped(error, settings, written=0, unknown=unknown) from error
    return True


def _check_quota(client: "Client", settings: Batch) -> None:
    """Refuse an import that cannot fit: running into the quota stops everybody's writes."""
    from kvstore.client import calls

    try:
        status = client.exchange(calls.status())
    except PermissionDenied:
        return  # some versions of etcd show the status only to root
    size, free_bytes = sum(map(_size, settings)), status.dbSizeQuota - status.dbSizeInUse
    if status.dbSizeQuota > 0 and size > free_bytes:
        raise Stop(
            Exit.ERROR,
            f"the import needs at least {size} bytes, but the quota leaves {max(free_bytes, 0)}\n"
            + _report(settings, 0, 0),
            why=SpaceExceeded.message,
        )


def _stopped(error: RpcError, settings: Batch, *, written: int, unknown: int) -> Stop:
    message = f"{text_of(error)}\n{_report(settings, written, unknown)}"
    return Stop(Exit.ERROR, message, why=error.message)


def _report(settings: Batch, written: int, unknown: int) -> str:
    """Describe an import whose first `written` keys were put, and the next `unknown` perhaps."""
    if not written and not unknown:
        return "Nothing was written."
    parts = {
        "written": settings[:written],
        "unknown (all or none)": settings[written : written + unknown],
        "not written": settings[written + unknown :],
    }
    return "\n".join(
        [
            f"Of the {len(settings)} keys to put, in the order of the file:",
            *(f"  {state}: {_span(part)}" for state, part in parts.items() if part),
            "Run the import again to finish it; --dry-run lists the keys that still differ.",
        ]
    )


def _span(batch: Batch) -> str:
    first, last = (f"{shown(end.key)} (line {end.line})" for end in (batch[0], batch[-1]))
    return f"1 key, {first}" if len(batch) == 1 else f"{len(batch)} keys, {first} to {last}"


def _accepted(batch: Batch, send: Callable[[Batch], Result]) -> Iterator[tuple[Batch, Result]]:
    """Send `batch`, halving whatever is refused; yield the accepted parts with their results.

    Raises:
        KeyRefused: a single key is refused.
    """
    try:
        result = send(batch)
    except RequestRefused as refusal:
        if not _depends_on_the_keys(refusal):
            raise
        if len(batch) == 1:
            raise KeyRefused(batch[0], refusal) from refusal
    else:
        yield batch, result
        return
    half = len(batch) // 2
    yield from _accepted(batch[:half], send)
    yield from _accepted(batch[half:], send)


def _depends_on_the_keys(error: RpcError) -> bool:
    return isinstance(error, PermissionDenied) or _is_over_a_limit(error)


def _is_over_a_limit(error: RpcError) -> bool:
    # gRPC rejects a much larger request before the server's own check sees it.
    return isinstance(error, TooManyOperations | RequestTooLarge) or (
        error.code is Code.RESOURCE_EXHAUSTED and "larger than max" in error.message
    )


def _batches(settings: Batch, keys_max: int) -> Iterator[Batch]:
    start, size = 0, 0
    for position, setting in enumerate(settings):
        size += _size(setting)
        if position > start and (position - start == keys_max or size > _BATCH_BYTES_MAX):
            yield settings[start:position]
            start, size = position, _size(setting)
    if settings:
        yield settings[start:]


def _size(setting: Setting) -> int:
    return len(setting.key) + len(setting.value) + _PUT_OVERHEAD_BYTES


def _puts(batch: Batch) -> "list[Operation]":
    """Return the operations for `batch`. Nested as n groups of n, they count as only 2n."""
    from kvstore.client import Put, Txn

    puts: list[Operation] = [Put(item.key, item.value, keep_lease=item.is_leased) for item in batch]
    if len(puts) <= _OPERATIONS_MAX:
        return puts
    group = math.isqrt(len(puts) - 1) + 1
    return [Txn(success=puts[start : start + group]) for start in range(0, len(puts), group)]
