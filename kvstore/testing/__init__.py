"""Test clusters: real members on this machine, fault injection, and histories for the checker.

    from kvstore.testing import Cluster

    with Cluster(3) as cluster, cluster.client() as client:
        client.put("k", "v")
        cluster.partition(cluster.leader())
        cluster.heal()

Servers are started as subprocesses, so they can be kvstore or a real etcd. Every pytest run loads
this package, so it imports its names lazily. No fault needs privileges: proxies partition the
network, small disks are mounted in user namespaces, and libfaketime skews clocks. If a machine does
not support a fault, `FaultUnavailable` says why.

Start with `program`, `process`, `member` (one process and its faults) and `cluster`. The faults are
in `peer_network`, `small_disk`, `slow_disk` and `member_clock`. `plugin` is the pytest plugin, and
`verify` and `chaos` implement those commands, with the requests of `workload`.

`recording` has the clients that record histories. They are real clients on a tapped connection,
which shows each stream to `taps`; `history_fields` translates the messages. For a subclass or
wrapper, `async_recorded_client` chooses `async_recorded_calls` instead, which records its results
through `responses`. `recorded_watch` is a watch that chaos runs can move between members.

`stateful`, the base class for property tests, needs Hypothesis and must be imported explicitly. It
runs `workers` within a `session`, which checks each example. A `witness` finds the changes that no
response reported, and `completion` adds them to the history. `simulated_target` is the
interface through which `kvstore.simulation` runs the same tests.

Invariants: closing a cluster removes its processes, disks and proxies, and a cluster does not
outlive the process that created it, unless that process is killed with SIGKILL. No two clusters on
a machine share a port or a directory.
"""

from importlib import import_module
from importlib.util import find_spec
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from kvstore.testing.cluster import QUICK_ELECTIONS, Cluster
    from kvstore.testing.errors import FaultUnavailable, MemberDidNotStart
    from kvstore.testing.faults import Fault
    from kvstore.testing.member import Member
    from kvstore.testing.program import KVSTORED, Program, etcd
    from kvstore.testing.recorded_watch import RecordedWatch
    from kvstore.testing.recording import AsyncRecordingClient, RecordingClient, SharedRecorder
    from kvstore.testing.waiting import wait_until, wait_until_async

__all__ = [
    "KVSTORED",
    "QUICK_ELECTIONS",
    "AsyncRecordingClient",
    "Cluster",
    "Fault",
    "FaultUnavailable",
    "Member",
    "MemberDidNotStart",
    "Program",
    "RecordedWatch",
    "RecordingClient",
    "SharedRecorder",
    "etcd",
    "wait_until",
    "wait_until_async",
]

_LAZY_IMPORTS = {
    "Cluster": "cluster",
    "QUICK_ELECTIONS": "cluster",
    "FaultUnavailable": "errors",
    "MemberDidNotStart": "errors",
    "Fault": "faults",
    "Member": "member",
    "KVSTORED": "program",
    "Program": "program",
    "etcd": "program",
    "wait_until": "waiting",
    "wait_until_async": "waiting",
    "AsyncRecordingClient": "recording",
    "RecordedWatch": "recorded_watch",
    "RecordingClient": "recording",
    "SharedRecorder": "recording",
}


def __getattr__(name: str) -> object:
    """Import a name when it is first used."""
    if name.isidentifier() and name.islower() and find_spec(f"{__name__}.{name}"):
        return import_module(f"{__name__}.{name}")
    if name not in _LAZY_IMPORTS:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    module = import_module(f"{__name__}.{_LAZY_IMPORTS[name]}")
    attribute = globals()[name] = getattr(module, name)
    return attribute


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
