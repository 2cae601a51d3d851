"""Sends a series of requests to two servers and collects the differences in their responses."""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from kvstore.base.errors import InvalidMessage, InvalidRequest
from tests.conformance.any_request.contents import contents
from tests.conformance.any_request.differences import Decision, explained
from tests.conformance.any_request.generator import Request, draw
from tests.conformance.any_request.servers import Result, Server
from tests.conformance.any_request.values import FieldSampler
from tests.conformance.any_request.world import advance, clean_up, empty, prepare, revision
from tests.support.clusters.process import KVSTORED, ClusterProcess, Program

SERIES = 200
"""How many requests are sent before the store is reset."""
_REVISION_INTERVAL = 20
"""How many requests are sent between refreshes of the current revision."""


FLAGS = ("--bcrypt-cost=4",)


@dataclass(frozen=True, slots=True)
class Difference:
    """A request that got different responses from the two servers."""

    seed: str
    request: Request
    theirs: Decision
    ours: Decision


@dataclass(slots=True)
class Findings:
    """The results of a run."""

    requests: int = 0
    granted: int = 0
    explained: Counter[str] = field(default_factory=Counter)
    """Counts of intended differences, by reason."""
    differences: list[Difference] = field(default_factory=list)
    faults: int = 0
    """Our server's log lines about requests that failed internally."""

    def add(self, other: "Findings") -> None:
        """Merge the results of another run."""
        self.requests += other.requests
        self.granted += other.granted
        self.explained += other.explained
        self.differences += other.differences
        self.faults += other.faults


def series(seed: str, count: int) -> Iterator[str]:
    """Yield the seeds of enough series for at least `count` requests."""
    for number in range(-(-count // SERIES)):
        yield f"{seed}/{number}"


def run_series(servers: Sequence[Server], seed: str) -> Iterator[tuple[Request, list[Result]]]:
    """Send each request of a series to all servers, and reset them afterwards."""
    level = max(map(revision, servers))
    rng = FieldSampler(seed)
    has_users = rng.chance(0.4)
    for server in servers:
        advance(server, level)
        prepare(server, has_users=has_users)
    try:
        for number in range(SERIES):
            if number % _REVISION_INTERVAL == 0:
                level = revision(servers[0]) or level
            request = draw(rng, level)
            waiting = [server.begin(request) for server in servers]
            results = [finish() for finish in waiting]
            for server, result in zip(servers, results, strict=True):
                clean_up(server, request, result)
            yield request, results
    finally:
        for server in servers:
            empty(server)


def compare(theirs: Server, ours: Server, seed: str, findings: Findings) -> None:
    """Compare one series; stop if only one server accepts a request, as their states diverge."""
    for number, (request, results) in enumerate(run_series((theirs, ours), seed)):
        findings.requests += 1
        findings.granted += results[0].is_granted
        outcomes = [shown(request, result) for result in results]
        if outcomes[0] == outcomes[1]:
            continue
        if why := explained(request, *outcomes):
            findings.explained[why] += 1
            continue
        findings.differences.append(Difference(f"{seed}#{number}", request, *outcomes))
        if len({result.is_granted for result in results}) > 1:
            break


def run(etcd: str, seed: str, count: int) -> Findings:
    """Compare `count` requests on a fresh pair of servers."""
    findings = Findings()
    memory = Path("/dev/shm") if Path("/dev/shm").is_dir() else None  # avoid disk I/O
    with (
        ClusterProcess(
            Program(name="etcd", command=(etcd,)), flags=FLAGS, directory=memory
        ) as real,
        ClusterProcess(KVSTORED, flags=FLAGS, directory=memory) as own,
    ):
        theirs, ours = Server(real.endpoints[0]), Server(own.endpoints[0])
        for name in series(seed, count):
            compare(theirs, ours, name, findings)
            assert real.members[0].is_running, f"{name}: etcd has ended"
            assert own.members[0].is_running, f"{name}: the member has ended"
        theirs.close()
        ours.close()
        findings.faults = own.members[0].log().count("a request failed")
    return findings


def shown(request: Request, result: Result) -> Decision:
    """Return the comparable part of a response; parse errors differ between libraries."""
    code, text = result.decision
    if result.is_granted:
        return code, text or contents(request, result)
    for malformed in (InvalidRequest.message, InvalidMessage.message):
        if text.startswith(malformed):
            return code, malformed
    if code == "DEADLINE_EXCEEDED":
        return code, "by the client"
    if code == "400 INVALID_ARGUMENT" and "etcdserver" not in text:
        return code, "malformed"
    return code, text
