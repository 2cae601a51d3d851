"""Fixtures for the long comparisons with etcd 3.7, which `tests/interop/scripts/etcd.sh` runs."""

from dataclasses import dataclass

import pytest

from tests.support.clusters.etcd import etcd_tool
from tests.support.clusters.process import Program

_ROWS = pytest.StashKey[list[str]]()


@dataclass(frozen=True, slots=True)
class RealEtcd:
    """The server and the client, both of release 3.7."""

    server: Program
    client: str


@pytest.fixture(scope="session")
def real_etcd(reference_etcd: Program, full: bool) -> RealEtcd:
    """Return the reference server and client; skip unless the full suite is requested."""
    if not full:
        pytest.skip("run by tests/interop/scripts/etcd.sh, or with KVSTORE_FULL=1")
    return RealEtcd(reference_etcd, etcd_tool("etcdctl"))


class Table:
    """Collects the comparison counts for the summary at the end of the run."""

    def __init__(self, rows: list[str]) -> None:
        self._rows = rows

    def add(self, what: str, *, compared: int, differing: int) -> None:
        """Add a row."""
        self._rows.append(f"{what:60} {compared:8} {differing:9}")


@pytest.fixture(scope="session")
def table(pytestconfig: pytest.Config) -> Table:
    """The table that is printed when all tests are done."""
    return Table(pytestconfig.stash.setdefault(_ROWS, []))


def pytest_terminal_summary(
    terminalreporter: pytest.TerminalReporter, config: pytest.Config
) -> None:
    """Print the table."""
    if rows := config.stash.get(_ROWS, []):
        terminalreporter.section("compared with etcd 3.7")
        terminalreporter.write_line(f"{'':60} {'compared':>8} {'differing':>9}")
        for row in rows:
            terminalreporter.write_line(row)
