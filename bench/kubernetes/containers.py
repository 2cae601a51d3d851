"""`python -m bench containers`: the time from `kvstore local up` to a page from nginx in a pod.

Each round has a new cluster of two nodes, with only the image in its cache. The page is fetched
through a Service. Exits with 1 if the median misses the goal.
"""

import os
import shutil
import statistics
import subprocess
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory

import click

from bench import ROOT
from tests.support.containers.cluster import Cluster, push_nginx
from tests.support.containers.oci_images import Registry, running_registry
from tests.support.kube.nodes import until

GOAL_S = 15.0
_NEEDED = ("kubectl", "runc", "skopeo", "umoci", "ip", "nft")
_FOR_THE_PAGE = ("docker-registry", "busybox", "nginx", "curl")


def _serve_a_page(cluster: Cluster) -> tuple[float, float]:
    """Return the seconds until the cluster takes pods, and until the page has arrived."""
    started = time.perf_counter()
    cluster.up("--nodes=2", "--network=namespaces")
    up_s = time.perf_counter() - started
    cluster.kubectl("create configmap site --from-literal=index.html=hello")
    mounts = [{"name": "site", "mountPath": "/data"}]
    pod = {
        "containers": [
            {"name": "web", "image": f"{cluster.registry}/nginx:1", "volumeMounts": mounts}
        ],
        "volumes": [{"name": "site", "configMap": {"name": "site"}}],
        "imagePullSecrets": [{"name": "login"}],
    }
    labels = {"app": "web"}
    template = {"metadata": {"labels": labels}, "spec": pod}
    spec = {"selector": {"matchLabels": labels}, "template": template}
    cluster.create("Deployment", "web", spec, "apps/v1")
    address = cluster.kubectl("expose deployment web --port=80 -o jsonpath={.spec.clusterIP}")
    curl = ("curl", "--noproxy", "*", "--max-time", "0.2", address)
    until(
        "the page is served",
        lambda: subprocess.run(curl, capture_output=True, check=False).stdout == b"hello",
    )
    return up_s, time.perf_counter() - started


def _round(home: Path, registry: Registry) -> tuple[float, float]:
    cluster = Cluster(home, registry)
    images, kept = cluster.directory / "kube/images", home / "images"
    if kept.exists():
        images.parent.mkdir(parents=True)
        kept.rename(images)
    try:
        took = _serve_a_page(cluster)
        images.rename(kept)
    finally:
        cluster.kvstore("local", "stop")
        cluster.kvstore("local", "rm", "--yes")
    return took


@click.command(help=__doc__)
@click.option("--rounds", type=click.IntRange(1), default=5, show_default=True)
def main(rounds: int) -> None:
    """Measure, in a network namespace of its own."""
    missing = [name for name in (*_NEEDED, *_FOR_THE_PAGE) if shutil.which(name) is None]
    if missing or os.geteuid():
        raise click.ClickException(f"missing: {', '.join(missing) or 'root'}")
    if "KVSTORE_OWN_NETWORK" not in os.environ:
        script = ROOT / "tests" / "support" / "own_network.sh"
        sys.exit(subprocess.call(["bash", script, sys.executable, *sys.orig_argv[1:]]))
    with TemporaryDirectory() as home:
        with running_registry(Path(home)) as registry:
            push_nginx(registry)
            print(f"served, with a pull from loopback: {_round(Path(home), registry)[1]:.1f} s")
        # The registry is gone, so the image can only come from the cache.
        up, served = zip(*(_round(Path(home), registry) for _ in range(rounds)), strict=True)
    for what, times in (("cluster ready", up), ("served, image cached", served)):
        print(f"{what}: {statistics.median(times):.1f} s ({min(times):.1f} to {max(times):.1f})")
    if statistics.median(served) >= GOAL_S:
        raise click.ClickException(f"the goal is under {GOAL_S:g} s")


if __name__ == "__main__":
    main()
