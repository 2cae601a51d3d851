"""Measures one cell on one cluster: loads the keys, runs the loop, and samples resource usage."""

import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from functools import partial
from itertools import count, islice, repeat

from kvstore.wire.pb import rpc_pb2
from kvstore_bench.drivers import Call, Endpoint, Load, LoadFailed, Loop, own_client
from kvstore_bench.drivers.etcd_benchmark import EtcdBenchmark
from kvstore_bench.drivers.watchers import Watchers
from kvstore_bench.members import Members
from kvstore_bench.paging import read_pages
from kvstore_bench.reference import benchmark_program
from kvstore_bench.updates import Updates
from kvstore_bench.usage import anonymous_mib, cpu_since, cpu_time_s, written_bytes
from kvstore_bench.workload import Driver, Shape, To, Workload, call_of, load_workloads, request_of

HISTORY_BYTES_MAX = 4 * 1024**3
CPU_MARGIN_S = 0.1
_SETUP_S = 0.3
"""The time the load generator needs to encode its requests and to connect."""

_SAMPLE = 20
"""The number of responses that are verified before measuring."""
PUTS_PER_TXN = 100
TXN_BYTES = 60_000
"""Stays below the initial HTTP/2 flow-control window of 65,535 bytes."""
TXNS_PER_CALL = 1000
"""Transactions per driver call, each of which has a timeout."""
FILLING_TIMEOUT_S = 120.0
RESTART_TIMEOUT_S = 300.0
_RETRY_INTERVAL_S = 0.005


@dataclass(frozen=True, slots=True, kw_only=True)
class Measurement:
    """The results of a load, and the servers' resource usage."""

    load: Load
    server_cpu_us: float
    """CPU time per operation, user and system, summed over all members."""
    server_cores: float
    """The average number of cores that all members used together."""
    anonymous_mib: float
    """Anonymous memory of all members at the end, which excludes the page cache."""
    disk_bytes: float
    """Bytes written per operation, over all members. The kernel counts whole folios."""
    beside_rate: float = 0.0
    """Throughput of the background workload."""
    watchers_behind_ms: float = 0.0
    """The time from the end of the load until all watchers had caught up."""
    data_mib: float = 0.0
    """The disk space that the data directories of all members occupy."""
    quota_bytes: float = 0.0
    """The quota divided by the number of keys that fit into it."""


class Server:
    """A running cluster, with its name in the report."""

    def __init__(self, name: str, members: Members) -> None:
        self.name = name
        self._members = members
        self._filled: set[tuple[bytes, int]] = set()
        """Key sets that are already stored, as first key and number of keys."""
        self._updates: dict[str, Updates] = {}
        """The state of each `UPDATE` workload, by name."""
        self._seeds = count(1)
        """Both clusters get the same requests, and each round gets new ones."""

    def endpoint(self, to: To) -> str:
        """Return the address of the current leader, or of a follower."""
        leader = self._members.leader()
        endpoints = self._members.endpoints
        return endpoints[leader if to is To.LEADER else (leader + 1) % len(endpoints)]

    def prepare(self, workload: Workload) -> None:
        """Store the keys of the workload and its background workload, and verify some responses."""
        if workload.beside:
            self.prepare(load_workloads()[workload.beside])
        leader = self._connect_to(self.endpoint(To.LEADER), workload)
        if (keys := (workload.key(0), workload.keys)) not in self._filled:
            fill(leader, workload)
            self._filled.add(keys)
        if workload.shape is Shape.UPDATE:
            updates = self._updates[workload.name] = Updates(workload)
            own_client.send_all(leader, updates.begin(0, once=True), 64)
        else:
            check_responses(leader, workload)

    def compact_if_large(self) -> None:
        """Compact the store if its history has grown large, so that it stays below its quota."""
        with self._members.client(self.endpoint(To.LEADER)) as client:
            status = client.status()
            if status.db_size_in_use > HISTORY_BYTES_MAX:
                client.compact(status.header.revision, physical=True)

    def measure(self, workload: Workload, *, warm_up_s: float, seconds: float) -> Measurement:
        """Measure one cell once.

        Raises:
            LoadFailed: a request failed.
        """
        self._members.fetch_data()
        warm_up_s = max(warm_up_s, workload.warm_up_s)
        if workload.driver is Driver.ETCD_BENCHMARK:
            return self._measure_whole(self._etcd_benchmark(workload, seconds))
        if workload.shape is Shape.RESTART:
            return self._measure_whole(partial(restart, self._members, workload), restarts=True)
        endpoint = self.endpoint(workload.to)
        if workload.shape is Shape.PAGES:
            return self._measure_whole(partial(read_pages, Endpoint(endpoint), workload))
        reached = self._connect_to(endpoint, workload)
        beside = (
            _BackgroundLoad(self, workload, warm_up_s + seconds + _SETUP_S)
            if workload.beside
            else None
        )
        watched = [workload.key(number % workload.keys) for number in range(workload.watchers)]
        watchers = Watchers(endpoint, watched, workload.watch_streams) if watched else None
        meter = CpuMeter(self._members.pids, seconds)
        loop = Loop(
            in_flight=workload.in_flight,
            arrivals_per_s=workload.arrivals_per_s,
            connections=workload.connections,
            warm_up_s=warm_up_s,
            seconds=seconds,
            on_start=meter.start,
        )
        load = own_client.run(reached, loop, self._calls(workload))
        meter.join()
        beside_rate = 0.0 if beside is None else beside.rate()
        behind_s = 0.0 if watchers is None else watchers.end(self._last_put(workload))
        return Measurement(
            load=load,
            server_cpu_us=meter.cores * 1e6 / load.rate,
            server_cores=meter.cores,
            anonymous_mib=sum(map(anonymous_mib, self._members.pids)),
            disk_bytes=meter.written_bytes_per_s / load.rate,
            beside_rate=beside_rate,
            watchers_behind_ms=1000 * behind_s,
        )

    def _measure_whole(self, work: Callable[[], Load], *, restarts: bool = False) -> Measurement:
        """Measure a task that runs to completion, and the members' resource usage meanwhile."""
        members = self._members
        cpu_before_s, written_before = cpu_time_s(members.pids), written_bytes(members.pids)
        load = work()
        if restarts:  # a new process counts from 0
            cpu_before_s, written_before = 0.0, 0
        cpu_s = cpu_since(cpu_before_s, members.pids)
        return Measurement(
            load=load,
            server_cpu_us=1e6 * cpu_s / load.operations,
            server_cores=cpu_s / load.seconds,
            anonymous_mib=sum(map(anonymous_mib, members.pids)),
            disk_bytes=(written_bytes(members.pids) - written_before) / load.operations,
        )

    def _etcd_benchmark(self, workload: Workload, seconds: float) -> Callable[[], Load]:
        program = benchmark_program()
        if program is None:
            raise LoadFailed(f"{workload.name} needs etcd's `benchmark` tool")
        endpoint = Endpoint(self.endpoint(workload.to))
        benchmark = EtcdBenchmark(program, endpoint, workload.in_flight, workload.arguments)
        return partial(benchmark.run, benchmark.requests_in(seconds))

    def _calls(self, workload: Workload) -> Iterator[Call]:
        seed = next(self._seeds)
        if workload.shape is Shape.UPDATE:
            return self._updates[workload.name].begin(seed)
        return workload.calls(seed)

    def _connect_to(self, endpoint: str, workload: Workload) -> Endpoint:
        members = self._members
        token = members.token(endpoint) if workload.has_auth else ""
        if not workload.is_secured:
            return Endpoint(endpoint, token=token)
        secured = members.secured_endpoints[members.endpoints.index(endpoint)]
        return Endpoint(secured, members.tls, token)

    def _last_put(self, workload: Workload) -> int:
        """Put a key that every stream watches; return the revision."""
        with self._members.client(self.endpoint(To.LEADER)) as client:
            return client.put(workload.key(0), b"x" * workload.value_bytes).header.revision


class _BackgroundLoad(threading.Thread):
    """Runs a background workload during a measurement."""

    def __init__(self, server: Server, workload: Workload, seconds: float) -> None:
        super().__init__()
        other = load_workloads()[workload.beside]
        self._endpoint = Endpoint(server.endpoint(other.to))
        self._call = other.call()
        self._loop = Loop(
            in_flight=workload.beside_in_flight,
            connections=workload.beside_in_flight,
            warm_up_s=0,
            seconds=seconds,
            on_start=lambda: None,
        )
        self._load: Load | LoadFailed | None = None
        self.start()

    def run(self) -> None:
        """Send requests until the time is up."""
        try:
            self._load = own_client.run(self._endpoint, self._loop, repeat(self._call))
        except LoadFailed as failure:
            self._load = failure

    def rate(self) -> float:
        """Wait for completion, and return the throughput.

        Raises:
            LoadFailed: a request failed.
        """
        self.join()
        assert self._load is not None
        if isinstance(self._load, LoadFailed):
            raise self._load
        return self._load.rate


class CpuMeter(threading.Thread):
    """Samples CPU time and disk writes during a measurement, leaving a margin at both ends."""

    def __init__(self, pids: list[int], seconds: float) -> None:
        super().__init__()
        self.cores = 0.0
        self.written_bytes_per_s = 0.0
        self._pids = pids
        self._seconds = seconds

    def run(self) -> None:
        pids = self._pids
        time.sleep(CPU_MARGIN_S)
        cpu, written, started = cpu_time_s(pids), written_bytes(pids), time.perf_counter()
        time.sleep(self._seconds - 2 * CPU_MARGIN_S)
        took = time.perf_counter() - started
        self.cores = cpu_since(cpu, pids) / took
        self.written_bytes_per_s = (written_bytes(pids) - written) / took


def restart(members: Members, workload: Workload) -> Load:
    """Kill the only member, restart it, and wait for its first successful response.

    Raises:
        LoadFailed: there was none within `RESTART_TIMEOUT_S`.
    """
    endpoint, call = Endpoint(members.endpoints[0]), workload.call()
    started = time.perf_counter()
    members.restart(0)
    while True:
        try:
            own_client.send_all(endpoint, iter([call]), 1)
            break
        except (OSError, LoadFailed):  # not listening yet, or no leader yet
            if time.perf_counter() - started > RESTART_TIMEOUT_S:
                raise
            time.sleep(_RETRY_INTERVAL_S)
    took = time.perf_counter() - started
    return Load.of(
        [int(1e6 * took)],
        seconds=took,
        driver="own",
        driver_cpu_s=0.0,
        status_check="every trailer read",
    )


def check_responses(endpoint: Endpoint, workload: Workload) -> None:
    """Send a sample of the workload's calls, and verify the responses.

    Raises:
        LoadFailed: a response is wrong.
    """
    calls = list(islice(workload.calls(seed=0), _SAMPLE))
    for call, response in zip(calls, own_client.responses_to(endpoint, calls), strict=True):
        if not _is_right(call, response, workload):
            raise LoadFailed(f"{workload.name}: wrong response to {request_of(call)}")


def _is_right(call: Call, response: bytes, workload: Workload) -> bool:
    request = request_of(call)
    match request:
        case rpc_pb2.RangeRequest():
            return _holds(request, rpc_pb2.RangeResponse.FromString(response), workload.keys)
        case rpc_pb2.TxnRequest():
            done = rpc_pb2.TxnResponse.FromString(response)
            if done.succeeded:
                return len(done.responses) == len(request.success)
            if workload.shape is Shape.CREATE_OR_PUT:
                return [op.HasField("response_put") for op in done.responses] == [True]
            keys_read = [op.response_range.kvs[0].key for op in done.responses]
            return keys_read == [op.request_range.key for op in request.failure] != []
        case rpc_pb2.LeaseGrantRequest():
            return rpc_pb2.LeaseGrantResponse.FromString(response).TTL == request.TTL
        case _:
            return rpc_pb2.PutResponse.FromString(response).header.revision > 1


def _holds(request: rpc_pb2.RangeRequest, response: rpc_pb2.RangeResponse, keys: int) -> bool:
    if not request.range_end:
        return [kv.key for kv in response.kvs] == [request.key]
    expected = 0 if request.count_only else min(keys, request.limit or keys)
    return response.count == keys and len(response.kvs) == expected


def fill(endpoint: Endpoint, workload: Workload) -> None:
    """Store every key of `workload`, using transactions: a million single puts take minutes.

    Raises:
        LoadFailed: a request failed.
    """
    calls = transactions(workload)
    while part := list(islice(calls, TXNS_PER_CALL)):
        own_client.send_all(endpoint, iter(part), 8, FILLING_TIMEOUT_S)


def transactions(workload: Workload) -> Iterator[Call]:
    """Yield transactions that together put every key of `workload`."""
    puts = replace(workload, shape=Shape.PUT)
    request, size = rpc_pb2.TxnRequest(), 0
    for number in range(workload.keys):
        put = puts.request(number, number)
        assert isinstance(put, rpc_pb2.PutRequest)
        put_bytes = len(put.key) + len(put.value)
        is_full = len(request.success) == PUTS_PER_TXN or size + put_bytes > TXN_BYTES
        if is_full and request.success:
            yield call_of(request)
            request, size = rpc_pb2.TxnRequest(), 0
        request.success.add().request_put.CopyFrom(put)
        size += put_bytes
    yield call_of(request)
