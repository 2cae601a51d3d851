"""What a pod worker needs from its node."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Protocol

from kvstore.base.clock import Clock
from kvstore_kube.informer.api import Api
from kvstore_kube.informer.recorder import EventSink
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kubelet.pods.resizing import Obstacle
from kvstore_kube.kubelet.runtime.interface import ContainerConfig, Run, Runtime


class Preparation(Protocol):
    """Prepares what a pod needs from the node before its containers start."""

    def is_intact(self, pod: JsonObject) -> bool:
        """Whether a prepared pod still has everything that belongs to its sandbox."""
        ...

    async def reset(self, pod: JsonObject) -> None:
        """Remove what is left of the pod's last sandbox."""
        ...

    async def prepare(self, pod: JsonObject) -> None:
        """Create or refresh the pod's volumes.

        Raises:
            CannotStart: a volume is not available yet.
        """
        ...

    def config(self, pod: JsonObject, container: JsonObject, image: str) -> ContainerConfig:
        """Build a container's runtime configuration.

        Raises:
            CannotStart: the image, or a source of its environment, is missing.
        """
        ...


@dataclass(frozen=True, slots=True)
class Node:
    """The dependencies that all pod workers of a node share."""

    api: Api
    runtime: Runtime
    preparation: Preparation
    recorder: EventSink
    clock: Clock
    host_ip: str
    runs_probes: bool = True
    admit_resize: Callable[[JsonObject, Mapping[str, Run]], Obstacle | None] = lambda *_: None
