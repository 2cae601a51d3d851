"""Isolates the tests from the user's clusters, contexts and environment variables.

Our commands read settings from the working directory (`.kvstore`), the home directory and the
environment. A test that picked up the user's would fail, or write to the user's cluster.

Quick tests are also sealed off from the machine: they see only the variables and programs below.
"""

import os
import re
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from tests.support.readme import ROOT

_USER_HOME = "KVSTORE_USER_HOME"
_SETTINGS = ("ETCD", "KUBE", "KVSTORECTL_", "KVSTORE_FAILPOINTS", "NOTIFY_SOCKET")
"""Prefixes of variables that configure our commands. Other `KVSTORE_*` configure the tests."""
_BELOW_HOME = ("XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_STATE_HOME")
_ALLOWED = re.compile(
    r"HOME|TMPDIR|PYTHON(PATH|SAFEPATH|HASHSEED|HOME|PYCACHEPREFIX)|(PYTEST|COVERAGE|LD|DYLD)_.*"
    r"|KVSTORE_(TIER|FULL|FAST_PATHS|SEARCH|SEEDS|REPLAY|RECORD|POWER_CUTS|STUCK_SECONDS"
    r"|REGISTRIES|USER_HOME)"
)
"""What quick tests inherit: what Python needs to run, and the suite's own switches."""
_PROGRAMS = "sh bash awk cat cp dirname env false ls make mkdir nice rm sleep touch true"
_SHORT_PATH = re.compile(r"/[\w/.-]{1,11}", re.ASCII)
"""Leaves room for a Unix socket below `tmp_path`."""
UMASK = 0o022


class Seal:
    """The changes that hide this machine, as it is now, from a quick test."""

    def __init__(self, directory: Path) -> None:
        programs = directory / "bin"
        programs.mkdir()
        for name in _PROGRAMS.split():
            if found := shutil.which(name, path=os.defpath) or shutil.which(name):
                (programs / name).symlink_to(found)
        (programs / "python3").symlink_to(sys.executable)
        # Not those that a fixture of a module or of the session sets later.
        self._hidden = [name for name in os.environ if not _ALLOWED.fullmatch(name)]
        self._given = {
            "PATH": str(programs),
            "XDG_CACHE_HOME": str(directory / "cache"),
            "TZ": "UTC",
        }

    @contextmanager
    def applied(self) -> Iterator[None]:
        with ExitStack() as undo:
            undo.callback(time.tzset)
            patch = undo.enter_context(pytest.MonkeyPatch.context())
            for name in self._hidden:
                patch.delenv(name, raising=False)
            for name, value in self._given.items():
                patch.setenv(name, value)
            time.tzset()
            yield


def shorten_temporary_directory(patch: pytest.MonkeyPatch) -> None:
    """Replace a long TMPDIR. Other runs must choose the same, since the ports' locks are there."""
    for directory in filter(_SHORT_PATH.fullmatch, (tempfile.gettempdir(), "/tmp", "/var/tmp")):
        with suppress(OSError), tempfile.TemporaryFile(dir=directory):
            patch.setenv("TMPDIR", directory)
            patch.setattr(tempfile, "tempdir", directory)
            return


def user_home() -> Path:
    """Return the real home directory, for finding installed tools."""
    return Path(os.environ.get(_USER_HOME) or Path.home())


def isolate_environment(patch: pytest.MonkeyPatch, home: Path) -> None:
    """Remove the user's settings from the environment, and make `home` the home directory."""
    for name, value in list(os.environ.items()):
        if name.startswith(_SETTINGS) or name in _BELOW_HOME:
            patch.delenv(name)
        elif name.startswith("KVSTORE_") and os.sep in value:
            patch.setenv(name, str(Path(value).absolute()))  # the working directory will change
    # The tests that install packages need the proxy, but no server of a test is behind it.
    if any(name.lower().endswith("_proxy") for name in os.environ):
        direct = os.environ.get("no_proxy") or os.environ.get("NO_PROXY")
        patch.setenv("no_proxy", ",".join(filter(None, [direct, "localhost,127.0.0.1,::1"])))
    # Caches hold no settings, and take minutes to rebuild.
    patch.setenv("XDG_CACHE_HOME", os.environ.get("XDG_CACHE_HOME") or str(user_home() / ".cache"))
    patch.setenv(_USER_HOME, str(user_home()))
    patch.setenv("HOME", str(home))
    patch.setenv("KVSTORE_REGISTRIES", "127.0.0.1")  # no kubelet may pull from a public registry
    # Outside the checkout's root, `python -m` would import the installed tree instead of this one.
    # With a safe path, PYTHONPATH takes precedence: `make test-all` puts compiled code first.
    given = [Path(entry) for entry in os.environ.get("PYTHONPATH", "").split(os.pathsep) if entry]
    entries = [*given, ROOT] if sys.flags.safe_path else [ROOT, *given]
    unique = dict.fromkeys(str(entry.absolute()) for entry in entries)
    patch.setenv("PYTHONPATH", os.pathsep.join(unique))
