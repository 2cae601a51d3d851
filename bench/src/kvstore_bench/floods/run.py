"""Measures the polite client on one cluster: without a flood, and then under each."""

import multiprocessing
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing, suppress
from itertools import cycle

from kvstore.base.errors import TooManyRequests
from kvstore_bench.drivers import Call, Endpoint, LoadFailed
from kvstore_bench.drivers.discarding import DiscardingConnection
from kvstore_bench.floods import catalog
from kvstore_bench.floods.table import FloodLoad, Latency, Row
from kvstore_bench.members import USER, Members

_POLITE_USER = "polite"
_PAUSE_S = 0.002
"""Between two requests of the polite client."""
_SETUP_TIMEOUT_S = 120.0
_WARM_UP_S = 1.0


def measure(
    server: str, members: Members, floods: Sequence[str], *, seconds: float, is_limited: bool
) -> Iterator[Row]:
    """Yield a row without a flood, and one for each flood. Both clients use the leader.

    With `is_limited`, the cluster must have authentication, and the flood's user gets a limit.

    Raises:
        LoadFailed: the keys could not be written, or a flood broke off.
    """
    address = members.endpoints[members.leader()]
    polite, flooder = _limited_users(members, address) if is_limited else [Endpoint(address)] * 2
    _require(polite, catalog.filling_calls())
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        pool.submit(_require, flooder, []).result()  # so that its start disturbs nothing
        yield Row(server, is_limited, catalog.NO_FLOOD, _polite_latencies(polite, seconds), None)
        for name in floods:
            load = pool.submit(_flood, flooder, name, seconds)
            time.sleep(_WARM_UP_S)
            latencies = _polite_latencies(polite, seconds)
            yield Row(server, is_limited, name, latencies, load.result())
            _await_calm(polite)


def _limited_users(members: Members, address: str) -> list[Endpoint]:
    """Return the endpoints of the polite user and of the limited one."""
    with members.client(address) as root:
        root.user_add(_POLITE_USER, members.password)
        root.user_grant_role(_POLITE_USER, USER)
        root.rate_limit_set(
            USER,
            requests_per_s=catalog.LIMIT_REQUESTS_PER_S,
            bytes_per_s=catalog.LIMIT_BYTES_PER_S,
        )
    return [Endpoint(address, token=members.token(address, user)) for user in (_POLITE_USER, USER)]


def _require(endpoint: Endpoint, calls: Sequence[Call]) -> None:
    with closing(DiscardingConnection(endpoint, timeout_s=_SETUP_TIMEOUT_S)) as connection:
        for call in calls:
            connection.start(call)
            if error := connection.finished()[0]:
                raise LoadFailed(f"{call.path} failed: {error}")


def _await_calm(endpoint: Endpoint) -> None:
    """Wait until the writes that a flood has left in the log are applied."""
    deadline = time.monotonic() + _SETUP_TIMEOUT_S
    while time.monotonic() < deadline:
        with suppress(LoadFailed):  # a request times out while it waits behind them
            _require(endpoint, [catalog.POLITE["put"]])
            return
    _require(endpoint, [catalog.POLITE["put"]])


def _flood(endpoint: Endpoint, name: str, seconds: float) -> FloodLoad:
    """Flood for the warm-up and `seconds`."""
    call, ended, refused = catalog.FLOODS[name].call, catalog.OPEN_REQUESTS, 0
    started, cpu_s = time.monotonic(), time.process_time()
    with closing(DiscardingConnection(endpoint, timeout_s=_SETUP_TIMEOUT_S)) as connection:
        while (took_s := time.monotonic() - started) < _WARM_UP_S + seconds:
            for _ in range(ended):
                connection.start(call)
            errors = connection.finished(until=started + _WARM_UP_S + seconds)
            ended = len(errors)
            refused += errors.count(TooManyRequests.message)
            for error in set(errors) - {"", TooManyRequests.message}:
                if "timed out" not in error:
                    raise LoadFailed(f"the flood {name} failed: {error}")
        cores = (time.process_time() - cpu_s) / took_s
        return FloodLoad(connection.transferred_bytes / took_s, refused, cores)


def _polite_latencies(endpoint: Endpoint, seconds: float) -> dict[str, Latency]:
    """Send the polite requests in rotation. One that is open at the end counts with its age."""
    took_ms: dict[str, list[float]] = {name: [] for name in catalog.POLITE}
    failures = dict.fromkeys(catalog.POLITE, 0)
    deadline = time.monotonic() + seconds
    with closing(DiscardingConnection(endpoint, timeout_s=_SETUP_TIMEOUT_S)) as connection:
        for name, call in cycle(catalog.POLITE.items()):
            time.sleep(_PAUSE_S)
            connection.start(call)
            started = time.monotonic()
            if started >= deadline:
                break
            errors = connection.finished(until=deadline)
            took_ms[name].append(1000 * (time.monotonic() - started))
            failures[name] += any(errors)
    return {
        name: _latency(sorted(samples), failures[name])
        for name, samples in took_ms.items()
        if samples
    }


def _latency(sorted_ms: list[float], failures: int) -> Latency:
    count = len(sorted_ms)
    return Latency(sorted_ms[count // 2], sorted_ms[int(count * 0.99)], count, failures)
