"""Finds the real etcd 3.7 that kvstore is compared with.

The search order is `KVSTORE_ETCD` (a directory), PATH, and the cache of `tools/build_etcd.sh`.
Other releases are ignored, since the expected differences are written against 3.7.
`KVSTORE_REFERENCE_ETCD` and `KVSTORE_ETCDCTL` override single binaries, without a version check.
"""

import functools
import os
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from kvstore.testing.program import built_etcds
from tests.support.clusters.process import ClusterProcess, Program
from tests.support.programs import TIER, missing

RELEASE = "3.7"
NO_ETCD = (
    f"etcd {RELEASE} not found: put it on PATH, set KVSTORE_ETCD to its directory, "
    "or build it with Go by running `make etcd`"
)


@functools.cache
def etcd_program() -> Program | None:
    """Return the reference etcd, or None if it is not installed or this is `make test`.

    Raises:
        FileNotFoundError: `KVSTORE_ETCD` is set but wrong.
    """
    if TIER == "quick":
        return None
    if override := os.environ.get("KVSTORE_REFERENCE_ETCD"):
        return Program(name="etcd", command=(override,))
    directory = os.environ.get("KVSTORE_ETCD")
    candidates = [Path(directory, "etcd")] if directory else [shutil.which("etcd"), *built_etcds()]
    for path in filter(None, candidates):
        if os.access(path, os.X_OK) and _is_reference_release(path):
            return Program(name="etcd", command=(str(path),))
    if directory:
        raise FileNotFoundError(f"KVSTORE_ETCD: no etcd {RELEASE} in {directory}")
    return None


def needed_etcd() -> Program:
    """Return the reference etcd, or end the test as `missing` does."""
    return etcd_program() or missing(NO_ETCD)


def _is_reference_release(path: str | Path) -> bool:
    result = subprocess.run([path, "--version"], check=False, capture_output=True, text=True)
    return result.stdout.startswith(f"etcd Version: {RELEASE}.")


def etcd_tool(name: str) -> str:
    """Return the path of `etcdctl` or `etcdutl` of the reference etcd, or end the test."""
    if name == "etcdctl" and (override := os.environ.get("KVSTORE_ETCDCTL")):
        return override
    path = Path(needed_etcd().command[0]).with_name(name)
    if not path.exists():
        missing(f"{path} not found: `make etcd` builds it")
    return str(path)


def search_path() -> str:
    """Return a PATH that finds this environment's commands and the reference `etcdctl`."""
    directories = [str(Path(sys.executable).parent), os.environ["PATH"]]
    etcdctl = etcd_tool("etcdctl")
    if shutil.which("etcdctl", path=os.pathsep.join(directories)) != etcdctl:
        directories.insert(0, str(Path(etcdctl).parent))
    return os.pathsep.join(directories)


def real_etcd(member_count: int = 1, *, flags: Sequence[str] = ()) -> ClusterProcess:
    """Return a cluster of real etcd members, not started yet."""
    return ClusterProcess(needed_etcd(), member_count, flags=flags)
