"""Isolates the tests from the user's clusters, contexts and environment variables.

Our commands read settings from the working directory (`.kvstore`), the home directory and the
environment. A test that picked up the user's would fail, or write to the user's cluster.
"""

import os
import sys
from pathlib import Path

import pytest

from tests.support.readme import ROOT

_USER_HOME = "KVSTORE_USER_HOME"
_SETTINGS = ("ETCD", "KUBE", "KVSTORECTL_", "KVSTORE_FAILPOINTS", "NOTIFY_SOCKET")
"""Prefixes of variables that configure our commands. Other `KVSTORE_*` configure the tests."""
_BELOW_HOME = ("XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_STATE_HOME")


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
