"""A Kubernetes API for tests: a real API server on a real store, and kubeconfigs to reach it.

    def test_my_operator(kubeconfig): ...        # a path; its context uses a per-test namespace
    def test_many_things(kube_cluster): ...      # the cluster itself

    with KubeCluster() as cluster:               # without pytest
        os.environ["KUBECONFIG"] = str(cluster.kubeconfig())

Like Go's envtest, it serves the whole API, including authentication and RBAC, and by default has
no nodes or controllers. On request it runs them, injects `Faults`, and keeps a `Report`. The
fixtures in `plugin` share one cluster per test process.
"""

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from kvstore_kube.launcher.controls import ControlFailed, Faults, Report
    from kvstore_kube.testing.kube_cluster import KubeCluster

__all__ = ["ControlFailed", "Faults", "KubeCluster", "Report"]


def __getattr__(name: str) -> object:
    """Import a name when it is first used, since every pytest run loads this package."""
    if name == "kube_cluster":
        return import_module(f"{__name__}.{name}")
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    module = "testing.kube_cluster" if name == "KubeCluster" else "launcher.controls"
    return getattr(import_module(f"kvstore_kube.{module}"), name)


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
