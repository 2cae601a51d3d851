"""Starts a cluster with network namespaces and volumes that version 0.2.0 stored.

`make upgrade` runs this, as `python -m tests.compatibility.kube.volumes`. It needs root, and makes
a network of its own.
"""

import contextlib
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from kvstore.testing import wait_until
from tests.compatibility.kube.upgrade import running
from tests.compatibility.released import VERSION_0_2, released
from tests.support.kube.nodes import processes
from tests.support.readme import ROOT

_API = "/api/v1/namespaces/default"
_COUNT_STARTS = """
import os, signal, socket
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
socket.create_connection(("kubernetes.default", 443)).close()
for volume in ("/claim", "/host"):
    with open(f"{volume}/starts", "a") as file:
        file.write("x")
signal.pause()
"""


def _create(kube, host_path):
    wait_until(lambda: kube.get(f"{_API}/serviceaccounts")["items"], timeout_s=180, what="account")
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1G"}}}
    kube.create(f"{_API}/persistentvolumeclaims", {"metadata": {"name": "data"}, "spec": claim})
    container = {
        "name": "c",
        "image": "python:3",
        "command": ["python3", "-c", _COUNT_STARTS],
        "volumeMounts": [{"name": name, "mountPath": f"/{name}"} for name in ("claim", "host")],
    }
    volumes = [
        {"name": "claim", "persistentVolumeClaim": {"claimName": "data"}},
        {"name": "host", "hostPath": {"path": str(host_path), "type": "DirectoryOrCreate"}},
    ]
    spec = {"containers": [container], "volumes": volumes, "nodeName": "n2"}
    kube.create(f"{_API}/pods", {"metadata": {"name": "counter"}, "spec": spec})


def _network():
    script = "ip -o address; ip -o link; ip route show table all; ip netns; nft list tables"
    return subprocess.check_output(["sh", "-ec", script], text=True)


def check(home, release):
    """Raise an error unless each start of the cluster finds the pod's files where they belong."""
    directory, host_path, before = home / "cluster", home / "host", _network()
    own = directory / "kube/n2/host" / host_path.relative_to("/")

    def counted(*expected):
        def counts():
            places = (*directory.glob("kube/volumes/*"), host_path, own)
            files = [place / "starts" for place in places]
            return tuple(file.stat().st_size if file.exists() else 0 for file in files)

        what = f"the claim, the machine and the node have seen {expected} starts"
        wait_until(lambda: counts() == expected, timeout_s=180, what=what)
        print(what, flush=True)

    flags = ("-n1", "--kube", "--nodes=2", "--network=namespaces")
    with running(directory, *flags, by=release) as kube:
        _create(kube, host_path)
        counted(1, 1, 0)
    with running(directory):
        counted(2, 2, 0)
    with running(directory, by=release):
        counted(3, 3, 0)
        for pid in sorted(
            processes(f"kvstore.cli.* .*{directory}|kvstore_kube.cli.* .*{directory}")
        ):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)  # its containers and its network stay
        with running(directory):
            counted(4, 4, 0)
    with running(directory, "--host-paths=node"):
        counted(5, 4, 1)
    with running(directory, f"--share={host_path}"):
        counted(6, 5, 1)
    assert _network() == before


def main():
    if os.geteuid():
        print("not run: a cluster with network namespaces needs root")
        return
    release = released(VERSION_0_2)  # first: installing it needs the machine's network
    if "KVSTORE_OWN_NETWORK" not in os.environ:
        os.execvp("bash", ["bash", ROOT / "tests/support/own_network.sh", *sys.orig_argv])
    with tempfile.TemporaryDirectory(prefix="kvstore-kube-") as home:
        check(Path(home), release)


if __name__ == "__main__":
    main()
