"""Fixtures for tests that need real servers; see tests/README.md for which test goes where."""

import os
import signal
from collections.abc import Iterator
from contextlib import ExitStack, chdir
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from hypothesis import settings

from tests.support.cluster_process import KVSTORED, Program
from tests.support.etcd_process import NO_ETCD, etcd_program
from tests.support.isolation import isolate_environment
from tests.support.readme import ROOT

settings.register_profile("any machine", deadline=None)
settings.load_profile("any machine")  # how fast an example ran says nothing on a shared machine

if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    # A shell lets what it starts in the background ignore interrupts, and so would all that the
    # tests start: some of them interrupt what they started.
    signal.signal(signal.SIGINT, signal.default_int_handler)

FULL = os.environ.get("KVSTORE_FULL") == "1"
"""Whether the tests run with the counts of the acceptance list in place of small ones."""


def pytest_configure(config: pytest.Config) -> None:
    """Isolate the environment before collection: modules may read it when they are imported."""
    cleanup = ExitStack()
    config.add_cleanup(cleanup.close)
    home = cleanup.enter_context(TemporaryDirectory(prefix="kvstore-home-"))
    patch = cleanup.enter_context(pytest.MonkeyPatch.context())
    isolate_environment(patch, Path(home))
    # Make `kvstore.testing.etcd()` and the commands that tests start use the reference etcd, too.
    if (program := etcd_program()) is not None:
        patch.setenv("KVSTORE_ETCD", str(Path(program.command[0]).parent))


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Skip tests marked `etcd` if the reference etcd is not installed."""
    if item.get_closest_marker("etcd") and etcd_program() is None:
        pytest.skip(NO_ETCD)


@pytest.fixture(scope="session", autouse=True)
def own_working_directory() -> Iterator[None]:
    """Leave the clone, where `make cluster` keeps its `.kvstore`.

    The new directory is on the clone's file system: some tests need a disk, and /tmp may be memory.
    """
    (ROOT / "build").mkdir(exist_ok=True)
    with TemporaryDirectory(prefix="tests-", dir=ROOT / "build") as directory, chdir(directory):
        yield


@pytest.fixture(scope="session")
def reference_etcd() -> Program:
    """The real etcd; skips where this platform has none."""
    program = etcd_program()
    if program is None:
        pytest.skip(NO_ETCD)
    return program


@pytest.fixture(scope="session")
def candidate() -> Program:
    """The server under test; `KVSTORE_CANDIDATE=etcd` puts the real etcd in its place."""
    if os.environ.get("KVSTORE_CANDIDATE") == "etcd":
        program = etcd_program()
        assert program is not None, "KVSTORE_CANDIDATE=etcd, and no etcd found"
        return program
    return KVSTORED


@pytest.fixture(scope="session")
def full() -> bool:
    """Whether to run the counts of the acceptance list; else a small part of them."""
    return FULL
