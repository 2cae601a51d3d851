"""Converts HorizontalPodAutoscalers between autoscaling/v1 and the storage version, v2.

v1 has a single metric, CPU utilization. Other metrics (in an early draft format), the behavior and
the conditions round-trip as JSON in annotations, so a read-modify-write through v1 loses nothing.
"""

import json
from collections.abc import Mapping, Sequence
from typing import Any

from kvstore_kube.kube_api.objects import (
    JsonObject,
    JsonValue,
    list_at,
    member,
    object_at,
    read_json,
    string_at,
    with_member,
)

_PREFIX = "autoscaling.alpha.kubernetes.io/"
METRICS, BEHAVIOR = f"{_PREFIX}metrics", f"{_PREFIX}behavior"
CURRENT_METRICS, CONDITIONS = f"{_PREFIX}current-metrics", f"{_PREFIX}conditions"
OF_SPEC, OF_STATUS = (METRICS, BEHAVIOR), (CURRENT_METRICS, CONDITIONS)
_TOLERANCES = (f"{_PREFIX}scale-down-tolerance", f"{_PREFIX}scale-up-tolerance")
_DEFAULT_CPU_PERCENT = 80

_Paths = dict[str, tuple[str, ...]]
"""The names of fields in the draft, and their paths in v2."""
_NAMED: _Paths = {"metricName": ("metric", "name"), "selector": ("metric", "selector")}
_RESOURCE: _Paths = {
    "name": ("name",),
    "targetAverageUtilization": ("target", "averageUtilization"),
    "targetAverageValue": ("target", "averageValue"),
}
_CURRENT_RESOURCE: _Paths = {
    "name": ("name",),
    "currentAverageUtilization": ("current", "averageUtilization"),
    "currentAverageValue": ("current", "averageValue"),
}
_EXTERNAL: _Paths = {"metricName": ("metric", "name"), "metricSelector": ("metric", "selector")}
_TARGETS: Mapping[str, _Paths] = {
    "Object": _NAMED
    | {
        "target": ("describedObject",),
        "targetValue": ("target", "value"),
        "averageValue": ("target", "averageValue"),
    },
    "Pods": _NAMED | {"targetAverageValue": ("target", "averageValue")},
    "Resource": _RESOURCE,
    "ContainerResource": _RESOURCE | {"container": ("container",)},
    "External": _EXTERNAL
    | {
        "targetValue": ("target", "value"),
        "targetAverageValue": ("target", "averageValue"),
    },
}
_CURRENTS: Mapping[str, _Paths] = {
    "Object": _NAMED
    | {
        "target": ("describedObject",),
        "currentValue": ("current", "value"),
        "averageValue": ("current", "averageValue"),
    },
    "Pods": _NAMED | {"currentAverageValue": ("current", "averageValue")},
    "Resource": _CURRENT_RESOURCE,
    "ContainerResource": _CURRENT_RESOURCE | {"container": ("container",)},
    "External": _EXTERNAL
    | {
        "currentValue": ("current", "value"),
        "currentAverageValue": ("current", "averageValue"),
    },
}
_REQUIRED_IN_DRAFT = {
    ("Object", "targetValue"),
    ("Object", "currentValue"),
    ("Pods", "targetAverageValue"),
    ("Pods", "currentAverageValue"),
    ("Resource", "currentAverageValue"),
    ("ContainerResource", "currentAverageValue"),
    ("External", "currentValue"),
}
"""Quantities that the draft format requires; "0" stands for a missing one."""
_ORDER = """
    type kind name target metricName metricSelector targetValue currentValue
    targetAverageUtilization targetAverageValue currentAverageUtilization currentAverageValue
    selector matchLabels status lastTransitionTime reason message
    ScaleUp StabilizationWindowSeconds SelectPolicy Type Value
"""
_RANKS = {name: rank for rank, name in enumerate(_ORDER.split())}
"""The fields that come before the others in an annotation."""


def to_stored(scaler: JsonObject) -> JsonObject:
    """Convert a v1 autoscaler to v2."""
    spec, status = dict(object_at(scaler, "spec")), dict(object_at(scaler, "status"))
    annotations = object_at(scaler, "metadata", "annotations")
    metrics = [_from_draft(draft, _TARGETS) for draft in _read_list(annotations, METRICS)]
    percent = spec.pop("targetCPUUtilizationPercentage", None)
    if percent is None and not metrics:
        percent = _DEFAULT_CPU_PERCENT
    if percent is not None:
        metrics.append(_cpu({"target": {"type": "Utilization", "averageUtilization": percent}}))
    spec["metrics"] = metrics
    if behavior := _read(annotations, BEHAVIOR):
        spec["behavior"] = _recased(behavior, str.lower)
    current = status.pop("currentCPUUtilizationPercentage", None)
    status["currentMetrics"] = None
    if drafts := _read_list(annotations, CURRENT_METRICS):
        status["currentMetrics"] = [_from_draft(draft, _CURRENTS) for draft in drafts]
    elif current is not None:
        status["currentMetrics"] = [_cpu({"current": {"averageUtilization": current}})]
    if conditions := _read_list(annotations, CONDITIONS):
        status["conditions"] = conditions
    if not status.get("currentReplicas"):
        status.pop("currentReplicas", None)  # v1 leaves out 0, too
    head = {"apiVersion": "autoscaling/v2", "spec": spec, "status": status}
    return _with_annotations(scaler, {}) | head


def to_served(scaler: JsonObject) -> JsonObject:
    """Convert a v2 autoscaler to v1."""
    spec, status = dict(object_at(scaler, "spec")), dict(object_at(scaler, "status"))
    metrics, currents = spec.pop("metrics", None) or [], status.pop("currentMetrics", None) or []
    percents = [_cpu_percent(metric, "target") for metric in metrics]
    percent = next((target for target in percents if target is not None), None)
    if percent is not None:
        spec["targetCPUUtilizationPercentage"] = percent
    measured = [_cpu_percent(metric, "current") for metric in currents]
    utilizations = [current for current in measured if current is not None]
    if utilizations:
        status["currentCPUUtilizationPercentage"] = utilizations[-1]
    others = [metric for metric, known in zip(metrics, percents, strict=True) if known is None]
    annotations = {
        METRICS: [_to_draft(metric, _TARGETS) for metric in others],
        CURRENT_METRICS: [_to_draft(metric, _CURRENTS) for metric in currents],
        BEHAVIOR: _behavior_in_go(spec.pop("behavior", None)),
        CONDITIONS: status.pop("conditions", None),
    }
    status = {"currentReplicas": 0} | status
    head = {"apiVersion": "autoscaling/v1", "spec": spec, "status": status}
    return _with_annotations(scaler, annotations) | head


def keep_annotations(new: JsonObject, old: JsonObject | None, names: Sequence[str]) -> None:
    """Set these annotations of `new` to those of `old`, whatever the client has sent."""
    metadata = new["metadata"]
    kept = object_at(old, "metadata", "annotations")
    annotations = {k: v for k, v in object_at(metadata, "annotations").items() if k not in names}
    annotations |= {name: kept[name] for name in names if name in kept}
    metadata.pop("annotations", None)
    if annotations:
        metadata["annotations"] = annotations


def _with_annotations(scaler: JsonObject, entries: Mapping[str, JsonValue]) -> JsonObject:
    """Return the autoscaler with its round-trip annotations replaced by the given ones."""
    metadata = dict(object_at(scaler, "metadata"))
    ours = (*OF_SPEC, *OF_STATUS, *_TOLERANCES)
    annotations = {
        k: v for k, v in (metadata.pop("annotations", None) or {}).items() if k not in ours
    }
    annotations |= {name: _as_in_go(value) for name, value in entries.items() if value}
    return scaler | {"metadata": metadata | ({"annotations": annotations} if annotations else {})}


def _as_in_go(value: JsonValue) -> str:
    """Return JSON with the keys in the order of Go's structs; those of maps are sorted."""

    def ordered(node: JsonValue) -> JsonValue:
        if isinstance(node, dict):
            names = sorted(node, key=lambda name: (_RANKS.get(name, len(_RANKS)), name))
            return {name: ordered(node[name]) for name in names}
        return [ordered(item) for item in node] if isinstance(node, list) else node

    return json.dumps(ordered(value), separators=(",", ":"), ensure_ascii=False)


def _read(annotations: JsonObject, name: str) -> JsonValue:
    """Return the JSON in an annotation; None if it is invalid."""
    try:
        return read_json((annotations.get(name) or "null").encode())
    except (ValueError, RecursionError):
        return None


def _read_list(annotations: JsonObject, name: str) -> list[JsonObject]:
    return [
        element
        for element in list_at({"found": _read(annotations, name)}, "found")
        if isinstance(element, dict)
    ]


def _member_of(kind: str) -> str:
    """Return the field that holds a metric of this type, such as `containerResource`."""
    return kind[:1].lower() + kind[1:]


def _to_draft(metric: JsonObject, paths: Mapping[str, _Paths]) -> JsonObject:
    kind = string_at(metric, "type")
    source = object_at(metric, _member_of(kind))
    draft = {}
    for name, path in paths.get(kind, {}).items():
        value = member(source, *path)
        if value is None and (kind, name) in _REQUIRED_IN_DRAFT:
            value = "0"
        if value is not None:
            draft[name] = value
    return {"type": kind, _member_of(kind): draft}


def _from_draft(metric: JsonObject, paths: Mapping[str, _Paths]) -> JsonObject:
    kind = string_at(metric, "type")
    source, result = object_at(metric, _member_of(kind)), JsonObject()
    for name, path in paths.get(kind, {}).items():
        value = source.get(name)
        if value is not None and not (value == "0" and (kind, name) in _REQUIRED_IN_DRAFT):
            result = with_member(result, path, value)
    if paths is _TARGETS:
        result = with_member(result, ("target", "type"), _target_type(object_at(result, "target")))
    return {"type": kind, _member_of(kind): result}


def _target_type(target: JsonObject) -> str:
    if "averageUtilization" in target:
        return "Utilization"
    return "AverageValue" if "averageValue" in target else "Value"


def _recased(value: JsonValue, case: Any) -> JsonValue:
    """Change the case of the first letter of every key, recursively, and drop nulls."""
    if isinstance(value, dict):
        return {
            case(name[:1]) + name[1:]: _recased(child, case)
            for name, child in value.items()
            if child is not None
        }
    return [_recased(element, case) for element in value] if isinstance(value, list) else value


def _behavior_in_go(behavior: JsonObject | None) -> JsonObject | None:
    """Return a behavior as Go prints its internal type, which omits nothing."""
    if behavior is None:
        return None
    unset = dict.fromkeys(("StabilizationWindowSeconds", "SelectPolicy", "Policies", "Tolerance"))
    given = _recased(behavior, str.upper)
    return {
        direction: unset | given[direction] if direction in given else None
        for direction in ("ScaleUp", "ScaleDown")
    }


def _cpu(source: JsonObject) -> JsonObject:
    return {"type": "Resource", "resource": {"name": "cpu"} | source}


def _cpu_percent(metric: JsonObject, where: str) -> int | None:
    """Return the target or current CPU utilization; None for any other metric."""
    if string_at(metric, "resource", "name") != "cpu":
        return None
    percent = member(metric, "resource", where, "averageUtilization")
    return percent if isinstance(percent, int) else None
