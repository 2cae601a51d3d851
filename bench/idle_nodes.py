"""`python -m bench.idle_nodes KUBECONFIG COUNT`: nodes that only pretend to run containers.

Each node is a complete kubelet with its own connection, informers and lease, but a fake container
runtime. The nodes share one process, so that many fit on a machine.
"""

import asyncio
import contextlib
import os
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from kvstore.base.clock import SystemClock
from kvstore.base.entropy import SystemEntropy
from kvstore_kube.cli.component import with_informers
from kvstore_kube.cli.logs import log_to_standard_error
from kvstore_kube.informer.connection import from_kubeconfig
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.http_api import HttpApi
from kvstore_kube.informer.informers import SharedInformers
from kvstore_kube.informer.recorder import Recorder
from kvstore_kube.informer.resources import SERVICES
from kvstore_kube.kubelet.kubelet import Kubelet
from kvstore_kube.kubelet.node import NodeConfig, NodeKeeper
from kvstore_kube.kubelet.sandbox.images import Images
from kvstore_kube.kubelet.sandbox.preparation import NodePreparation
from tests.support.idle_runtime import IdleRuntime

CAPACITY = {"cpu": "64", "memory": "256Gi", "pods": "110"}
READY_LINE = "nodes are registered"


async def node(kubeconfig: Path, number: int, directory: Path, registered: asyncio.Barrier) -> None:
    """Run one node until cancelled."""
    clock, entropy = SystemClock(), SystemEntropy()
    config = NodeConfig(
        name=f"idle-{number}",
        address=f"10.30.{number}.1",
        port=10250,
        directory=directory,
        pod_cidr=f"10.30.{number}.0/24",
        manifests=directory / "manifests",
        capacity=CAPACITY,
    )
    async with HttpApi(from_kubeconfig(kubeconfig), field_manager="kubelet") as api:
        recorder = Recorder(api, clock, entropy, "kubelet", host=config.name)
        informers = SharedInformers(api, entropy, fields={"pods": f"spec.nodeName={config.name}"})
        environment = Environment(api, informers, recorder, clock, entropy)
        keeper = NodeKeeper(api, clock, config)
        registration = await keeper.register()
        runtime = IdleRuntime(directory)
        services = informers.store(SERVICES)
        preparation = NodePreparation(
            api, runtime, Images(directory), clock, registration, services=services, can_mount=False
        )
        kubelet = Kubelet(environment, runtime, preparation, config)
        await registered.wait()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(recorder.run())
            tasks.create_task(keeper.run())
            tasks.create_task(with_informers(informers, kubelet.run))


async def _run(kubeconfig: Path, directories: Sequence[Path]) -> None:
    registered = asyncio.Barrier(len(directories) + 1)
    async with asyncio.TaskGroup() as tasks:
        for number, directory in enumerate(directories):
            tasks.create_task(node(kubeconfig, number, directory, registered))
        await registered.wait()
        print(READY_LINE, flush=True)


def main(arguments: Sequence[str] | None = None) -> None:
    """Run until the process is terminated."""
    kubeconfig, count = sys.argv[1:] if arguments is None else arguments
    log_to_standard_error()
    with contextlib.suppress(PermissionError):  # real nodes would have their own CPUs
        os.nice(-10)
    with tempfile.TemporaryDirectory() as directory:
        directories = [Path(directory, str(number)) for number in range(int(count))]
        for one in directories:
            one.mkdir()
        asyncio.run(_run(Path(kubeconfig), directories))


if __name__ == "__main__":
    main()
