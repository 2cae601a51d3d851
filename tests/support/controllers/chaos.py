"""Random interleavings of pod and controller steps with faults, and settling afterwards."""

import random
from collections.abc import Callable

from kvstore_kube.controllers.common.pod_state import is_active, is_ready
from kvstore_kube.controllers.workloads import daemon_plan
from kvstore_kube.informer.resources import PODS
from kvstore_kube.informer.store import key_of
from kvstore_kube.kube_api.accessors import is_deleting
from kvstore_kube.kube_api.objects import JsonObject, string_at
from tests.support.controllers.world import World, set_pod_status


def pod_template(app: str, image: str, version: str) -> JsonObject:
    """A template of one container."""
    containers = [{"name": "c", "image": f"{image}:{version}"}]
    return {"metadata": {"labels": {"app": app}}, "spec": {"containers": containers}}


def active_pods(world: World) -> list[JsonObject]:
    """The pods that have neither finished nor been deleted."""
    return [pod for pod in world.api.objects(PODS) if is_active(pod)]


def kubelet_step(world: World, choice: int) -> bool:
    """Bind, start or remove one pod, like a scheduler or kubelet; return whether there was one."""
    pods = [
        pod
        for pod in world.api.objects(PODS)
        if is_deleting(pod) or (is_active(pod) and not is_ready(pod))
    ]
    if not pods:
        return False
    pod = pods[choice % len(pods)]
    if is_deleting(pod):
        world.api.remove(PODS, key_of(pod))
    elif not string_at(pod, "spec", "nodeName"):
        name = daemon_plan.node_name_of(pod) or f"n{choice % 3}"
        world.api.put(PODS, {**pod, "spec": {**pod["spec"], "nodeName": name}})
    else:
        set_pod_status(world, pod, "Running", ready=True)
    return True


def chaos(
    world: World,
    rng: random.Random,
    steps: int,
    *,
    kills: bool,
    node_step: Callable[[World, int], bool] = kubelet_step,
) -> None:
    """Run random steps with API faults.

    With `kills`, pods fail too; `node_step` plays the nodes.
    """
    world.api.fault = lambda _verb, _resource: rng.choice([""] * 8 + ["refuse", "lose", "drop"])
    for _ in range(steps):
        choice = rng.randrange(1 << 16)
        match rng.randrange(12):
            case 0 | 1 | 2 | 3:
                world.deliver(choice)
            case 4 | 5 | 6:
                world.work(choice)
            case 7 | 8:
                node_step(world, choice)
            case 9:
                world.elapse(choice % 7)
            case 10 if kills and (pods := active_pods(world)):
                set_pod_status(world, pods[choice % len(pods)], "Failed", ready=False)
            case 11 if choice % 4 == 0:
                world.restart()
            case _:
                pass
        world.check()


def settle(world: World) -> None:
    """Run controllers and kubelets without faults until they are idle."""
    world.settle(between=lambda: kubelet_step(world, 0))
