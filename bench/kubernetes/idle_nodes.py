"""Idle nodes in a process of their own. The arguments are a kubeconfig and their number."""

import asyncio
import contextlib
import os
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from kvstore_kube.cli.logs import log_to_standard_error
from kvstore_kube.informer.connection import from_kubeconfig
from kvstore_kube.kubelet import idle_node

READY_LINE = "nodes are registered"


async def _run(kubeconfig: Path, count: int, directory: Path) -> None:
    connection, registered = from_kubeconfig(kubeconfig), asyncio.Barrier(count + 1)
    async with asyncio.TaskGroup() as tasks:
        for number in range(count):
            tasks.create_task(idle_node.run(connection, number, directory, registered.wait))
        await registered.wait()
        print(READY_LINE, flush=True)


def main(arguments: Sequence[str] | None = None) -> None:
    """Run until the process is terminated."""
    kubeconfig, count = sys.argv[1:] if arguments is None else arguments
    log_to_standard_error()
    with contextlib.suppress(PermissionError):  # real nodes would have their own CPUs
        os.nice(-10)
    with tempfile.TemporaryDirectory() as directory:
        asyncio.run(_run(Path(kubeconfig), int(count), Path(directory)))


if __name__ == "__main__":
    main()
