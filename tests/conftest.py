"""Fixtures for tests that need real servers; see tests/README.md for which test goes where."""

import gc
import os
import signal
from collections.abc import Generator, Iterator
from contextlib import ExitStack, chdir, nullcontext
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers
from hypothesis.internal.entropy import deterministic_PRNG

from tests.support.clusters.etcd import etcd_program, needed_etcd
from tests.support.clusters.process import KVSTORED, Program
from tests.support.isolation import UMASK, Seal, isolate_environment, shorten_temporary_directory
from tests.support.programs import TIER, need
from tests.support.readme import ROOT

pytest.register_assert_rewrite("tests.support.machines.windows_uses")

# Timing is meaningless on a shared machine. `make test` tries the same examples in every run.
settings.register_profile(
    "any machine",
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
    derandomize=TIER == "quick",
)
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
_SEAL = pytest.StashKey[Seal]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--without-quick", action="store_true", help="omit what `make test` has run")


def pytest_configure(config: pytest.Config) -> None:
    """Isolate the environment before collection: modules may read it when they are imported."""
    cleanup = ExitStack()
    config.add_cleanup(cleanup.close)
    cleanup.callback(os.umask, os.umask(UMASK))
    patch = cleanup.enter_context(pytest.MonkeyPatch.context())
    shorten_temporary_directory(patch)
    home = cleanup.enter_context(TemporaryDirectory(prefix="kvstore-home-"))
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
    machine = cleanup.enter_context(TemporaryDirectory(prefix="kvstore-machine-"))
    config.stash[_SEAL] = Seal(Path(machine))
    if TIER == "quick":
        cleanup.enter_context(config.stash[_SEAL].applied())


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """Seal a quick test off from the machine also when it runs among the others."""
    is_due = TIER != "quick" and _is_quick(item)
    with item.config.stash[_SEAL].applied() if is_due else nullcontext():
        return (yield)


def pytest_ignore_collect(collection_path: Path) -> bool | None:
    """Spare `make test` the import of tests that it never runs, whose packages it may lack."""
    return (TIER == "quick" and _is_left_out(collection_path)) or None


@cache
def _is_left_out(collection_path: Path) -> bool:
    if not collection_path.is_relative_to(ROOT / "tests"):
        return False
    path = collection_path.relative_to(ROOT / "tests")
    is_left_out = path.is_relative_to("interop") or path.as_posix() in NEED_DEV_PACKAGES
    is_left_out |= path.parent.is_relative_to("e2e") and path.name not in QUICK_E2E
    return is_left_out


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(
    config: pytest.Config, items: list[pytest.Item]
) -> Generator[None, None, None]:
    """Leave out of `make test` what is slow, or needs root or a program."""
    yield  # other hooks may add marks
    config.hook.pytest_deselected(items=[item for item in items if not _is_wanted(item)])
    items[:] = filter(_is_wanted, items)


def _is_wanted(item: pytest.Item) -> bool:
    if TIER == "quick":
        return _is_quick(item)
    if item.config.getoption("--without-quick"):
        # These differ from `make test`: servers are compiled, and Hypothesis tries new examples.
        is_different = item.path.name in QUICK_E2E or item.get_closest_marker("hypothesis")
        return bool(is_different) or not _is_quick(item)
    return True


def _is_quick(item: pytest.Item) -> bool:
    is_marked = any(mark.name in {"slow", "etcd", "needs"} for mark in item.iter_markers())
    uses_etcd = "reference_etcd" in getattr(item, "fixturenames", ())
    return not (is_marked or uses_etcd or _is_left_out(item.path))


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
