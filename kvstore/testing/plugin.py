"""The pytest plugin, which provides clusters as fixtures. pytest loads it by its entry point.

    def test_something(cluster): ...             # one member, fresh for this test
    def test_more(cluster_of_3): ...             # three members, fresh for this test
    def test_quickly(session_cluster): ...       # one member, shared by all tests of the process
    def test_all(session_cluster_of_3): ...      # three members, shared

    @pytest.mark.kvstore(disk_mib=300, own_clocks=True)   # options for a fresh cluster
    def test_on_a_small_disk(cluster): ...

A shared cluster is healed between tests but keeps its data; use `key_prefix` to avoid collisions.
`--kvstore-server etcd` runs the same tests against a real etcd. The report of a failed test
includes the members' logs, and the summary says what the simulated tests have covered.
"""

import re
import sys
from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from kvstore.testing.cluster import Cluster
    from kvstore.testing.program import Program

_CLUSTERS = ("cluster", "cluster_of_3", "session_cluster", "session_cluster_of_3")
_COVERAGE = re.compile(r"^simulated: (.*(?:\n    .*)*)", re.MULTILINE)


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the `--kvstore-server` option."""
    parser.getgroup("kvstore").addoption(
        "--kvstore-server",
        default="kvstored",
        metavar="SERVER",
        help="server for the cluster fixtures: kvstored (default), etcd, or an etcd binary",
    )


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker."""
    config.addinivalue_line(
        "markers",
        "kvstore(**options): arguments of kvstore.testing.Cluster for this test's cluster",
    )


@pytest.fixture(scope="session")
def kvstore_program(pytestconfig: pytest.Config) -> "Program":
    """The server that clusters run."""
    from kvstore.testing.program import KVSTORED, etcd

    name = pytestconfig.getoption("--kvstore-server")
    if name == "kvstored":
        return KVSTORED
    return etcd(None if name == "etcd" else name)


@pytest.fixture
def cluster(request: pytest.FixtureRequest, kvstore_program: "Program") -> Iterator["Cluster"]:
    """A fresh single-member cluster."""
    yield from _cluster(1, kvstore_program, _options(request))


@pytest.fixture
def cluster_of_3(request: pytest.FixtureRequest, kvstore_program: "Program") -> Iterator["Cluster"]:
    """A fresh three-member cluster."""
    yield from _cluster(3, kvstore_program, _options(request))


@pytest.fixture(scope="session")
def _session_cluster(kvstore_program: "Program") -> Iterator["Cluster"]:
    yield from _cluster(1, kvstore_program, {})


@pytest.fixture(scope="session")
def _session_cluster_of_3(kvstore_program: "Program") -> Iterator["Cluster"]:
    yield from _cluster(3, kvstore_program, {})


@pytest.fixture
def session_cluster(_session_cluster: "Cluster") -> Iterator["Cluster"]:
    """A single-member cluster, shared by all tests of this process."""
    yield from _healed(_session_cluster)


@pytest.fixture
def session_cluster_of_3(_session_cluster_of_3: "Cluster") -> Iterator["Cluster"]:
    """A three-member cluster, shared by all tests of this process."""
    yield from _healed(_session_cluster_of_3)


@pytest.fixture
def key_prefix(request: pytest.FixtureRequest) -> str:
    """A key prefix that is unique to this test."""
    return f"{request.node.nodeid}/"


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add the members' logs to the report of a failed test."""
    report = yield
    if report.failed and call.when == "call":
        for name in _CLUSTERS:
            used = getattr(item, "funcargs", {}).get(name)
            if used is not None and hasattr(used, "logs"):
                report.sections.append((f"logs of {name}", used.logs()))
    return report


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call() -> Generator[None, None, None]:
    """Print what a simulated test has covered, while its output is still captured."""
    __tracebackhide__ = True
    try:
        return (yield)
    finally:
        if (coverage := sys.modules.get("kvstore.simulation.coverage")) is not None:
            coverage.flush()


def pytest_terminal_summary(terminalreporter: "pytest.TerminalReporter") -> None:
    """Show what the simulated tests that passed have covered, unless -q is given."""
    passed = terminalreporter.stats.get("passed", ())
    reports = [text for report in passed for text in _COVERAGE.findall(report.capstderr)]
    if reports and terminalreporter.verbosity >= 0:
        terminalreporter.section("simulated")
        terminalreporter.line("\n".join(reports))


def _options(request: pytest.FixtureRequest) -> dict[str, Any]:
    marker = request.node.get_closest_marker("kvstore")
    return dict(marker.kwargs) if marker is not None else {}


def _cluster(size: int, program: "Program", options: dict[str, Any]) -> Iterator["Cluster"]:
    from kvstore.base.platforms import require_unix
    from kvstore.testing.cluster import Cluster

    require_unix("a test cluster", lambda line: pytest.fail.Exception(line, pytrace=False))
    with Cluster(**{"size": size, "program": program, **options}) as started:
        yield started


def _healed(shared: "Cluster") -> Iterator["Cluster"]:
    if shared.is_faulty:  # the previous test left a fault behind
        shared.heal()
    yield shared
    if shared.is_faulty:
        shared.heal()
