"""Benchmarks that need this repository. `kvstore bench` itself is in `src/kvstore_bench`."""

import sys
from importlib.abc import MetaPathFinder
from importlib.machinery import ModuleSpec
from importlib.util import spec_from_file_location
from pathlib import Path

ROOT = Path(__file__).parent.parent
SCRIPTS = {
    "large": ("store.large.command", "Measure a store of gigabytes, and its maintenance."),
    "many-keys": ("store.many_keys", "Run `large` for the throughput with millions of keys."),
    "maintenance": ("store.maintenance", "Run `large` for maintenance under saturating puts."),
    "open-pages": ("store.open_pages", "Measure puts with ten tabs of the web UI open."),
    "read-replicas": ("store.read_replicas", "Measure 5,000 watchers on leader and replicas."),
    "embedding": ("library.embedding", "Measure embedded nodes, beside pysyncobj."),
    "client": ("library.client", "Compare the CPU time of the client's calls with Redis."),
    "simulation": ("library.simulation", "Measure a simulated test's seeds per CPU-second."),
    "kubernetes": ("kubernetes.api_server", "Compare the API server with kube-apiserver."),
    "kubernetes-growth": ("kubernetes.growth", "Measure a large Kubernetes cluster."),
    "kubernetes-lists": ("kubernetes.lists", "Compare the cost of listing custom objects."),
    "control-plane": ("kubernetes.control_plane", "Compare controllers with upstream's."),
    "envtest": ("kubernetes.envtest", "Measure what a controller's tests wait for."),
    "containers": ("kubernetes.containers", "Measure the time to a page from a pod. Needs root."),
}
"""The commands that are a module with `main(arguments)`: that module, and a line of help."""


class _FormerNames(MetaPathFinder):
    """Keeps `python -m bench.many_keys` working, and the same for each of the `SCRIPTS`."""

    def find_spec(self, name: str, *_: object) -> ModuleSpec | None:
        package, _, command = name.partition(".")
        if package != __name__ or (script := SCRIPTS.get(command.replace("_", "-"))) is None:
            return None
        return spec_from_file_location(name, ROOT / "bench" / f"{script[0].replace('.', '/')}.py")


sys.meta_path.append(_FormerNames())  # last, so that the package `bench.kubernetes` comes first
