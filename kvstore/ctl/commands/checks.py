"""The `check perf` and `check datascale` commands: write throughput and memory use.

The loads, thresholds and output match etcdctl's. One Python process sends only a few thousand
writes per second, which is below the rates of the l and xl loads.
"""

import asyncio
import contextlib
import statistics
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable, Coroutine
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import click

from kvstore.base.errors import RpcError
from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoGroup, get_session
from kvstore.ctl.go_text import quoted
from kvstore.ctl.session import Session, metrics_of, text_of, write

if TYPE_CHECKING:
    from kvstore.client import AsyncClient

DURATION_S = 60
_SLOWEST_S = 0.5
_DEVIATION_S = 0.1
_SHARE_OF_RATE = 0.9
_CLEANUP_S = 30.0
_VALUE_BYTES = 1024
_DATA_BYTES = 512
_MEMORY = "process_resident_memory_bytes"
_ALIASES = {"small": "s", "medium": "m", "large": "l", "xLarge": "xl"}
_PERF = {"s": (150, 50), "m": (1000, 200), "l": (8000, 500), "xl": (15000, 1000)}
"""Writes per second and number of clients, by load."""
_DATASCALE = {
    "s": (10_000, 50),
    "m": (100_000, 200),
    "l": (1_000_000, 500),
    "xl": (3_000_000, 1000),
}
"""Number of keys and of clients, by load."""


@dataclass(slots=True)
class Results:
    """The latencies and errors of a load test's writes."""

    seconds: list[float] = field(default_factory=list)
    errors: Counter[str] = field(default_factory=Counter)
    total_s: float = 0.0


def _writes_keys(prefix: str) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """Add the options that both commands share. `prefix` is the default key prefix."""

    def decorated(command: Callable[..., None]) -> Callable[..., None]:
        for add in (
            click.pass_context,
            click.option("--auto-defrag", is_flag=True, help="Defragment after the test"),
            click.option("--auto-compact", is_flag=True, help="Compact after the test"),
            click.option("--prefix", default=prefix, help="Prefix of the test's keys"),
            click.option("--load", default="s", help="Size of the load: s, m, l or xl"),
            click.argument("words", nargs=-1, metavar=""),
        ):
            command = add(command)
        return command

    return decorated


@click.group(
    cls=GoGroup,
    help="Run load tests against the cluster.\n\n"
    "For consistency, `kvstore verify` tests a cluster, and `kvstore check` a recorded history.",
)
def check() -> None: ...


@check.command(
    help="Check write throughput and latency for 60 seconds", epilog="check perf --load m"
)
@_writes_keys("/etcdctl-check-perf/")
def perf(  # noqa: PLR0913 - etcdctl's flags
    context: click.Context,
    words: tuple[str, ...],
    *,
    load: str,
    prefix: str,
    auto_compact: bool,
    auto_defrag: bool,
) -> None:
    del words
    rate, clients = _of_load(_PERF, load)
    session = get_session(context)
    _refuse_leftovers(session, prefix)
    results = asyncio.run(_perf(session, prefix, rate=rate, clients=clients))
    _clean_up(session, prefix, compacts=auto_compact, defragments=auto_defrag)
    verdict, lines = evaluate(results, rate)
    for line in lines:
        write(line)
    if not verdict:
        raise Stop(Exit.ERROR)


def evaluate(results: Results, rate: int) -> tuple[bool, list[str]]:
    """Return whether the cluster passes, and what to print."""
    lines = []
    if results.errors:
        lines.append("FAIL: too many errors")
        lines += [f"FAIL: ERROR({text}) -> {count}" for text, count in results.errors.items()]
    reached = len(results.seconds) / results.total_s if results.total_s else 0.0
    slowest = max(results.seconds, default=0.0)
    deviation = statistics.pstdev(results.seconds) if results.seconds else 0.0
    is_fast = reached / rate > _SHARE_OF_RATE
    word = "PASS: Throughput is" if is_fast else "FAIL: Throughput too low:"
    lines.append(f"{word} {int(reached) + 1} writes/s")
    is_even = slowest <= _SLOWEST_S
    word = "PASS: Slowest request took" if is_even else "Slowest request took too long:"
    lines.append(f"{word} {slowest:f}s")
    is_steady = deviation <= _DEVIATION_S
    lines.append(f"{'PASS: Stddev is' if is_steady else 'Stddev too high:'} {deviation:f}s")
    passes = is_fast and is_even and is_steady and not results.errors
    return passes, [*lines, "PASS" if passes else "FAIL"]


@check.command(
    help="Measure how much memory the first endpoint needs for a data set",
    epilog="check datascale --load s",
)
@_writes_keys("/etcdctl-check-datascale/")
def datascale(  # noqa: PLR0913 - etcdctl's flags
    context: click.Context,
    words: tuple[str, ...],
    *,
    load: str,
    prefix: str,
    auto_compact: bool,
    auto_defrag: bool,
) -> None:
    del words
    keys, clients = _of_load(_DATASCALE, load)
    session = get_session(context)
    _refuse_leftovers(session, prefix)
    before = _memory(session, "before")
    write(
        f"Start data scale check for work load [{keys} key-value pairs, {2 * _DATA_BYTES} bytes "
        f"per key-value, {clients} concurrent clients]."
    )
    results = asyncio.run(_fill(session, prefix, keys=keys, clients=clients))
    after = _memory(session, "after")
    _clean_up(session, prefix, compacts=auto_compact, defragments=auto_defrag)
    if results.errors:
        write("FAIL: too many errors")
        for text, count in results.errors.items():
            write(f"FAIL: ERROR({text}) -> {count}")
        raise Stop(Exit.ERROR)
    used = (after - before) / 2**20
    write(f"PASS: Approximate system memory used : {used:.2f} MB.")


def _of_load(loads: dict[str, tuple[int, int]], name: str) -> tuple[int, int]:
    load = loads.get(_ALIASES.get(name, name))
    if load is None:
        raise Stop(Exit.BAD_FEATURE, f"unknown load option {name}")
    return load


def _refuse_leftovers(session: Session, prefix: str) -> None:
    from kvstore.client import prefix as keys_of

    with session.client() as client:
        if client.range(keys_of(prefix), limit=1).kvs:
            raise Stop(
                Exit.INVALID_INPUT,
                f"prefix {quoted(prefix)} has keys. "
                f"Delete with 'etcdctl del --prefix {prefix}' first",
            )


def _clean_up(session: Session, prefix: str, *, compacts: bool, defragments: bool) -> None:
    from kvstore.client import prefix as keys_of

    with session.client() as client:
        try:
            deleted = client.within(_CLEANUP_S).delete(keys_of(prefix))
            if compacts:
                client.within(_CLEANUP_S).compact(deleted.header.revision, physical=True)
        except RpcError as error:
            write(f"FAIL: Cleanup failed during key deletion: ERROR({text_of(error)})")
            return
    for name in session.settings.endpoints if defragments else ():
        with session.admin(name) as admin:
            admin.defragment(name)
        write(f"Finished defragmenting etcd member[{name}]")


@contextlib.asynccontextmanager
async def _connected(session: Session, count: int) -> "AsyncIterator[list[AsyncClient]]":
    """Yield `count` clients, each with its own connection."""
    from kvstore.client import AsyncClient

    async with contextlib.AsyncExitStack() as stack:
        yield [
            await stack.enter_async_context(AsyncClient(**session.client_arguments()))
            for _ in range(count)
        ]


async def _perf(session: Session, prefix: str, *, rate: int, clients: int) -> Results:
    """Write at a fixed rate, or more slowly under back-pressure."""
    value = bytes(_VALUE_BYTES)
    waiting: asyncio.Queue[bytes | None] = asyncio.Queue(clients)
    started = time.monotonic()

    async def offer() -> None:
        with click.progressbar(length=DURATION_S, label="writing") as bar:
            for number in range(rate * DURATION_S):
                due_s = number / rate - (time.monotonic() - started)
                if due_s > 0:
                    await asyncio.sleep(due_s)
                if time.monotonic() - started >= DURATION_S:
                    break
                await waiting.put(f"{prefix}{number:0256d}".encode())
                if number % rate == 0:
                    bar.update(1)

    return await _run_writers(session, waiting, offer(), value, clients)


async def _fill(session: Session, prefix: str, *, keys: int, clients: int) -> Results:
    waiting: asyncio.Queue[bytes | None] = asyncio.Queue(clients)

    async def offer() -> None:
        with click.progressbar(length=keys, label="writing") as bar:
            for number in range(keys):
                await waiting.put(f"{prefix}{number:0{_DATA_BYTES}d}".encode())
                bar.update(1)

    return await _run_writers(session, waiting, offer(), bytes(_DATA_BYTES), clients)


async def _run_writers(
    session: Session,
    waiting: "asyncio.Queue[bytes | None]",
    offer: Coroutine[object, object, None],
    value: bytes,
    clients: int,
) -> Results:
    """Put every key that `offer` enqueues, using all clients, until `offer` finishes."""
    results = Results()

    async def put_all(client: "AsyncClient") -> None:
        while (key := await waiting.get()) is not None:
            started = time.monotonic()
            try:
                await client.put(key, value)
            except RpcError as error:
                results.errors[text_of(error)] += 1
            else:
                results.seconds.append(time.monotonic() - started)

    async with _connected(session, clients) as connected, asyncio.TaskGroup() as tasks:
        for client in connected:
            tasks.create_task(put_all(client))
        started = time.monotonic()
        await offer
        for _ in connected:
            await waiting.put(None)
    results.total_s = time.monotonic() - started
    return results


def _memory(session: Session, when: str) -> float:
    """Return the resident memory of the first endpoint's process, in bytes."""
    settings = session.settings
    try:
        metrics = metrics_of(settings, settings.endpoints[0], settings.command_timeout_s)
        if _MEMORY in metrics:
            return metrics[_MEMORY]
    except OSError as error:
        write(f"fetch error: {error}")
    write(f"FAIL: Could not read {_MEMORY} {when} the put operations.")
    raise Stop(Exit.ERROR)
