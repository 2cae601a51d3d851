"""Validates RBAC, quotas, LimitRanges, disruption budgets, autoscalers and PriorityClasses."""

from collections.abc import Callable, Mapping

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    forbidden,
    invalid,
    not_supported,
    required,
)
from kvstore_kube.kube_api.objects import (
    JsonObject,
    integer_at,
    list_at,
    member,
    object_at,
    same,
    string_at,
)
from kvstore_kube.kube_api.validation.checks import (
    immutable_errors,
    selector_errors,
    share_errors,
)

_RBAC = "rbac.authorization.k8s.io"
_WINDOW_S_MAX = 3600
_USER_PRIORITY_MAX = 1_000_000_000


def _role(obj: JsonObject) -> list[FieldError]:
    errors = []
    is_cluster = string_at(obj, "kind") == "ClusterRole"
    for index, rule in enumerate(list_at(obj, "rules")):
        path = f"rules[{index}]"
        if not list_at(rule, "verbs"):
            errors.append(required(f"{path}.verbs", "verbs must contain at least one value"))
        urls = list_at(rule, "nonResourceURLs")
        if urls and not is_cluster:
            why = "namespaced rules cannot apply to non-resource URLs"
            errors.append(invalid(f"{path}.nonResourceURLs", urls, why))
        if urls and any(list_at(rule, one) for one in ("apiGroups", "resources", "resourceNames")):
            why = "rules cannot apply to both regular resources and non-resource URLs"
            errors.append(invalid(f"{path}.nonResourceURLs", urls, why))
        elif not urls:
            if not list_at(rule, "apiGroups"):
                why = "resource rules must supply at least one api group"
                errors.append(required(f"{path}.apiGroups", why))
            if not list_at(rule, "resources"):
                why = "resource rules must supply at least one resource"
                errors.append(required(f"{path}.resources", why))
    return errors + _aggregation(obj)


def _aggregation(obj: JsonObject) -> list[FieldError]:
    if member(obj, "aggregationRule") is None:
        return []
    path = "aggregationRule.clusterRoleSelectors"
    selectors = list_at(obj, "aggregationRule", "clusterRoleSelectors")
    if not selectors:
        why = "at least one clusterRoleSelector required if aggregationRule is non-nil"
        return [required(path, why)]
    return [
        error
        for index, selector in enumerate(selectors)
        for error in selector_errors(selector, f"{path}[{index}]")
    ]


def _role_binding(obj: JsonObject) -> list[FieldError]:
    reference = object_at(obj, "roleRef")
    is_cluster = string_at(obj, "kind") == "ClusterRoleBinding"
    kinds = ("ClusterRole",) if is_cluster else ("Role", "ClusterRole")
    errors = []
    if string_at(reference, "apiGroup") != _RBAC:
        errors.append(not_supported("roleRef.apiGroup", string_at(reference, "apiGroup"), (_RBAC,)))
    if string_at(reference, "kind") not in kinds:
        errors.append(not_supported("roleRef.kind", string_at(reference, "kind"), kinds))
    name = string_at(reference, "name")
    if not name:
        errors.append(required("roleRef.name"))
    errors += [invalid("roleRef.name", name, one) for one in names.path_segment(name)]
    for index, subject in enumerate(list_at(obj, "subjects")):
        errors += _subject(subject, f"subjects[{index}]", is_cluster=is_cluster)
    return errors


def _subject(subject: JsonObject, path: str, *, is_cluster: bool) -> list[FieldError]:
    kind, name = string_at(subject, "kind"), string_at(subject, "name")
    errors = [] if name else [required(f"{path}.name")]
    if kind == "ServiceAccount":
        problems = names.dns_subdomain(name) if name else []
        errors += [invalid(f"{path}.name", name, one) for one in problems]
        if is_cluster and not string_at(subject, "namespace"):
            errors.append(required(f"{path}.namespace"))
    elif kind not in ("User", "Group"):
        errors.append(not_supported(f"{path}.kind", kind, ("ServiceAccount", "User", "Group")))
    return errors


def _role_binding_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    if same(member(new, "roleRef"), member(old, "roleRef")):
        return []
    return [invalid("roleRef", member(new, "roleRef"), "cannot change roleRef")]


def _budget(obj: JsonObject) -> list[FieldError]:
    spec = object_at(obj, "spec")
    errors = share_errors(spec, "spec", "minAvailable", "maxUnavailable")
    if member(spec, "minAvailable") is not None and member(spec, "maxUnavailable") is not None:
        why = "minAvailable and maxUnavailable cannot be both set"
        errors.append(invalid("spec", spec, why))
    return errors + selector_errors(member(spec, "selector"), "spec.selector")


def _autoscaler(obj: JsonObject) -> list[FieldError]:
    spec = object_at(obj, "spec")
    most, least = integer_at(spec, "maxReplicas"), integer_at(spec, "minReplicas", default=1)
    errors = []
    if least < 1:
        errors.append(invalid("spec.minReplicas", least, "must be greater than or equal to 1"))
    if most < 1:
        errors.append(invalid("spec.maxReplicas", most, "must be greater than 0"))
    if most < least:
        why = "must be greater than or equal to `minReplicas`"
        errors.append(invalid("spec.maxReplicas", most, why))
    errors += [
        required(f"spec.scaleTargetRef.{name}")
        for name in ("kind", "name")
        if not string_at(spec, "scaleTargetRef", name)
    ]
    percent = member(spec, "targetCPUUtilizationPercentage")
    if isinstance(percent, int) and percent < 1:
        where = "spec.metrics[0].resource.target.averageUtilization"
        errors.append(invalid(where, percent, "must be greater than 0"))
    return errors + _behavior(object_at(spec, "behavior"), "spec.behavior")


def _behavior(behavior: JsonObject, path: str) -> list[FieldError]:
    errors = []
    for direction in ("scaleUp", "scaleDown"):
        where = f"{path}.{direction}.stabilizationWindowSeconds"
        window = integer_at(behavior, direction, "stabilizationWindowSeconds")
        if window < 0:
            errors.append(invalid(where, window, "must be greater than or equal to zero"))
        elif window > _WINDOW_S_MAX:
            why = f"must be less than or equal to {_WINDOW_S_MAX}"
            errors.append(invalid(where, window, why))
    return errors


def _priority_class(obj: JsonObject) -> list[FieldError]:
    name, value = string_at(obj, "metadata", "name"), integer_at(obj, "value")
    if name.startswith("system-") and value <= _USER_PRIORITY_MAX:
        why = "priority class names with 'system-' prefix are reserved for system use only"
        return [forbidden("metadata.name", why)]
    if value > _USER_PRIORITY_MAX and not name.startswith("system-"):
        return [
            forbidden(
                "value", f"maximum allowed value of a user defined priority is {_USER_PRIORITY_MAX}"
            )
        ]
    return []


def _priority_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    if integer_at(new, "value") != integer_at(old, "value"):
        return [forbidden("value", "may not be changed in an update.")]
    return immutable_errors(new, old, "", "preemptionPolicy")


CHECKS: Mapping[tuple[str, str], Callable[[JsonObject], list[FieldError]]] = {
    (_RBAC, "Role"): _role,
    (_RBAC, "ClusterRole"): _role,
    (_RBAC, "RoleBinding"): _role_binding,
    (_RBAC, "ClusterRoleBinding"): _role_binding,
    ("policy", "PodDisruptionBudget"): _budget,
    ("autoscaling", "HorizontalPodAutoscaler"): _autoscaler,
    ("scheduling.k8s.io", "PriorityClass"): _priority_class,
}
UPDATE_CHECKS: Mapping[tuple[str, str], Callable[[JsonObject, JsonObject], list[FieldError]]] = {
    (_RBAC, "RoleBinding"): _role_binding_update,
    (_RBAC, "ClusterRoleBinding"): _role_binding_update,
    ("scheduling.k8s.io", "PriorityClass"): _priority_update,
}
