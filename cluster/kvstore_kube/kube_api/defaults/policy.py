"""Defaults for RBAC, LimitRanges, autoscalers, PriorityClasses and admission configuration."""

from kvstore_kube.kube_api import autoscalers
from kvstore_kube.kube_api.defaults.setting import default, each, struct
from kvstore_kube.kube_api.objects import JsonObject, object_at

_RBAC = "rbac.authorization.k8s.io"
_ADMISSION = "admissionregistration.k8s.io"
_CPU_PERCENT = 80
_PERIOD_S = 15


def _role_binding(obj: JsonObject) -> None:
    reference = struct(obj, "roleRef")
    if not reference.get("apiGroup"):
        reference["apiGroup"] = _RBAC
    for subject in each(obj, "subjects"):
        if not subject.get("apiGroup") and subject.get("kind") in ("User", "Group"):
            subject["apiGroup"] = _RBAC


def _autoscaler(obj: JsonObject) -> None:
    spec = struct(obj, "spec")
    default(spec, minReplicas=1)
    if obj.get("apiVersion") == "autoscaling/v1":
        if autoscalers.METRICS not in object_at(obj, "metadata", "annotations"):
            default(spec, targetCPUUtilizationPercentage=_CPU_PERCENT)
        default(struct(obj, "status"), currentReplicas=0, desiredReplicas=0)
        return
    if not spec.get("metrics"):
        target = {"type": "Utilization", "averageUtilization": _CPU_PERCENT}
        spec["metrics"] = [{"type": "Resource", "resource": {"name": "cpu", "target": target}}]
    if isinstance(spec.get("behavior"), dict):
        _behavior(spec["behavior"])
    status = struct(obj, "status")
    status.setdefault("currentMetrics", None)
    default(status, desiredReplicas=0)


def _behavior(behavior: JsonObject) -> None:
    """Default an autoscaler's scale-up and scale-down behavior."""
    doubling = {"type": "Percent", "value": 100, "periodSeconds": _PERIOD_S}
    by_four = {"type": "Pods", "value": 4, "periodSeconds": _PERIOD_S}
    up, down = struct(behavior, "scaleUp"), struct(behavior, "scaleDown")
    default(up, stabilizationWindowSeconds=0, policies=[by_four, doubling])
    default(down, policies=[doubling])
    for rules in (up, down):
        default(rules, selectPolicy="Max")


def _priority_class(obj: JsonObject) -> None:
    default(obj, preemptionPolicy="PreemptLowerPriority")


def _webhooks(obj: JsonObject) -> None:
    for webhook in each(obj, "webhooks"):
        default(
            webhook,
            failurePolicy="Fail",
            matchPolicy="Equivalent",
            timeoutSeconds=10,
            namespaceSelector={},
            objectSelector={},
        )
        for rule in each(webhook, "rules"):
            default(rule, scope="*")
        service = struct(webhook, "clientConfig").get("service")
        if isinstance(service, dict):
            default(service, port=443)


def _mutating_webhooks(obj: JsonObject) -> None:
    _webhooks(obj)
    for webhook in each(obj, "webhooks"):
        default(webhook, reinvocationPolicy="Never")


def _matched_resources(resources: JsonObject) -> None:
    default(resources, matchPolicy="Equivalent", namespaceSelector={}, objectSelector={})
    for name in ("resourceRules", "excludeResourceRules"):
        for rule in each(resources, name):
            default(rule, scope="*")


def _admission_policy(obj: JsonObject) -> None:
    spec = struct(obj, "spec")
    default(spec, failurePolicy="Fail")
    if isinstance(spec.get("matchConstraints"), dict):
        _matched_resources(spec["matchConstraints"])


def _policy_binding(obj: JsonObject) -> None:
    resources = struct(obj, "spec").get("matchResources")
    if isinstance(resources, dict):
        _matched_resources(resources)


SETTERS = {
    (_RBAC, "RoleBinding"): _role_binding,
    (_RBAC, "ClusterRoleBinding"): _role_binding,
    ("autoscaling", "HorizontalPodAutoscaler"): _autoscaler,
    ("scheduling.k8s.io", "PriorityClass"): _priority_class,
    (_ADMISSION, "ValidatingWebhookConfiguration"): _webhooks,
    (_ADMISSION, "MutatingWebhookConfiguration"): _mutating_webhooks,
    (_ADMISSION, "ValidatingAdmissionPolicy"): _admission_policy,
    (_ADMISSION, "ValidatingAdmissionPolicyBinding"): _policy_binding,
    (_ADMISSION, "MutatingAdmissionPolicy"): _admission_policy,
    (_ADMISSION, "MutatingAdmissionPolicyBinding"): _policy_binding,
}
