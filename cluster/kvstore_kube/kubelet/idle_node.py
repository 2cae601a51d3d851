"""A node that only pretends to run containers, for tests and benchmarks.

It is the real kubelet with an idle runtime, so pods go through their usual states. Whatever a pod
says, the node starts no process, writes no file, and connects only to the API server.
"""

import asyncio
from pathlib import Path

from kvstore_kube.informer.component import Work, run_component
from kvstore_kube.informer.connection import Connection
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.http_api import HttpApi
from kvstore_kube.informer.resources import SERVICES
from kvstore_kube.kube_api.accessors import owners_of, uid_of
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, string_at
from kvstore_kube.kubelet.kubelet import Kubelet
from kvstore_kube.kubelet.node import NodeConfig, NodeKeeper
from kvstore_kube.kubelet.runtime.idle_runtime import EXIT, IdleRuntime
from kvstore_kube.kubelet.runtime.interface import CannotStart, ContainerConfig
from kvstore_kube.kubelet.sandbox import volumes
from kvstore_kube.kubelet.sandbox.container_config import environment as environment_of
from kvstore_kube.kubelet.sandbox.images import Images
from kvstore_kube.kubelet.sandbox.preparation import NodePreparation

NODES_MAX = 256
CAPACITY = {"cpu": "64", "memory": "256Gi", "pods": "110", "ephemeral-storage": "1Ti"}
EXIT_CODE = "testing.kvstore/exit-code"
"""The annotation of a pod whose containers exit at once with this code, or `never`."""
_EXIT_CODES = frozenset(map(str, range(256)))
_FROM_OBJECTS = ("configMap", "secret", "projected")


async def run(connection: Connection, number: int, directory: Path, ready: Work) -> None:
    """Run the node `idle-NUMBER` until cancelled; await `ready` when it is registered.

    `directory` is an empty one, which nodes may share.
    """
    assert 0 <= number < NODES_MAX
    config = NodeConfig(
        name=f"idle-{number}",
        address=f"127.30.{number}.1",
        port=0,  # so that requests for logs fail at once, and reach nobody
        directory=directory,
        pod_cidr=f"198.18.{number}.0/24",  # reserved for benchmarks (RFC 2544)
        manifests=directory / "manifests",
        capacity=CAPACITY,
        runs_probes=False,
    )

    async def prepare(environment: Environment, api: HttpApi) -> Work:
        clock, services = environment.clock, environment.informers.store(SERVICES)
        keeper, runtime = NodeKeeper(api, clock, config), IdleRuntime(directory, clock)
        node = await keeper.register()
        preparation = IdlePreparation(
            api, runtime, Images(directory), clock, node, services=services, can_mount=False
        )
        kubelet = Kubelet(environment, runtime, preparation, config)

        async def work() -> None:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(keeper.run())
                tasks.create_task(kubelet.run())

        return work

    fields = {"pods": f"spec.nodeName={config.name}"}
    await run_component(connection, "kubelet", prepare, ready, fields=fields, host=config.name)


class IdlePreparation(NodePreparation):
    """Accepts every image and volume, but waits for missing ConfigMaps and Secrets."""

    async def prepare(self, pod: JsonObject) -> None:
        """Check that the objects for the pod's volumes exist."""
        facts, sources = await self._load(pod)
        for volume in list_at(pod, "spec", "volumes"):
            if any(kind in volume for kind in _FROM_OBJECTS):
                volumes.contents(volume, facts, sources, lambda _: "")
        self._prepared[uid_of(pod)] = (facts, sources)

    def config(self, pod: JsonObject, container: JsonObject, image: str) -> ContainerConfig:
        """Return a configuration that says only whether the container exits."""
        facts, sources = self._prepared[uid_of(pod)]
        environment_of(container, facts, sources)  # fails if a key is missing
        code = exit_code(pod, container)
        return ContainerConfig(("idle",) if code is None else (EXIT, code), {}, "/", image=image)


def exit_code(pod: JsonObject, container: JsonObject) -> str | None:
    """Return the code with which a container exits at once; None if it keeps running.

    Raises:
        CannotStart: the annotation is malformed.
    """
    if container["name"] in (init["name"] for init in list_at(pod, "spec", "initContainers")):
        return None if container.get("restartPolicy") == "Always" else "0"
    is_of_job = any(
        string_at(owner, "kind") == "Job" and member(owner, "controller") is True
        for owner in owners_of(pod)
    )
    wanted = string_at(pod, "metadata", "annotations", EXIT_CODE) or ("0" if is_of_job else "never")
    if wanted != "never" and wanted not in _EXIT_CODES:
        text = f"the annotation {EXIT_CODE} must be a number from 0 to 255, or never"
        raise CannotStart("CreateContainerConfigError", text)
    return None if wanted == "never" else wanted
