"""Reads an autoscaler's metrics from the resource, custom and external metrics APIs."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import NamedTuple
from urllib.parse import quote, urlencode

from kvstore_kube.controllers.autoscaling import replicas
from kvstore_kube.controllers.autoscaling.replicas import NoMetric, Proposal, Sample, Workload
from kvstore_kube.informer.api import ApiError, Unreachable
from kvstore_kube.informer.discovery import Kinds, UnknownKind
from kvstore_kube.kube_api.accessors import name_of
from kvstore_kube.kube_api.objects import (
    JsonObject,
    list_at,
    member,
    object_at,
    string_at,
    without_member,
)
from kvstore_kube.kube_api.quantity import NANO, Family, Quantity, parse_quantity
from kvstore_kube.kube_api.selectors import label_selector
from kvstore_kube.kube_api.times import duration_s, unix_of

Read = Callable[[str], Awaitable[JsonObject]]
_GROUPS = {
    "resource": "metrics.k8s.io",
    "custom": "custom.metrics.k8s.io",
    "external": "external.metrics.k8s.io",
}
_INT32_MAX = 2**31 - 1


class Measurement(NamedTuple):
    """What one metric asks for."""

    replicas: int
    title: str
    """The metric's name in conditions and events."""
    status: JsonObject
    """Its item of `status.currentMetrics`."""


@dataclass(frozen=True, slots=True)
class Meter:
    """Measures one workload, whose pods are those of `selector` in `namespace`."""

    read: Read
    kinds: Kinds
    workload: Workload
    namespace: str
    selector: str

    async def measure(self, metric: JsonObject) -> Measurement:
        """Evaluate an item of `spec.metrics`.

        Raises:
            NoMetric: with the cause.
        """
        kind = string_at(metric, "type")
        field = kind[:1].lower() + kind[1:]
        source = object_at(metric, field)
        name = string_at(source, "metric", "name") or string_at(source, "name")
        aim = _aim(kind, object_at(source, "target"))
        what, title = _names(kind, name, aim, source)
        try:
            proposal = await self._proposal(kind, name, aim, source)
        except (NoMetric, UnknownKind, ValueError) as error:  # an adapter may send any value
            raise NoMetric(f"failed to get {what}: {error}") from error
        family = Family.BINARY if source.get("name") == "memory" else Family.DECIMAL
        value = str(Quantity(proposal.value * NANO // 1000, family))
        current: JsonObject = {"value" if aim == "value" else "averageValue": value}
        if proposal.utilization is not None:
            current["averageUtilization"] = min(proposal.utilization, _INT32_MAX)
        status = without_member(source, ["target"]) | {"current": current}
        return Measurement(max(0, proposal.replicas), title, {"type": kind, field: status})

    async def _proposal(self, kind: str, name: str, aim: str, source: JsonObject) -> Proposal:
        if (target := member(source, "target", aim)) is None:
            raise NoMetric(f"the target has no {aim}")
        workload, container = self.workload, string_at(source, "container")
        labels = str(label_selector(object_at(source, "metric", "selector")))
        if kind in ("Resource", "ContainerResource"):
            samples = await self._resource(name, container)
            if aim == "averageUtilization":
                return replicas.for_utilization(workload, samples, target, name, container)
            return replicas.for_average(workload, samples, _milli(target), name)
        if kind == "Pods":
            query = {"labelSelector": self.selector, "metricLabelSelector": labels}
            samples = {
                string_at(measured, "describedObject", "name"): Sample(
                    _milli(member(measured, "value"))
                )
                for measured in await self._items("custom", "pods", "*", name, **query)
            }
            return replicas.for_average(workload, samples, _milli(target))
        if kind == "Object":
            path = await self._path_of(object_at(source, "describedObject"))
            items = (await self._items("custom", *path, name, metricLabelSelector=labels))[:1]
        else:
            items = await self._items("external", name, labelSelector=labels)
        total = sum(_milli(member(measured, "value")) for measured in items)
        propose = replicas.for_value if aim == "value" else replicas.for_share
        return propose(workload, total, _milli(target))

    async def _resource(self, name: str, container: str) -> dict[str, Sample]:
        samples = {}
        for pod in await self._items("resource", "pods", labelSelector=self.selector):
            used = [
                member(measured, "usage", name)
                for measured in list_at(pod, "containers")
                if container in ("", string_at(measured, "name"))
            ]
            if used and None not in used:
                since = unix_of(string_at(pod, "timestamp")) - duration_s(string_at(pod, "window"))
                samples[name_of(pod)] = Sample(sum(map(_milli, used)), since)
        return samples

    async def _path_of(self, reference: JsonObject) -> tuple[str, ...]:
        resource = await self.kinds.resource_of(reference)
        if (resource.group, resource.kind) == ("", "Namespace"):
            return ("metrics",)  # always the autoscaler's own namespace
        return f"{resource.plural}.{resource.group}".rstrip("."), string_at(reference, "name")

    async def _items(self, api: str, *path: str, **query: str) -> list[JsonObject]:
        group = _GROUPS[api]
        rest = "/".join(
            quote(segment, safe="*") for segment in ("namespaces", self.namespace, *path)
        )
        parameters = urlencode({name: value for name, value in query.items() if value})
        try:
            version = string_at(await self.read(f"/apis/{group}"), "preferredVersion", "version")
            response = await self.read(f"/apis/{group}/{version}/{rest}?{parameters}")
        except (ApiError, Unreachable) as error:
            why = f"unable to fetch metrics from {api} metrics API ({group}): {error}"
            raise NoMetric(why) from error
        if not (items := list_at(response, "items")):
            raise NoMetric(f"no metrics returned from {api} metrics API")
        return items


def _aim(kind: str, target: JsonObject) -> str:
    """Return the target's field that counts. As upstream, only an Object's `type` is read."""
    if kind == "Object":
        return "value" if target.get("type") == "Value" else "averageValue"
    if kind == "Pods" or "averageValue" in target:
        return "averageValue"
    return "value" if kind == "External" else "averageUtilization"


def _names(kind: str, name: str, aim: str, source: JsonObject) -> tuple[str, str]:
    """Return what errors call a metric, and what conditions and events call it."""
    if aim == "averageUtilization":
        scope = "container resource" if kind == "ContainerResource" else "resource"
        return f"{name} utilization", f"{name} {scope} utilization (percentage of request)"
    if kind.endswith("Resource"):
        return f"{name} usage", f"{name} resource"
    title = f"{string_at(source, 'describedObject', 'kind') or kind.lower()} metric {name}"
    return title, title


def _milli(quantity: object) -> int:
    return parse_quantity(str(quantity)).milli
