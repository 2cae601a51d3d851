"""A rendezvous backend for PyTorch's `torchrun`, on kvstore or etcd.

PyTorch implements the rendezvous itself. It needs one value with compare-and-swap, and a key-value
store through which the nodes of a round exchange their addresses and ranks.

- `options`: parses `--rdzv-endpoint` and `--rdzv-conf`.
- `job`: the keys of one job, their lease, and the operations on them.
- `adapters`: PyTorch's interfaces and exceptions on top of `job`. Only this module imports torch.

PyTorch imports this module whichever backend is selected, so it must import nothing.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from kvstore.client import Client
    from kvstore.torchrun.adapters import JobStore

PREFIX_DEFAULT = "/torchrun/"
TTL_S_DEFAULT = 300


def create_store(
    client: "Client", name: str, *, prefix: str = PREFIX_DEFAULT, ttl: int = TTL_S_DEFAULT
) -> "JobStore":
    """Return a `torch.distributed.Store`. Stores with the same name and prefix share their keys.

    Keep a reference to it while it is in use: PyTorch's wrappers do not. The keys expire `ttl`
    seconds after the last of these stores has been garbage collected, or its client closed.
    """
    from kvstore.torchrun import adapters  # noqa: PLC0415

    return adapters.create_store(client, name, prefix=prefix, ttl_s=ttl)


def handler_factory() -> Callable[[Any], object]:
    """Return the function that creates rendezvous handlers; the `torchrun.handlers` entry point."""
    return _create_handler


def _create_handler(parameters: Any) -> object:
    from kvstore.torchrun.adapters import create_handler  # noqa: PLC0415

    return create_handler(parameters)
