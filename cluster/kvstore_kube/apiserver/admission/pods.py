"""Plugins that set a pod's tolerations, priority and topology labels, and that check a resize."""

from kvstore_kube.apiserver.admission_interface import Attributes, Operation, Plugin
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.accessors import labels_of, name_of
from kvstore_kube.kube_api.admission.limits import pod_resources
from kvstore_kube.kube_api.built_in import NODES, PRIORITY_CLASSES
from kvstore_kube.kube_api.errors import Cause, forbidden
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at
from kvstore_kube.kube_api.pod_resources import COMPUTE
from kvstore_kube.kube_api.quantity import parse_quantity
from kvstore_kube.kube_api.resource import Resource

TOLERATION_S = 300
_TOPOLOGY = ("topology.kubernetes.io/region", "topology.kubernetes.io/zone")


class PodPlugin(Plugin):
    """Base class of plugins that mutate new pods."""

    def __init__(self, context: ServerContext) -> None:
        self.context = context

    async def mutate(self, attributes: Attributes) -> None:
        if self.is_pod_create(attributes) and attributes.obj is not None:
            await self.mutate_pod(attributes, attributes.obj, attributes.obj.setdefault("spec", {}))

    def is_pod_create(self, attributes: Attributes) -> bool:
        """Whether the request creates a pod."""
        return self.is_pod_write(attributes) and attributes.operation is Operation.CREATE

    def is_pod_write(self, attributes: Attributes, subresource: str = "") -> bool:
        """Whether the request creates or updates a pod, or one of its subresources."""
        resource = attributes.resource
        place = resource.group, resource.plural, attributes.subresource
        return place == ("", "pods", subresource) and attributes.obj is not None

    async def mutate_pod(self, attributes: Attributes, pod: JsonObject, spec: JsonObject) -> None:
        """Mutate the pod in place. A plugin that only validates leaves it as it is."""

    async def find(self, resource: Resource, name: str, namespace: str = "") -> JsonObject | None:
        """Return an object that the pod refers to, even one that was only just created."""
        entry = await self.context.look_up(resource, namespace, name)
        return None if entry is None else entry.decoded()


class DefaultTolerationSeconds(PodPlugin):
    """Lets pods tolerate a not-ready or unreachable node for five minutes by default."""

    async def mutate(self, attributes: Attributes) -> None:
        """Add the tolerations that are missing, also after an update has replaced the list."""
        if not self.is_pod_write(attributes):
            return
        spec = object_at(attributes.obj, "spec")
        tolerations = list_at(spec, "tolerations")
        for key in ("node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"):
            if not any(_tolerates(toleration, key) for toleration in tolerations):
                added = {"key": key, "operator": "Exists", "effect": "NoExecute"}
                tolerations = [*tolerations, added | {"tolerationSeconds": TOLERATION_S}]
        spec["tolerations"] = tolerations


def _tolerates(toleration: JsonObject, key: str) -> bool:
    return toleration.get("key") in (key, None, "") and toleration.get("effect") in (
        "NoExecute",
        None,
        "",
    )


class Priority(PodPlugin):
    """Resolves a pod's PriorityClass to a numeric priority."""

    async def mutate(self, attributes: Attributes) -> None:
        """Set the priority of a new pod; an update that omits it keeps it."""
        await super().mutate(attributes)
        for name in ("priority", "preemptionPolicy") if self.is_pod_write(attributes) else ():
            if (former := member(attributes.old, "spec", name)) is not None:
                object_at(attributes.obj, "spec").setdefault(name, former)

    async def mutate_pod(self, attributes: Attributes, pod: JsonObject, spec: JsonObject) -> None:
        """Set the priority of the named class, or of the default class, or 0."""
        name = string_at(spec, "priorityClassName")
        found = await self._class(name)
        if found is None and name:
            why = f"no PriorityClass with name {name} was found"
            raise forbidden("pods", "", attributes.name, why)
        policy = string_at(found, "preemptionPolicy") or "PreemptLowerPriority"
        for field, what, value in (
            ("priority", "integer value of priority", member(found, "value") or 0),
            ("preemptionPolicy", "string value of PreemptionPolicy", policy),
        ):
            if spec.setdefault(field, value) != value:
                why = (
                    f"the {what} ({spec[field]}) must not be provided in pod spec; priority"
                    f" admission controller computed {value} from the given PriorityClass name"
                )
                raise forbidden("pods", "", attributes.name, why)
        if found is not None and not name:
            spec["priorityClassName"] = name_of(found)

    async def _class(self, name: str) -> JsonObject | None:
        if name:
            return await self.find(PRIORITY_CLASSES, name)
        classes = (
            entry.decoded()
            for entry in self.context.cache.range(self.context.prefix(PRIORITY_CLASSES))
        )
        defaults = [candidate for candidate in classes if candidate.get("globalDefault") is True]
        return min(defaults, key=lambda candidate: candidate.get("value", 0), default=None)


class PodTopologyLabels(PodPlugin):
    """Copies a node's zone and region to the pods that are assigned to it."""

    async def mutate(self, attributes: Attributes) -> None:
        """Label a Binding, whose labels go to its pod, or a new pod that names its node."""
        obj, node = attributes.obj, ""
        if self.is_pod_create(attributes):
            node = string_at(obj, "spec", "nodeName")
        elif self.is_pod_write(attributes, "binding") and member(obj, "target", "kind") == "Node":
            node = string_at(obj, "target", "name")
        if not node or obj is None or not release.enabled("PodTopologyLabelsAdmission"):
            return
        entry = self.context.find(NODES, "", node)
        labels = {} if entry is None else entry.labels
        if copied := {key: labels[key] for key in _TOPOLOGY if key in labels}:
            obj["metadata"]["labels"] = labels_of(obj) | copied


class PodResizeValidator(PodPlugin):
    """Since 1.36, refuses a resize that the pod's node could never carry out."""

    async def validate(self, attributes: Attributes) -> None:
        """Compare the new requests with what the node can allocate."""
        spec = object_at(attributes.obj, "spec")
        is_resize = self.is_pod_write(attributes, "resize") and spec != member(
            attributes.old, "spec"
        )
        if not (is_resize and (name := spec.get("nodeName")) and release.since(36)):
            return
        node = await self.find(NODES, name)
        if node is None:
            raise forbidden("pods", "", attributes.name, f'node "{name}" not found')
        system = labels_of(node).get("kubernetes.io/os", "linux")
        if system != "linux":
            why = f'pod resize is only supported on linux nodes, node "{name}" is "{system}"'
            raise forbidden(
                "pods", "", attributes.name, why, causes=[Cause("UnsupportedPlatform", "")]
            )
        if lacking := _shortages(pod_resources(spec)["requests"], node):
            why = f"node didn't have enough allocatable resources: {'; '.join(lacking)}"
            raise forbidden("pods", "", attributes.name, why, causes=[Cause("NodeCapacity", "")])


def _shortages(requests: JsonObject, node: JsonObject) -> list[str]:
    found = []
    for name in COMPUTE:
        wanted, most = (
            quantity.milli if name == "cpu" else quantity.units
            for amounts in (requests, object_at(node, "status", "allocatable"))
            for quantity in [parse_quantity(amounts.get(name, "0"))]
        )
        if wanted > most:
            found.append(f"{name}, requested: {wanted}, allocatable: {most}")
    return found
