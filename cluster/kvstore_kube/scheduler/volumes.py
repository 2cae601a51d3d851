"""Volume binding: finds the nodes where a pod's claims can be bound, and their volumes. Pure."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Protocol

from kvstore_kube.informer.volume_matching import chosen, is_reached, requested
from kvstore_kube.kube_api.accessors import is_deleting, name_of, namespace_of
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.volume_claims import (
    SELECTED_NODE,
    claims_of,
    class_of,
    waits_for_consumer,
)

ONE_POD = "ReadWriteOncePod"
_NO_PROVISIONER = "kubernetes.io/no-provisioner"

Find = Callable[[str], JsonObject | None]
"""Returns the object with a key: `namespace/name`, or `name` without a namespace."""


class Volumes(Protocol):
    """Read access to all PersistentVolumes."""

    def get(self, key: str) -> JsonObject | None:
        """Return the volume with this name, if any."""
        ...

    def all(self) -> Iterable[JsonObject]:
        """Return all volumes."""
        ...


@dataclass(frozen=True, slots=True)
class UnboundClaim:
    """An unbound WaitForFirstConsumer claim, with its StorageClass."""

    claim: JsonObject
    storage_class: JsonObject


@dataclass(frozen=True, slots=True)
class PodVolumes:
    """The constraints that a pod's claims place on its node."""

    obstacle: str = ""
    """Why the pod fits on no node at all, worded like kube-scheduler's message."""
    places: tuple[JsonObject, ...] = ()
    """The required node affinity of the pod's bound volumes."""
    undecided: tuple[UnboundClaim, ...] = ()
    """Claims without a volume, the smallest first."""
    present: tuple[JsonObject, ...] = ()
    """The existing volumes, from which to choose."""
    exclusive: frozenset[str] = frozenset()
    """Keys of claims that only one pod at a time may use."""


@dataclass(slots=True)
class Arrangement:
    """How a pod's unbound claims would be satisfied on one node."""

    reserve: list[tuple[JsonObject, JsonObject]] = field(default_factory=list)
    """Existing volumes to reserve, each with its claim."""
    provision: list[JsonObject] = field(default_factory=list)
    """The claims that need dynamic provisioning."""


def volumes_of(pod: JsonObject, claims: Find, volumes: Volumes, classes: Find) -> PodVolumes:
    """Collect the node constraints of a pod's claims."""
    namespace = namespace_of(pod)
    places: list[JsonObject] = []
    undecided: list[UnboundClaim] = []
    exclusive: set[str] = set()
    for name in claims_of(pod):
        key = f"{namespace}/{name}"
        claim = claims(key)
        if claim is None:
            return PodVolumes(f'persistentvolumeclaim "{name}" not found')
        if is_deleting(claim):
            return PodVolumes(f'persistentvolumeclaim "{name}" is being deleted')
        if ONE_POD in list_at(claim, "spec", "accessModes"):
            exclusive.add(key)
        storage_class = classes(class_of(claim))
        if string_at(claim, "status", "phase") == "Bound":
            volume = volumes.get(string_at(claim, "spec", "volumeName"))
            if place := object_at(volume, "spec", "nodeAffinity", "required"):
                places.append(place)
        elif storage_class is not None and waits_for_consumer(storage_class):
            undecided.append(UnboundClaim(claim, storage_class))
        else:
            return PodVolumes("pod has unbound immediate PersistentVolumeClaims")
    undecided.sort(key=lambda wanted: requested(wanted.claim).nano)
    present = tuple(volumes.all()) if undecided else ()
    return PodVolumes("", tuple(places), tuple(undecided), present, frozenset(exclusive))


def arranged(volumes: PodVolumes, labels: Mapping[str, Any], node_name: str) -> Arrangement | None:
    """Match the unbound claims to volumes or provisioners on a node; None if one fails."""
    arrangement = Arrangement()
    taken: set[str] = set()

    def is_possible(volume: JsonObject) -> bool:
        is_taken = name_of(volume) in taken
        return not is_taken and is_reached(volume, labels, node_name)

    for wanted in volumes.undecided:
        selected = object_at(wanted.claim, "metadata", "annotations").get(SELECTED_NODE)
        if selected and selected != node_name:
            return None
        volume = None if selected else chosen(volumes.present, wanted.claim, is_possible)
        if volume is not None:
            taken.add(name_of(volume))
            arrangement.reserve.append((volume, wanted.claim))
        elif _can_provision(wanted.storage_class, labels):
            arrangement.provision.append(wanted.claim)
        else:
            return None
    return arrangement


def _can_provision(storage_class: JsonObject, labels: Mapping[str, Any]) -> bool:
    """Whether a StorageClass can provision volumes for a node with these labels."""
    if string_at(storage_class, "provisioner") in ("", _NO_PROVISIONER):
        return False
    terms = list_at(storage_class, "allowedTopologies")
    return not terms or any(
        all(
            labels.get(string_at(expression, "key")) in list_at(expression, "values")
            for expression in list_at(term, "matchLabelExpressions")
        )
        for term in terms
    )
