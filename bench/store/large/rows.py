"""The measurements. They run in the order of `ROWS`, each on what the earlier ones have left."""

import random
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from itertools import islice
from statistics import median

from bench.store.large.bystanders import PUTS_PER_S, Writer, bystanders
from bench.store.large.cluster import TIMEOUT_S, Cluster
from bench.store.large.dataset import GROUPS, MB, Dataset, key_ranges, prefix, value
from kvstore.wire.pb import rpc_pb2, rpc_pb2_grpc
from kvstore_bench import usage
from kvstore_bench.drivers import Call, Endpoint, Loop, own_client
from kvstore_bench.drivers.frames import framed

SETTLING_S = 8.0
"""Long enough for a checkpoint, which writes the last changes and releases the pages they freed."""
_UPDATED_BYTES = 22 * MB
_UPDATE_ROUNDS = 3
"""So many fill two segments of the WAL, each of which is zeroed in advance."""
_DELETED_KEYS = 900
_WATCH_STREAMS = 100
_TURNOVERS = 20
_COMPACTIONS_PER_TURNOVER = 4
_GROWTH_MAX = 1.1


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """What to measure on each store."""

    rows: tuple[str, ...]
    members: int = 1
    count: int = 100_000
    """Of leases, and of watchers."""
    deleted_percent: int = 30
    in_flight: int = 0
    """See `Writer`."""
    rounds: int = 3
    """Of the row `throughput`."""


@dataclass
class Run:
    """One store under measurement."""

    plan: Plan
    dataset: Dataset
    cluster: Cluster
    report: Callable[[str, float], None]
    faults: list[str] = field(default_factory=list)
    """What should not happen at any speed."""

    @contextmanager
    def observed(self, what: str, *, under_puts: bool = False) -> Iterator[None]:
        """Report the cost of the block, and what the first member's other clients notice of it."""
        first = self.cluster.first
        pid, term = first.process.pid, first.status().raftTerm
        has_writer = under_puts or self.plan.members > 1
        writer = Writer(self.dataset, self.plan.in_flight) if has_writer else None
        with bystanders(first.endpoint, pid, writer) as noticed:
            started, cpu_s = time.perf_counter(), usage.exact_cpu_time_s(pid)
            yield
            took_s, cpu_s = time.perf_counter() - started, usage.exact_cpu_time_s(pid) - cpu_s
        self.report(f"{what}: s", took_s)
        self.report(f"{what}: CPU s", cpu_s)
        self.report(f"{what}: longest read, ms", 1000 * noticed.wait_s)
        if not self.cluster.is_etcd:
            self.report(f"{what}: longest read, event loop's CPU ms", 1000 * noticed.stall_s)
        if puts_s := sorted(noticed.puts_s):
            if self.plan.in_flight:
                self.report(f"{what}: puts/s", len(puts_s) / took_s)
            self.report(f"{what}: median put, ms", 1000 * median(puts_s))
            self.report(f"{what}: p99 put, ms", 1000 * puts_s[len(puts_s) * 99 // 100])
            self.report(f"{what}: longest put, ms", 1000 * puts_s[-1])
        self.report(f"{what}: anonymous MiB", noticed.anonymous_mib)
        if noticed.failed_puts:
            self.faults.append(f"{what}: {noticed.failed_puts:,} puts failed")
        if first.status().raftTerm != term:
            self.faults.append(f"{what}: there was an election")


def puts(run: Run) -> None:
    """The writer alone, for comparison with the other rows."""
    with run.observed("only puts", under_puts=True):
        time.sleep(SETTLING_S)


def updates(run: Run) -> None:
    """The bytes that are written for 22 MB of updates, at 1,000 puts/s."""
    first, dataset = run.cluster.first, run.dataset
    pids = [first.process.pid]
    count = _UPDATED_BYTES * dataset.keys / dataset.size_bytes
    loop = _loop(_UPDATE_ROUNDS * count / PUTS_PER_S, PUTS_PER_S)
    time.sleep(SETTLING_S)
    passed, dirtied = usage.passed_bytes(pids), usage.written_bytes(pids)
    rounds = own_client.run(Endpoint(first.endpoint), loop, dataset.puts()).operations / count
    time.sleep(SETTLING_S)
    passed, dirtied = usage.passed_bytes(pids) - passed, usage.written_bytes(pids) - dirtied
    run.report("22 MB of updates: MB in write calls", passed / MB / rounds)
    run.report("22 MB of updates: MB of dirty folios", dirtied / MB / rounds)


def throughput(run: Run) -> None:
    """Reads and puts with 256 in flight, and pages of a list of all keys."""
    first = run.cluster.first
    endpoint, rounds = Endpoint(first.endpoint), range(run.plan.rounds)
    page = rpc_pb2.RangeRequest(key=prefix(0), range_end=prefix(GROUPS), limit=500)
    pages_s = []
    for _ in rounds:
        started = time.perf_counter()
        page.key = first.kv.Range(page, TIMEOUT_S).kvs[-1].key
        pages_s.append(time.perf_counter() - started)
    run.report("a page of 500 keys: ms", 1000 * median(pages_s))
    for name, calls in (("reads", run.dataset.gets()), ("puts", run.dataset.puts())):
        loads = [own_client.run(endpoint, _loop(SETTLING_S), calls) for _ in rounds]
        run.report(f"saturated: {name}/s", median(load.rate for load in loads))
        run.report(f"saturated: p99 of {name}, ms", median(load.p99_ms for load in loads))
    run.report("saturated: anonymous MiB", usage.anonymous_mib(first.process.pid))


def start(run: Run) -> None:
    """From a kill, with nothing in the page cache, to a linearizable read."""
    member = run.cluster.members[-1]
    member.process.kill()
    member.flush(evict=True)
    started = time.perf_counter()
    member.launch(run.cluster.members)
    member.wait_until_serving()
    run.report("cold start: s", time.perf_counter() - started)
    run.report("cold start: CPU s", usage.exact_cpu_time_s(member.process.pid))
    run.report("cold start: anonymous MiB", usage.anonymous_mib(member.process.pid))


def new_member(run: Run) -> None:
    """A new learner under puts, or with three members a wiped voter, until it has caught up."""
    cluster, is_wiped = run.cluster, run.plan.members > 2
    with run.observed("new member", under_puts=True):
        member = cluster.replace_last() if is_wiped else cluster.add_learner()
    run.report("new member: its own CPU s", usage.exact_cpu_time_s(member.process.pid))
    run.report("new member: snapshots", snapshots := member.snapshots_received())
    if snapshots > 1:
        run.faults.append(f"a new member needed {snapshots:.0f} snapshots")
    if not is_wiped:
        cluster.remove_last()


def backup(run: Run) -> None:
    """`snapshot save` under puts."""
    cluster, file = run.cluster, run.cluster.directory / "backup"
    flags = (f"--endpoints={cluster.first.endpoint}", f"--command-timeout={TIMEOUT_S:.0f}s")
    with run.observed("backup", under_puts=True):
        started = time.perf_counter()
        cluster.run_tool("etcdctl", *flags, "snapshot", "save", str(file))
        run.report("backup: MB/s", file.stat().st_size / MB / (time.perf_counter() - started))
    if "restore" not in run.plan.rows:
        file.unlink()


def delete(run: Run) -> None:
    """Deleting 30% of the keys, a range at a time, and compacting; 1 MB puts before and after."""
    first = run.cluster.first
    _large_puts(run, "1 MB puts before the delete")
    groups = range(GROUPS * run.plan.deleted_percent // 100)
    # Only the first kind of request is the same in a store of any size.
    for what, some, parts in (
        (f"{_DELETED_KEYS} keys", groups[::2], -(-run.dataset.keys // GROUPS // _DELETED_KEYS)),
        ("1% of the keys", groups[1::2], 1),
    ):
        with run.observed(f"deletes of {what}"):
            for begin, end in key_ranges(some, parts):
                request = rpc_pb2.DeleteRangeRequest(key=begin, range_end=end)
                first.kv.DeleteRange(request, TIMEOUT_S)
    with run.observed("compaction"):
        first.compact()
    _large_puts(run, "1 MB puts after the delete")


def _large_puts(run: Run, what: str) -> None:
    rng = random.Random(0)
    time.sleep(SETTLING_S)
    with run.observed(what):
        for number in range(20):
            request = rpc_pb2.PutRequest(key=b"large/%d" % number, value=value(rng, MB, MB))
            run.cluster.first.kv.Put(request, TIMEOUT_S)
            time.sleep(SETTLING_S / 20)


def defragment(run: Run) -> None:
    """A defragmentation of the first member, under puts."""
    first = run.cluster.first
    with run.observed("defragmentation", under_puts=True):
        first.maintenance.Defragment(rpc_pb2.DefragmentRequest(), TIMEOUT_S)
    run.report("defragmentation: MB of the file after it", first.file_bytes() / MB)


def leases(run: Run) -> None:
    """Granting 100,000 leases, attaching a key to each, and revoking them."""
    endpoint, ids = Endpoint(run.cluster.first.endpoint), range(1, run.plan.count + 1)
    requests = {
        "Lease/LeaseGrant": (rpc_pb2.LeaseGrantRequest(ID=lease, TTL=3600) for lease in ids),
        "KV/Put": (rpc_pb2.PutRequest(key=b"leased/%d" % lease, lease=lease) for lease in ids),
        "Lease/LeaseRevoke": (rpc_pb2.LeaseRevokeRequest(ID=lease) for lease in ids),
    }
    with run.observed(f"{len(ids):,} leases"):
        for method, bodies in requests.items():
            calls = (Call(f"/etcdserverpb.{method}", framed(body)) for body in bodies)
            own_client.send_all(endpoint, calls, 128, TIMEOUT_S)


def watchers(run: Run) -> None:
    """Creating 100,000 watchers on 100 streams, and sending an event to each."""
    first = run.cluster.first
    keys = [b"watched/%d" % number for number in range(run.plan.count // _WATCH_STREAMS)]
    creations = [
        rpc_pb2.WatchRequest(create_request=rpc_pb2.WatchCreateRequest(key=key)) for key in keys
    ]
    with run.observed(f"{len(keys) * _WATCH_STREAMS:,} watchers"), ExitStack() as opened:
        streams = []
        for _ in range(_WATCH_STREAMS):
            stream = rpc_pb2_grpc.WatchStub(first.channel).Watch(iter(creations), TIMEOUT_S)
            opened.callback(stream.cancel)
            streams.append(stream)
            if sum(response.created for response in islice(stream, len(keys))) != len(keys):
                run.faults.append("a watcher was not created")
        for key in keys:
            first.kv.Put(rpc_pb2.PutRequest(key=key), TIMEOUT_S)
            if any(next(stream).events[0].kv.key != key for stream in streams):
                run.faults.append("a watcher got a wrong event")


def growth(run: Run) -> None:
    """The file under updates of 20 times its size, a third in values of 100 KB to 1 MB."""
    first, small = run.cluster.first, run.dataset
    large = Dataset(max(small.size_bytes // (1100 * 1000), 1), (MB // 10, MB))
    large_keys = range(small.keys, small.keys + large.keys)
    rng = random.Random(0)
    first.write(large.transactions(large_keys))
    sizes, written = [first.file_bytes()], 0
    with run.observed("growth"):
        while len(sizes) < _TURNOVERS or written < _TURNOVERS * sizes[-1]:
            requests: list[rpc_pb2.TxnRequest] = []
            for dataset, keys in ((small, range(small.keys)), (large, large_keys)):
                some = rng.sample(keys, -(-len(keys) // _COMPACTIONS_PER_TURNOVER))
                requests += dataset.transactions(some, seed=len(sizes))
            rng.shuffle(requests)
            first.write(requests)
            first.compact()
            written += sum(request.ByteSize() for request in requests)
            sizes.append(first.file_bytes())
            if sizes[-1] > _TURNOVERS * sizes[0]:
                break  # or a file that grows with the writes would fill the disk
    run.report("growth: MB written", written / MB)
    for quarter in range(5):
        size = sizes[(len(sizes) - 1) * quarter // 4]
        run.report(f"growth: MB of the file after {25 * quarter}%", size / MB)
    if sizes[-1] > _GROWTH_MAX * sizes[len(sizes) // 2]:
        run.faults.append("the file keeps growing")


def restore(run: Run) -> None:
    """`snapshot restore`, and a start from its result."""
    cluster, file = run.cluster, run.cluster.directory / "backup"
    first = cluster.first
    for member in cluster.members:
        member.wipe()
    name, started = first.directory.name, time.perf_counter()
    cluster.run_tool(
        "etcdutl",
        *("snapshot", "restore", str(file), f"--data-dir={first.directory}", f"--name={name}"),
        f"--initial-cluster={name}={first.peer_url}",
        f"--initial-advertise-peer-urls={first.peer_url}",
    )
    first.launch([first])
    first.wait_until_serving()
    run.report("restore and start: s", time.perf_counter() - started)
    keys = rpc_pb2.RangeRequest(key=prefix(0), range_end=prefix(GROUPS), count_only=True)
    if first.kv.Range(keys, TIMEOUT_S).count != run.dataset.keys:
        run.faults.append("the restored store has other keys")


def _loop(seconds: float, arrivals_per_s: int = 0) -> Loop:
    return Loop(
        in_flight=256,
        arrivals_per_s=arrivals_per_s,
        connections=None,
        warm_up_s=0,
        seconds=seconds,
        on_start=lambda: None,
    )


ROWS: dict[str, Callable[[Run], None]] = {
    "puts": puts,
    "updates": updates,
    "throughput": throughput,
    "start": start,
    "new-member": new_member,
    "backup": backup,
    "delete": delete,
    "defragment": defragment,
    "leases": leases,
    "watchers": watchers,
    "growth": growth,
    "restore": restore,
}
USUAL_ROWS = tuple(name for name in ROWS if name not in {"throughput", "growth"})
"""Those two write far more than the others, and would change what they measure."""
