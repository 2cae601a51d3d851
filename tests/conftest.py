"""Fixtures for tests that need real servers; see tests/README.md for which test goes where."""

import gc
import os
import signal
from collections.abc import Iterator
from contextlib import ExitStack, chdir
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from hypothesis import settings
from hypothesis.internal.conjecture import providers
from hypothesis.internal.entropy import deterministic_PRNG

from tests.support.clusters.etcd import etcd_program, needed_etcd
from tests.support.clusters.process import KVSTORED, Program
from tests.support.isolation import isolate_environment
from tests.support.programs import TIER, need
from tests.support.readme import ROOT

# Timing is meaningless on a shared machine. `make test` tries the same examples in every run.
settings.register_profile("any machine", deadline=None, derandomize=TIER == "quick")
settings.load_profile("any machine")

if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    # A shell starts background jobs with SIGINT ignored, which the tests' subprocesses would
    # inherit. Some tests need to interrupt them.
    signal.signal(signal.SIGINT, signal.default_int_handler)

gc.set_threshold(50_000)  # at the default, the collector takes a fifth of in-process tests' time

FULL = os.environ.get("KVSTORE_FULL") == "1"
"""Whether tests run at full size instead of with small counts."""

QUICK_E2E = {"test_examples.py"}
"""The part of `e2e` that `make test` runs."""
NEED_DEV_PACKAGES = {
    "unit/console/test_kubernetes.py",
    "unit/console/test_modules.py",
    "unit/kubelet/test_runc_runtime.py",
}
"""These import Playwright or Kubernetes' client, which are too large for `make test`."""


def pytest_configure(config: pytest.Config) -> None:
    """Isolate the environment before collection: modules may read it when they are imported."""
    cleanup = ExitStack()
    config.add_cleanup(cleanup.close)
    home = cleanup.enter_context(TemporaryDirectory(prefix="kvstore-home-"))
    patch = cleanup.enter_context(pytest.MonkeyPatch.context())
    isolate_environment(patch, Path(home))
    if TIER == "quick":
        # Hypothesis draws constants from the modules that happen to be loaded, and has no setting
        # for it. tests/unit/test_quick_tier.py notices if this stops working.
        none = getattr(providers, "_local_constants", None)
        patch.setattr(providers, "_get_local_constants", lambda: none, raising=False)
    if TIER == "all" and "KVSTORE_SEARCH" not in os.environ and not FULL:
        patch.setenv("KVSTORE_SEARCH", "1")  # so that CI's searches can be repeated
    # Make `kvstore.testing.etcd()` and the commands that tests start use the reference etcd, too.
    if (program := etcd_program()) is not None:
        patch.setenv("KVSTORE_ETCD", str(Path(program.command[0]).parent))


def pytest_ignore_collect(collection_path: Path) -> bool | None:
    """Spare `make test` the import of tests that it never runs, whose packages it may lack."""
    if TIER != "quick" or not collection_path.is_relative_to(ROOT / "tests"):
        return None
    path = collection_path.relative_to(ROOT / "tests")
    is_left_out = path.is_relative_to("interop") or path.as_posix() in NEED_DEV_PACKAGES
    is_left_out |= path.parent.is_relative_to("e2e") and path.name not in QUICK_E2E
    return is_left_out or None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leave out of `make test` what is slow, or needs root or a program."""
    if TIER == "quick":
        config.hook.pytest_deselected(items=[item for item in items if not _is_quick(item)])
        items[:] = filter(_is_quick, items)


def _is_quick(item: pytest.Item) -> bool:
    is_marked = any(mark.name in {"slow", "etcd", "needs"} for mark in item.iter_markers())
    return not is_marked and "reference_etcd" not in getattr(item, "fixturenames", ())


def pytest_collection_finish() -> None:
    """Keep the collected tests, and all that they have imported, out of garbage collections."""
    # At its first use Hypothesis looks for the referrers of its RNG, and would find no frozen one.
    with deterministic_PRNG():
        gc.freeze()


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Check for what the marks `etcd` and `needs` ask for."""
    if item.get_closest_marker("etcd"):
        needed_etcd()
    for mark in item.iter_markers("needs"):
        need(*mark.args)


@pytest.fixture(scope="session", autouse=True)
def own_working_directory() -> Iterator[None]:
    """Run outside the checkout's root, where `make cluster` keeps its `.kvstore`.

    The directory is on the checkout's file system: some tests need a disk, and /tmp may be a tmpfs.
    """
    (ROOT / "build").mkdir(exist_ok=True)
    with TemporaryDirectory(prefix="tests-", dir=ROOT / "build") as directory, chdir(directory):
        yield


@pytest.fixture(scope="session")
def reference_etcd() -> Program:
    """The real etcd 3.7."""
    return needed_etcd()


@pytest.fixture(scope="session")
def candidate() -> Program:
    """The server under test; `KVSTORE_CANDIDATE=etcd` substitutes the real etcd."""
    if os.environ.get("KVSTORE_CANDIDATE") == "etcd":
        program = etcd_program()
        assert program is not None, "KVSTORE_CANDIDATE=etcd, and no etcd found"
        return program
    return KVSTORED


@pytest.fixture(scope="session")
def full() -> bool:
    """Whether to run at full size (`KVSTORE_FULL=1`) instead of with small counts."""
    return FULL
