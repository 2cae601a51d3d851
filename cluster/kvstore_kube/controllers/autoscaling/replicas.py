"""The replica count that one metric asks for. Pure. Values are in thousandths of a unit."""

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from kvstore_kube.controllers.common.pod_state import is_ready, phase
from kvstore_kube.kube_api.accessors import condition, is_deleting, name_of
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.pod_resources import aggregated, amounts, is_sidecar
from kvstore_kube.kube_api.quantity import parse_quantity
from kvstore_kube.kube_api.times import unix_of

TOLERANCE = 0.1
CPU_INITIALIZATION_S = 300
"""For this long after its start, a pod's CPU usage counts only from when it became ready."""
INITIAL_READINESS_S = 30
"""A pod that has been unready since this soon after its start has never been ready."""


class NoMetric(Exception):
    """A metric cannot be read, or says nothing about the pods."""


class Sample(NamedTuple):
    """A pod's value, and when the window in which it was measured began."""

    value: int
    since: float = 0


class Proposal(NamedTuple):
    """A replica count, and the current value of the metric that asks for it."""

    replicas: int
    value: int
    utilization: int | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Workload:
    """The target of an autoscaler, as of `now`."""

    replicas: int
    """The count in its spec."""
    observed_replicas: int
    pods: Sequence[JsonObject]
    now: float
    tolerance_down: float = TOLERANCE
    tolerance_up: float = TOLERANCE

    def tolerates(self, ratio: float) -> bool:
        """Whether a ratio of usage to target is too near to 1 to act on."""
        return 1 - self.tolerance_down <= ratio <= 1 + self.tolerance_up


class _Groups(NamedTuple):
    measured: dict[str, int]
    unready: list[str]
    missing: list[str]

    @property
    def average(self) -> int:
        return _average(self.measured)


def for_utilization(
    workload: Workload, samples: Mapping[str, Sample], percent: int, resource: str, container: str
) -> Proposal:
    """Aim at a percentage of what the pods request, or one container of each.

    Raises:
        NoMetric: no ready pod is measured, or a request is missing.
    """
    groups = _grouped(workload, samples, resource)
    requests = {name_of(pod): _request(pod, resource, container) for pod in workload.pods}
    if not any(requests[name] for name in groups.measured):
        raise NoMetric(f"the pods request no {resource}")

    def utilization(values: Mapping[str, int]) -> int:
        return sum(values.values()) * 100 // sum(requests[name] for name in values)

    busy = {name: requests[name] * max(100, percent) // 100 for name in groups.missing}
    count = _cautious(workload, groups, lambda values: utilization(values) / percent, busy)
    return Proposal(count, groups.average, utilization(groups.measured))


def for_average(
    workload: Workload, samples: Mapping[str, Sample], target: int, resource: str = ""
) -> Proposal:
    """Aim at an average of the pods' own values.

    Raises:
        NoMetric: no ready pod is measured.
    """
    groups = _grouped(workload, samples, resource)
    busy = dict.fromkeys(groups.missing, target)
    count = _cautious(workload, groups, lambda values: _average(values) / target, busy)
    return Proposal(count, groups.average)


def for_value(workload: Workload, value: int, target: int) -> Proposal:
    """Aim at one value that falls as ready pods are added, such as a latency.

    Raises:
        NoMetric: the workload should have pods, but has none.
    """
    ratio = value / target
    if not workload.replicas:
        return Proposal(math.ceil(ratio), value)
    if workload.tolerates(ratio):
        return Proposal(workload.replicas, value)
    ready = sum(phase(pod) == "Running" and is_ready(pod) for pod in _pods(workload))
    return Proposal(math.ceil(ratio * ready), value)


def for_share(workload: Workload, value: int, target: int) -> Proposal:
    """Aim at each replica's share of one value, such as the length of a queue."""
    count = workload.observed_replicas
    share = math.ceil(value / max(count, 1))
    if count and workload.tolerates(value / (target * count)):
        return Proposal(count, share)
    return Proposal(math.ceil(value / target), share)


def _cautious(
    workload: Workload,
    groups: _Groups,
    ratio_of: Callable[[Mapping[str, int]], float],
    busy: Mapping[str, int],
) -> int:
    """Return the count, assuming that the pods without a usable value speak against a change."""
    first = ratio_of(groups.measured)
    assumed = dict.fromkeys(groups.missing + groups.unready, 0) if first > 1 else busy
    values = {**groups.measured, **assumed}
    ratio = ratio_of(values)
    if first == 1 or workload.tolerates(ratio) or (first > 1) != (ratio > 1):
        return workload.replicas
    count = math.ceil(ratio * len(values))
    if not assumed:
        return count
    # A rollout has more or fewer pods than replicas, which must not reverse the direction.
    return max(count, workload.replicas) if ratio > 1 else min(count, workload.replicas)


def _grouped(workload: Workload, samples: Mapping[str, Sample], resource: str) -> _Groups:
    groups = _Groups({}, [], [])
    for pod in _pods(workload):
        name = name_of(pod)
        if is_deleting(pod) or phase(pod) == "Failed":
            continue
        if phase(pod) == "Pending":
            groups.unready.append(name)
        elif name not in samples:
            groups.missing.append(name)
        elif resource == "cpu" and _is_starting(pod, samples[name], workload.now):
            groups.unready.append(name)
        else:
            groups.measured[name] = samples[name].value
    if not groups.measured:
        raise NoMetric("did not receive metrics for targeted pods (pods might be unready)")
    return groups


def _is_starting(pod: JsonObject, sample: Sample, now: float) -> bool:
    ready, started = condition(pod, "Ready"), string_at(pod, "status", "startTime")
    if not ready or not started:
        return True
    is_unready = ready.get("status") == "False"
    changed_at = unix_of(string_at(ready, "lastTransitionTime"))
    if now < unix_of(started) + CPU_INITIALIZATION_S:
        return is_unready or sample.since < changed_at
    return is_unready and changed_at < unix_of(started) + INITIAL_READINESS_S


def _request(pod: JsonObject, resource: str, container: str) -> int:
    spec = object_at(pod, "spec")
    if not container and (own := amounts(spec, "requests")):
        if (amount := (aggregated(spec, "requests") | own).get(resource)) is None:
            raise NoMetric(f"missing pod-level request for {resource} in Pod {name_of(pod)}")
        return amount.milli + parse_quantity(string_at(spec, "overhead", resource) or "0").milli
    running = [*list_at(spec, "containers"), *filter(is_sidecar, list_at(spec, "initContainers"))]
    if not (counted := [declared for declared in running if container in ("", declared["name"])]):
        raise NoMetric(f"container {container} not found in Pod {name_of(pod)}")
    total = 0
    for declared in counted:
        if (amount := amounts(declared, "requests").get(resource)) is None:
            where = f"container {declared['name']} of Pod {name_of(pod)}"
            raise NoMetric(f"missing request for {resource} in {where}")
        total += amount.milli
    return total


def _pods(workload: Workload) -> Sequence[JsonObject]:
    if not workload.pods:
        raise NoMetric("no pods returned by selector while calculating replica count")
    return workload.pods


def _average(values: Mapping[str, int]) -> int:
    return sum(values.values()) // len(values)
