"""Validates HorizontalPodAutoscalers, in their storage version, autoscaling/v2."""

from collections.abc import Callable, Mapping

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.autoscalers import to_stored
from kvstore_kube.kube_api.quantity import parse_quantity
from kvstore_kube.kube_api.validation.embedded import check_container_resource_name
from kvstore_kube.kube_api.validation.fields import Field, checker

_WINDOW_S_MAX, _PERIOD_S_MAX = 3600, 1800
_TYPES = ("ContainerResource", "External", "Object", "Pods", "Resource")


def _in_v2(scaler: Field) -> Field:
    is_v1 = scaler["apiVersion"].text == "autoscaling/v1"
    return scaler.holding(to_stored(scaler.value)) if is_v1 else scaler


def _autoscaler(new: Field, old: Field) -> None:
    spec, before = _in_v2(new)["spec"], _in_v2(old)["spec"]
    _replicas(spec, before)
    target, former = spec["scaleTargetRef"], before["scaleTargetRef"]
    _reference(target)
    if not old.is_set or any(
        target[name].text != former[name].text for name in ("apiVersion", "kind")
    ):
        _api_version(target, needs_group=target["kind"].text != "ReplicationController")
    metrics = spec["metrics"]
    for metric in metrics:
        _metric(metric)
    can_wake = any(metric["type"].text in ("Object", "External") for metric in metrics)
    if spec["minReplicas"].value == 0 and not can_wake:
        metrics.forbidden(
            "must specify at least one Object or External metric to support scaling to zero"
            " replicas"
        )
    for direction in ("scaleUp", "scaleDown"):
        if (rules := spec["behavior"][direction]).is_set:
            _scaling_rules(rules)


def _replicas(spec: Field, before: Field) -> None:
    least, most = spec["minReplicas"], spec["maxReplicas"]
    floor = 0 if release.enabled("HPAScaleToZero") or before["minReplicas"].value == 0 else 1
    if least.number < floor:
        least.invalid(f"must be greater than or equal to {floor}")
    if not release.since(36):
        if most.number < 1:
            most.invalid("must be greater than 0")
    elif most.require("must be set and greater than 0") and most.number < 0:
        most.invalid("must be greater than or equal to 1")
    if most.number < least.number:
        most.invalid("must be greater than or equal to `minReplicas`")


def _reference(reference: Field) -> None:
    reference["kind"].require_name(names.path_segment)
    reference["name"].require_name(names.path_segment)


def _api_version(reference: Field, *, needs_group: bool) -> None:
    if not release.since(34):
        return
    version = reference["apiVersion"]
    group = version.text.rpartition("/")[0]
    if "/" in group:
        version.invalid(f"unexpected GroupVersion string: {version.text}")
    elif needs_group and not group:
        version.invalid("apiVersion must specify API group", version.text)


def _metric(metric: Field) -> None:
    kind = metric["type"]
    kind.require("must specify a metric source type")
    expected = kind.text[0].lower() + kind.text[1:] if kind.one_of(_TYPES) else ""
    present = [name for name in _SOURCES if metric[name].is_set]
    if present:
        _SOURCES[present[0]](metric[present[0]])
    if expected:
        metric[expected].require_set("must populate information for the given metric source")
    for name in present if len(present) > 1 else ():
        if name != expected:
            metric[name].forbidden("must populate the given metric source only")


def _target(source: Field, *amounts: str, missing: str, both: str = "") -> None:
    """Check a target, which needs one of `amounts`. A missing one is reported at the first."""
    target = source["target"]
    target["type"].require("must specify a metric target type")
    if target["type"].text not in ("Utilization", "Value", "AverageValue"):
        target["type"].invalid("must be either Utilization, Value, or AverageValue")
    for amount in (target["value"], target["averageValue"]):
        if amount.is_set and parse_quantity(amount.value).nano <= 0:
            amount.invalid("must be positive")
    if (utilization := target["averageUtilization"]).is_set and utilization.number < 1:
        utilization.invalid("must be greater than 0")
    given = sum(target[name].is_set for name in amounts)
    if not given:
        target[amounts[0]].missing(missing)
    elif both and given > 1:
        target[amounts[-1]].forbidden(both)


def _identifier(source: Field) -> None:
    source["metric"]["name"].require_name(names.path_segment, "must specify a metric name")


def _object(source: Field) -> None:
    _reference(source["describedObject"])
    _api_version(source["describedObject"], needs_group=False)
    _identifier(source)
    _target(
        source, "averageValue", "value", missing="must set either a target value or averageValue"
    )


def _external(source: Field) -> None:
    _identifier(source)
    _target(
        source,
        *("averageValue", "value"),
        missing="must set either a target value for metric or a per-pod target",
        both="may not set both a target value for metric and a per-pod target",
    )


def _pods(source: Field) -> None:
    _identifier(source)
    _target(source, "averageValue", missing="must specify a positive target averageValue")


def _resource_target(source: Field) -> None:
    _target(
        source,
        *("averageUtilization", "averageValue"),
        missing="must set either a target raw value or a target utilization",
        both="may not set both a target raw value and a target utilization",
    )


def _resource(source: Field) -> None:
    source["name"].require("must specify a resource name")
    _resource_target(source)


def _container_resource(source: Field) -> None:
    if source["name"].require("must specify a resource name"):
        check_container_resource_name(source["name"])
    source["container"].require_name(names.dns_label, "must specify a container")
    _resource_target(source)


_SOURCES: Mapping[str, Callable[[Field], None]] = {
    "object": _object,
    "external": _external,
    "pods": _pods,
    "resource": _resource,
    "containerResource": _container_resource,
}


def _scaling_rules(rules: Field) -> None:
    window = rules["stabilizationWindowSeconds"]
    if window.number < 0:
        window.invalid("must be greater than or equal to zero")
    elif window.number > _WINDOW_S_MAX:
        window.invalid(f"must be less than or equal to {_WINDOW_S_MAX}")
    rules["selectPolicy"].one_of_if_set(("Disabled", "Max", "Min"))
    rules["policies"].require("must specify at least one Policy")
    for policy in rules["policies"]:
        policy["type"].one_of(("Percent", "Pods"))
        for amount in (policy["value"], policy["periodSeconds"]):
            if amount.number <= 0:
                amount.invalid("must be greater than zero", amount.number)
        if policy["periodSeconds"].number > _PERIOD_S_MAX:
            policy["periodSeconds"].invalid(f"must be less than or equal to {_PERIOD_S_MAX}")
    rules["tolerance"].non_negative_quantity()


def _status(new: Field, _: Field) -> None:
    status = _in_v2(new)["status"]
    for condition in status["conditions"]:
        condition.non_negative("observedGeneration")
    status.non_negative("currentReplicas", "desiredReplicas")


WRITE_CHECKS = {("autoscaling", "HorizontalPodAutoscaler"): checker(_autoscaler)}
STATUS_CHECKS = {("autoscaling", "HorizontalPodAutoscaler"): checker(_status)}
