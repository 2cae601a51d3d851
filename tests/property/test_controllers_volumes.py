"""Claims are bound to volumes despite faults, and nothing is bound twice."""

import os
import random
from collections.abc import Sequence
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kvstore_kube.controllers.storage.persistent_volumes import (
    VolumeClaimsController,
    VolumesController,
)
from kvstore_kube.controllers.storage.volume_protection import (
    CLAIM_FINALIZER,
    ClaimProtectionController,
    VolumeProtectionController,
)
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import (
    PERSISTENT_VOLUME_CLAIMS,
    PERSISTENT_VOLUMES,
    PODS,
    STORAGE_CLASSES,
)
from kvstore_kube.kube_api.objects import JsonObject, object_at, string_at
from tests.support.controllers.objects import pod
from tests.support.controllers.world import World, set_pod_status

EXAMPLES = 300 if os.environ.get("KVSTORE_FULL") else 40


def controllers(environment: Environment, directory: str = "/nowhere") -> Sequence[Controller]:
    return [
        VolumeClaimsController(environment, directory),
        VolumesController(environment, directory),
        ClaimProtectionController(environment),
        VolumeProtectionController(environment),
    ]


def claim(name: str, size: str = "1Gi", storage_class: str = "") -> JsonObject:
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"namespace": "default", "name": name, "finalizers": [CLAIM_FINALIZER]},
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": storage_class,
            "resources": {"requests": {"storage": size}},
        },
    }


def volume(name: str, size: str, policy: str = "Retain") -> JsonObject:
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": name},
        "spec": {
            "accessModes": ["ReadWriteOnce", "ReadOnlyMany"],
            "capacity": {"storage": size},
            "persistentVolumeReclaimPolicy": policy,
            "hostPath": {"path": f"/data/{name}"},
        },
    }


def phases(world: World) -> dict[str, str]:
    return {
        string_at(obj, "metadata", "name"): string_at(obj, "status", "phase")
        for resource in (PERSISTENT_VOLUME_CLAIMS, PERSISTENT_VOLUMES)
        for obj in world.api.objects(resource)
    }


def pairs(world: World) -> dict[str, str]:
    """Return the volume that each claim is bound to."""
    return {
        string_at(obj, "metadata", "name"): string_at(obj, "spec", "volumeName")
        for obj in world.api.objects(PERSISTENT_VOLUME_CLAIMS)
        if string_at(obj, "spec", "volumeName")
    }


def test_a_claim_gets_the_smallest_sufficient_volume() -> None:
    with World(controllers) as world:
        for name, size in (("large", "100Gi"), ("small", "500Mi"), ("right", "2Gi")):
            world.api.put(PERSISTENT_VOLUMES, volume(name, size))
        world.api.put(PERSISTENT_VOLUME_CLAIMS, claim("mine"))
        world.settle()
        assert pairs(world) == {"mine": "right"}
        assert phases(world) == {
            "mine": "Bound",
            "right": "Bound",
            "large": "Available",
            "small": "Available",
        }
        status = object_at(world.api.objects(PERSISTENT_VOLUME_CLAIMS)[0], "status")
        assert status["capacity"] == {"storage": "2Gi"}


def test_a_deleted_claim_stays_while_a_pod_uses_it_and_its_volume_is_kept(tmp_path: Path) -> None:
    with World(controllers) as world:
        world.api.put(PERSISTENT_VOLUMES, volume("disk", "1Gi"))
        world.api.put(PERSISTENT_VOLUME_CLAIMS, claim("mine"))
        volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": "mine"}}]
        user = world.api.put(PODS, pod("user", nodeName="n1", volumes=volumes))
        world.settle()
        world.delete(PERSISTENT_VOLUME_CLAIMS, "default/mine")
        world.settle()
        assert phases(world) == {"mine": "Bound", "disk": "Bound"}
        set_pod_status(world, user, "Succeeded", ready=False)
        world.settle()
        assert phases(world) == {"disk": "Released"}


def test_a_volume_that_was_deleted_first_is_removed_with_its_claim() -> None:
    with World(controllers) as world:
        finalizers = ["kubernetes.io/pv-protection"]
        disk = volume("disk", "1Gi")
        world.api.put(
            PERSISTENT_VOLUMES, {**disk, "metadata": {"name": "disk", "finalizers": finalizers}}
        )
        world.api.put(PERSISTENT_VOLUME_CLAIMS, claim("mine"))
        world.settle()
        world.delete(PERSISTENT_VOLUMES, "disk")
        world.settle()
        assert phases(world) == {"mine": "Bound", "disk": "Bound"}
        world.delete(PERSISTENT_VOLUME_CLAIMS, "default/mine")
        world.settle()
        assert phases(world) == {}


def test_a_provisioned_volume_is_created_for_its_class_and_deleted_with_its_claim(
    tmp_path: Path,
) -> None:
    with World(lambda environment: controllers(environment, str(tmp_path))) as world:
        metadata = {"name": "standard"}
        provisioner = "kubernetes.io/host-path"
        world.api.put(STORAGE_CLASSES, {"metadata": metadata, "provisioner": provisioner})
        world.api.put(PERSISTENT_VOLUME_CLAIMS, claim("mine", storage_class="standard"))
        world.settle()
        (name,) = pairs(world).values()
        assert phases(world) == {"mine": "Bound", name: "Bound"}
        (made,) = world.api.objects(PERSISTENT_VOLUMES)
        place = Path(string_at(made, "spec", "hostPath", "path"))
        (place / "data").write_text("of a container")
        world.delete(PERSISTENT_VOLUME_CLAIMS, "default/mine")
        world.settle()
        assert phases(world) == {}
        assert not list(tmp_path.iterdir())


def test_a_claim_without_a_matching_volume_reports_the_reason() -> None:
    with World(controllers) as world:
        world.api.put(PERSISTENT_VOLUMES, volume("small", "1Mi"))
        world.api.put(PERSISTENT_VOLUME_CLAIMS, claim("none"))
        world.api.put(PERSISTENT_VOLUME_CLAIMS, claim("unknown", storage_class="gold"))
        world.settle()
        assert pairs(world) == {}
        reasons = {(name, reason) for name, reason, _ in world.recorder.events}
        assert reasons == {("none", "FailedBinding"), ("unknown", "ProvisioningFailed")}


@pytest.mark.slow
@settings(max_examples=EXAMPLES, deadline=None)
@given(st.integers(0, 2**32))
def test_no_volume_has_two_claims_and_all_that_can_be_bound_are(seed: int) -> None:
    rng = random.Random(seed)
    with World(controllers) as world:

        def check() -> None:
            taken = list(pairs(world).values())
            assert len(taken) == len(set(taken)), "two claims have one volume"

        world.check = check
        world.api.fault = lambda _verb, _resource: rng.choice([""] * 8 + ["refuse", "lose"])
        for number in range(4):
            world.api.put(PERSISTENT_VOLUMES, volume(f"v{number}", f"{number + 1}Gi"))
            world.api.put(PERSISTENT_VOLUME_CLAIMS, claim(f"c{number}", f"{number + 1}Gi"))
        for _ in range(60):
            choice = rng.randrange(1 << 16)
            match rng.randrange(8):
                case 0 | 1 | 2:
                    world.deliver(choice)
                case 3 | 4 | 5:
                    world.work(choice)
                case 6:
                    world.elapse(choice % 7)
                case _ if choice % 5 == 0:
                    world.restart()
                case _ if choice % 5 == 1:
                    world.delete(PERSISTENT_VOLUME_CLAIMS, f"default/c{choice % 4}")
                case _:
                    pass
        world.settle()
        left = {
            string_at(obj, "metadata", "name")
            for obj in world.api.objects(PERSISTENT_VOLUME_CLAIMS)
        }
        free = [name for name, phase in phases(world).items() if phase == "Available"]
        waiting = [
            obj
            for obj in world.api.objects(PERSISTENT_VOLUME_CLAIMS)
            if not string_at(obj, "spec", "volumeName")
        ]
        sizes = {name: int(name[1:]) for name in free}
        for unbound in waiting:
            size = int(string_at(unbound, "metadata", "name")[1:])
            assert all(there < size for there in sizes.values()), "a volume that would do is free"
        assert set(pairs(world)) <= left
