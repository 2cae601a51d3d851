"""The etcd version that kvstore emulates, and whether this installation is compiled."""

from importlib.util import find_spec

ETCD_VERSION = "3.7.4"
"""The version that `/version`, Status and the tools report."""
ETCD_SERIES = ETCD_VERSION.rpartition(".")[0]
"""Major and minor version only: the cluster version and the API version."""
STORAGE_VERSION = f"{ETCD_SERIES}.0"


def is_compiled() -> bool:
    """Whether the modules on the request path are compiled with mypyc."""
    spec = find_spec("kvstore.wire.protobuf")
    return spec is not None and not str(spec.origin).endswith(".py")


def form() -> str:
    """Describe the kind of build, for `--version`."""
    return "compiled" if is_compiled() else "plain Python"
