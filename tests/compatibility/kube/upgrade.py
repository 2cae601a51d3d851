"""Opens a cluster with nodes that a release stored, then raises its Kubernetes release.

`make upgrade` runs this, as `python -m tests.compatibility.kube.upgrade`. With `--record`, it
checks only the last release, and saves its store for `test_sample`.
"""

import base64
import contextlib
import json
import lzma
import os
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import yaml

from kvstore.client import Client, prefix
from kvstore.testing import wait_until
from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.objects import JsonObject, list_at, member
from tests.compatibility.kube import objects
from tests.compatibility.kube.objects import NAMESPACE, STORED, Objects, Stored
from tests.compatibility.released import RELEASED, UPGRADED_FROM, Release, released
from tests.support.kube.process import KubeClient
from tests.support.ports import free_base_port
from tests.support.readme import RELEASES

SAMPLE = "kube.json.xz"
_PODS = f"/api/v1/namespaces/{NAMESPACE}/pods"
_WEB = f"/apis/apps/v1/namespaces/{NAMESPACE}/deployments/web"
_NODE_BINDING = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/system:node"
_NO_PULLS = {"KVSTORE_REGISTRIES": "127.0.0.1"}
"""All pods are process pods, and no kubelet may turn to a public registry."""
_WATCHED_S = 10
"""How long the controllers get to do something needless."""
_until = partial(wait_until, timeout_s=180)


@contextlib.contextmanager
def running(directory: Path, *flags: str, by: Release | None = None) -> Iterator[KubeClient]:
    """Run the cluster in `directory` with a release, or with the working tree."""

    def local(*arguments: str) -> None:
        program = [str(by.python) if by else sys.executable, "-m", "kvstore.cli.umbrella"]
        subprocess.run(
            [*program, "local", *arguments, f"--dir={directory}"],
            env=os.environ | _NO_PULLS | (by.environment if by else {}),
            stdout=subprocess.DEVNULL,
            check=True,
        )

    try:
        local("up", "--detach", *flags)
        yield _client(directory / "kube" / "kubeconfig")
    finally:
        local("stop")


def _client(kubeconfig: Path) -> KubeClient:
    config = yaml.safe_load(kubeconfig.read_text())
    cluster, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
    authority = base64.b64decode(cluster["certificate-authority-data"]).decode()
    tls = ssl.create_default_context(cadata=authority)
    with tempfile.NamedTemporaryFile() as file:
        for name in ("client-certificate-data", "client-key-data"):
            file.write(base64.b64decode(user[name]))
        file.flush()
        tls.load_cert_chain(file.name)
    return KubeClient(cluster["server"], tls=tls)


def _is_running(pod: JsonObject, since: str) -> bool:
    statuses = list_at(pod, "status", "containerStatuses")
    return bool(statuses) and all(
        status["ready"] and member(status, "state", "running", "startedAt") >= since
        for status in statuses
    )


def _settle(kube: KubeClient, stored: Stored, since: str) -> None:
    """Wait until the workloads are ready, in containers that started at or after a time."""

    def is_settled() -> bool:
        pods = kube.get(_PODS)["items"]
        job = kube.get(f"/apis/batch/v1/namespaces/{NAMESPACE}/jobs/done")
        return (
            len(pods) == stored.running_pods + stored.other_pods
            and sum(_is_running(pod, since) for pod in pods) == stored.running_pods
            and "completionTime" in job["status"]
        )

    _until(is_settled, what="the workloads are ready")


def _now() -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())


def _roll_out(kube: KubeClient, version: str) -> None:
    change = {"spec": {"template": {"metadata": {"annotations": {"version": version}}}}}
    kube.patch(_WEB, change)

    def is_done() -> bool:
        pods = kube.get(_PODS, labelSelector="app=web")["items"]
        versions = [member(pod, "metadata", "annotations", "version") for pod in pods]
        return versions == [version] * 2 and all(_is_running(pod, "") for pod in pods)

    _until(is_done, what="the rollout")


def _record(before: Objects, port: int) -> None:
    """Save the store, without what a server creates by itself and what expires."""

    def is_kept(name: str) -> bool:
        parts = ("system:", "flowschemas", "prioritylevel", "apiservices", "/events/")
        return not any(part in name for part in parts)

    with Client(f"127.0.0.1:{port}") as client:
        stored = {
            kv.key.decode(): kv.value.decode() for kv in client.range(prefix("/registry/")).kvs
        }
    sample = {
        "store": {key: value for key, value in stored.items() if is_kept(key)},
        "objects": {path: obj for path, obj in before.items() if is_kept(path)},
    }
    (RELEASES / RELEASED / SAMPLE).write_bytes(lzma.compress(json.dumps(sample).encode()))


def _findings(
    kube: KubeClient, stored: Stored, before: Objects, minor: int, since: str
) -> list[str]:
    assert kube.get("/version")["minor"] == str(minor)
    assert not kube.get(_NODE_BINDING).get("subjects")
    _settle(kube, stored, since)
    time.sleep(_WATCHED_S)
    return [
        *objects.losses(kube, before),
        *objects.failed_updates(kube, before),
        *objects.lapsed_rules(kube, stored),
        *(objects.still_accepted(kube) if "invalid" in stored.sections else ()),
    ]


def check(directory: Path, by: Release, *, records: bool) -> Iterator[str]:
    """Yield what is wrong."""
    port, stored = free_base_port(1), STORED[by.commit]
    with running(directory, "-n1", "--kube", "--nodes=2", f"--base-port={port}", by=by) as kube:
        objects.create(kube, stored)
        _roll_out(kube, "stored")  # leaves a former ReplicaSet
        _settle(kube, stored, "")
        before = objects.everything(kube)
        if records:
            _record(before, port)
    before[_NODE_BINDING].pop("subjects", None)  # the Node authorizer replaces them
    since = _now()
    with running(directory) as kube:
        yield from _findings(kube, stored, before, stored.minor, since)
        print(f"{len(before)} objects of {by.commit} checked in 1.{stored.minor}", flush=True)
    since, newest = _now(), release.MINORS[-1]
    with running(directory, f"--kube-version=1.{newest}") as kube:
        yield from _findings(kube, stored, before, newest, since)
        _roll_out(kube, "raised")
        paths = objects.delete(kube, stored)
        _until(
            lambda: all(kube.request("GET", path).code == 404 for path in reversed(paths)),
            what="all objects are gone",
        )
        print(f"checked in 1.{newest}; rolled out and deleted", flush=True)


def main() -> int:
    is_whole = True
    records = "--record" in sys.argv
    if records and (file := RELEASES / RELEASED / SAMPLE).exists():
        sys.exit(f"{file} is there already: what a release has written is kept as it is")
    for commit in [RELEASED] if records else UPGRADED_FROM:
        with tempfile.TemporaryDirectory(prefix="kvstore-kube-") as directory:
            for finding in check(Path(directory) / "cluster", released(commit), records=records):
                print(finding, flush=True)
                is_whole = False
    return 0 if is_whole else 1


if __name__ == "__main__":
    sys.exit(main())
