"""Table printers for RBAC, quotas, budgets, autoscalers, events and configuration kinds."""

from datetime import datetime

from kvstore_kube.kube_api.accessors import condition, conditions_of, name_of
from kvstore_kube.kube_api.objects import (
    JsonObject,
    JsonValue,
    integer_at,
    list_at,
    member,
    object_at,
    string_at,
)
from kvstore_kube.kube_api.tables.cells import (
    NONE,
    UNSET,
    Cells,
    Column,
    Printer,
    age,
    columns,
    duration_text,
    is_true,
    joined,
    labels_text,
    or_none,
    since,
)

_TARGETS_MAX = 2


def _namespace(obj: JsonObject, now: datetime) -> Cells:
    return [name_of(obj), string_at(obj, "status", "phase"), age(obj, now)]


def _config_map(obj: JsonObject, now: datetime) -> Cells:
    count = len(object_at(obj, "data")) + len(object_at(obj, "binaryData"))
    return [name_of(obj), count, age(obj, now)]


def _secret(obj: JsonObject, now: datetime) -> Cells:
    return [name_of(obj), string_at(obj, "type"), len(object_at(obj, "data")), age(obj, now)]


def _name_and_age(obj: JsonObject, now: datetime) -> Cells:
    return [name_of(obj), age(obj, now)]


def _service_account(obj: JsonObject, now: datetime) -> Cells:
    return [name_of(obj), len(list_at(obj, "secrets")), age(obj, now)]


def _lease(obj: JsonObject, now: datetime) -> Cells:
    return [name_of(obj), string_at(obj, "spec", "holderIdentity"), age(obj, now)]


def _event(obj: JsonObject, now: datetime) -> Cells:
    """Return the cells of an event; its fields have other names in events.k8s.io."""
    involved = object_at(obj, "involvedObject") or object_at(obj, "regarding")
    first = member(obj, "firstTimestamp") or member(obj, "deprecatedFirstTimestamp")
    last = member(obj, "lastTimestamp") or member(obj, "deprecatedLastTimestamp")
    first = first or member(obj, "eventTime")
    series = object_at(obj, "series")
    count = integer_at(obj, "count") or integer_at(obj, "deprecatedCount") or 1
    target = "/".join(
        filter(None, [string_at(involved, "kind").lower(), string_at(involved, "name")])
    )
    return [
        since(series.get("lastObservedTime") or last or first, now),
        string_at(obj, "type"),
        string_at(obj, "reason"),
        target,
        string_at(involved, "fieldPath"),
        _event_source(obj),
        (string_at(obj, "message") or string_at(obj, "note")).strip(),
        since(first, now),
        series.get("count") or count,
        name_of(obj),
    ]


def _event_source(obj: JsonObject) -> str:
    source = object_at(obj, "source") or object_at(obj, "deprecatedSource")
    component = string_at(source, "component") or string_at(obj, "reportingComponent")
    component = component or string_at(obj, "reportingController")
    host = string_at(source, "host") or string_at(obj, "reportingInstance")
    return joined([component, host], ", ")


def _role_binding(obj: JsonObject, now: datetime) -> Cells:
    reference = object_at(obj, "roleRef")
    names: dict[str, list[str]] = {"User": [], "Group": [], "ServiceAccount": []}
    for subject in list_at(obj, "subjects"):
        name, namespace = string_at(subject, "name"), string_at(subject, "namespace")
        kind = string_at(subject, "kind")
        shown = f"{namespace}/{name}" if kind == "ServiceAccount" else name
        names.setdefault(kind, []).append(shown)
    return [
        name_of(obj),
        f"{string_at(reference, 'kind')}/{string_at(reference, 'name')}",
        age(obj, now),
        ", ".join(names["User"]),
        ", ".join(names["Group"]),
        ", ".join(names["ServiceAccount"]),
    ]


def _quota(obj: JsonObject, now: datetime) -> Cells:
    hard, used = object_at(obj, "status", "hard"), object_at(obj, "status", "used")
    shown = {name: f"{name}: {used.get(name, '0')}/{hard[name]}" for name in sorted(hard)}
    limits = [text for name, text in shown.items() if name.startswith("limits.")]
    requests = [text for name, text in shown.items() if not name.startswith("limits.")]
    return [name_of(obj), ", ".join(requests), ", ".join(limits), age(obj, now)]


def _disruption_budget(obj: JsonObject, now: datetime) -> Cells:
    minimum, maximum = (member(obj, "spec", name) for name in ("minAvailable", "maxUnavailable"))
    return [
        name_of(obj),
        "N/A" if minimum is None else str(minimum),
        "N/A" if maximum is None else str(maximum),
        integer_at(obj, "status", "disruptionsAllowed"),
        age(obj, now),
    ]


def _autoscaler(obj: JsonObject, now: datetime) -> Cells:
    target = object_at(obj, "spec", "scaleTargetRef")
    least = member(obj, "spec", "minReplicas")
    return [
        name_of(obj),
        f"{string_at(target, 'kind')}/{string_at(target, 'name')}",
        _targets(obj),
        "<unset>" if least is None else str(least),
        integer_at(obj, "spec", "maxReplicas"),
        integer_at(obj, "status", "currentReplicas"),
        age(obj, now),
    ]


def _targets(obj: JsonObject) -> str:
    current = list_at(obj, "status", "currentMetrics")
    texts = []
    for index, metric in enumerate(list_at(obj, "spec", "metrics")):
        seen = current[index] if index < len(current) else {}
        texts.append(_target(metric, seen))
    wanted = member(obj, "spec", "targetCPUUtilizationPercentage")  # of autoscaling/v1
    if wanted is not None:
        measured = member(obj, "status", "currentCPUUtilizationPercentage")
        texts.append(f"cpu: {'<unknown>' if measured is None else f'{measured}%'}/{wanted}%")
    shown, rest = texts[:_TARGETS_MAX], len(texts) - _TARGETS_MAX
    return (", ".join(shown) + (f" + {rest} more..." if rest > 0 else "")) or NONE


def _target(metric: JsonObject, seen: JsonObject) -> str:
    kind = string_at(metric, "type")
    source_name = kind[:1].lower() + kind[1:]
    source, measured = object_at(metric, source_name), object_at(seen, source_name, "current")
    target = object_at(source, "target")
    name = string_at(source, "name")
    prefix = f"{name}: " if name else ""
    if target.get("averageUtilization") is not None:
        used = _shown(measured.get("averageUtilization"), "%")
        return f"{prefix}{used}/{target['averageUtilization']}%"
    for unit, suffix in (("averageValue", " (avg)"), ("value", "")):
        if target.get(unit) is not None:
            average = suffix if kind in ("Object", "External") else ""
            return f"{prefix}{_shown(measured.get(unit), '')}/{target[unit]}{average}"
    return f"{prefix}<unknown>/<auto>"


def _shown(value: JsonValue, unit: str) -> str:
    return "<unknown>" if value is None else f"{value}{unit}"


def _priority_class(obj: JsonObject, now: datetime) -> Cells:
    return [
        name_of(obj),
        integer_at(obj, "value"),
        member(obj, "globalDefault") is True,
        age(obj, now),
        string_at(obj, "preemptionPolicy"),
    ]


def _runtime_class(obj: JsonObject, now: datetime) -> Cells:
    return [name_of(obj), string_at(obj, "handler"), age(obj, now)]


def _signing_request(obj: JsonObject, now: datetime) -> Cells:
    seconds = member(obj, "spec", "expirationSeconds")
    return [
        name_of(obj),
        age(obj, now),
        or_none(string_at(obj, "spec", "signerName")),
        string_at(obj, "spec", "username"),
        NONE if seconds is None else duration_text(seconds),
        _signing_status(obj),
    ]


def _signing_status(obj: JsonObject) -> str:
    kinds = [string_at(condition, "type") for condition in conditions_of(obj)]
    decision = next((kind for kind in ("Denied", "Approved") if kind in kinds), "Pending")
    failed = ["Failed"] if "Failed" in kinds else []
    issued = ["Issued"] if string_at(obj, "status", "certificate") else []
    return ",".join([decision, *failed, *issued])


def _trust_bundle(obj: JsonObject, _: datetime) -> Cells:
    return [name_of(obj), string_at(obj, "spec", "signerName") or NONE]


def _pod_certificate_request(obj: JsonObject, _: datetime) -> Cells:
    about = ("podName", "serviceAccountName", "nodeName", "signerName")
    types = [string_at(condition, "type") for condition in conditions_of(obj)]
    return [
        name_of(obj),
        *(string_at(obj, "spec", name) for name in about),
        ["Pending", *(kind for kind in types if kind in ("Issued", "Denied", "Failed"))][-1],
        labels_text(object_at(obj, "spec", "unverifiedUserAnnotations")),
    ]


def _migration(obj: JsonObject, _: datetime) -> Cells:
    about = (string_at(obj, "spec", "resource", name) for name in ("resource", "group"))
    states = [
        string_at(condition, "type")
        for condition in conditions_of(obj)
        if condition.get("status") == "True"
        and condition.get("type") in ("Running", "Failed", "Succeeded")
    ]
    return [name_of(obj), ".".join(filter(None, about)), ["Unknown", *states][-1]]


def _webhooks(obj: JsonObject, now: datetime) -> Cells:
    return [name_of(obj), len(list_at(obj, "webhooks")), age(obj, now)]


def _admission_policy(obj: JsonObject, now: datetime) -> Cells:
    kind = object_at(obj, "spec", "paramKind")
    shown = "/".join([string_at(kind, "apiVersion"), string_at(kind, "kind")]) if kind else UNSET
    rules = list_at(obj, "spec", "validations") or list_at(obj, "spec", "mutations")
    return [name_of(obj), len(rules), shown, age(obj, now)]


def _policy_binding(obj: JsonObject, now: datetime) -> Cells:
    reference = object_at(obj, "spec", "paramRef")
    where = [string_at(reference, "namespace") or "*", string_at(reference, "name") or "*"]
    shown = "/".join(where) if reference else UNSET
    return [name_of(obj), string_at(obj, "spec", "policyName"), shown, age(obj, now)]


def _definition(obj: JsonObject, _: datetime) -> Cells:
    versions = [
        string_at(version, "name") + ("(storage)" if version.get("storage") else "")
        for version in list_at(obj, "spec", "versions")
        if version.get("served")
    ]
    return [
        name_of(obj),
        string_at(obj, "spec", "scope"),
        ",".join(sorted(versions)),
        string_at(obj, "metadata", "creationTimestamp"),
        string_at(obj, "spec", "group"),
        string_at(obj, "spec", "names", "kind"),
        ",".join(list_at(obj, "spec", "names", "shortNames")),
        is_true(obj, "Established"),
    ]


def _api_service(obj: JsonObject, now: datetime) -> Cells:
    service = object_at(obj, "spec", "service")
    where = f"{string_at(service, 'namespace')}/{string_at(service, 'name')}"
    available = condition(obj, "Available")
    status = string_at(available, "status") or "Unknown"
    if available and status != "True":
        status = f"{status} ({string_at(available, 'reason')})"
    return [name_of(obj), where if service else "Local", status, age(obj, now)]


def _component_status(obj: JsonObject, _: datetime) -> Cells:
    healthy: JsonObject = next(iter(list_at(obj, "conditions")), {})
    status = {"True": "Healthy", "False": "Unhealthy"}.get(string_at(healthy, "status"), "Unknown")
    return [name_of(obj), status, string_at(healthy, "message"), string_at(healthy, "error")]


def _flow_schema(obj: JsonObject, now: datetime) -> Cells:
    spec = object_at(obj, "spec")
    return [
        name_of(obj),
        string_at(spec, "priorityLevelConfiguration", "name"),
        integer_at(spec, "matchingPrecedence"),
        string_at(spec, "distinguisherMethod", "type") or NONE,
        age(obj, now),
        string_at(condition(obj, "Dangling"), "status") or "?",
    ]


def _precedence(obj: JsonObject) -> tuple[int, str]:
    return integer_at(obj, "spec", "matchingPrecedence"), name_of(obj)


def _priority_level(obj: JsonObject, now: datetime) -> Cells:
    limited = object_at(obj, "spec", "limited")
    queuing = object_at(limited, "limitResponse", "queuing")
    return [
        name_of(obj),
        string_at(obj, "spec", "type"),
        limited.get("nominalConcurrencyShares", NONE),
        *(queuing.get(name, NONE) for name in ("queues", "handSize", "queueLengthLimit")),
        age(obj, now),
    ]


_RBAC, _ADMISSION = "rbac.authorization.k8s.io", "admissionregistration.k8s.io"
_BINDING = Printer(columns("Name, Role, Age, Users w, Groups w, ServiceAccounts w"), _role_binding)
_EVENT = Printer(
    columns(
        "Last Seen, Type, Reason, Object, Subobject w, Source w, Message, First Seen w,"
        " Count w, Name w"
    ),
    _event,
)
NAME_AND_AGE = Printer(columns("Name, Age"), _name_and_age)
DEFINITIONS = Printer(
    columns(
        "Name, Scope, Versions, Created At date, Group w, Kind w, ShortNames w, Established bool w"
    ),
    _definition,
)
_WEBHOOKS = Printer(columns("Name, Webhooks int, Age"), _webhooks)
PRINTERS = {
    ("", "Namespace"): Printer(columns("Name, Status, Age"), _namespace),
    ("", "ConfigMap"): Printer(columns("Name, Data, Age"), _config_map),
    ("", "ComponentStatus"): Printer(columns("Name, Status, Message, Error"), _component_status),
    ("", "Secret"): Printer(columns("Name, Type, Data, Age"), _secret),
    ("", "ServiceAccount"): Printer(columns("Name, Secrets, Age"), _service_account),
    ("", "Event"): _EVENT,
    ("events.k8s.io", "Event"): _EVENT,
    ("", "ResourceQuota"): Printer(columns("Name, Request, Limit, Age"), _quota),
    ("coordination.k8s.io", "Lease"): Printer(columns("Name, Holder, Age"), _lease),
    (_RBAC, "RoleBinding"): _BINDING,
    (_RBAC, "ClusterRoleBinding"): _BINDING,
    ("policy", "PodDisruptionBudget"): Printer(
        columns("Name, Min Available, Max Unavailable, Allowed Disruptions int, Age"),
        _disruption_budget,
    ),
    ("autoscaling", "HorizontalPodAutoscaler"): Printer(
        columns("Name, Reference, Targets, MinPods, MaxPods, Replicas, Age"),
        _autoscaler,
    ),
    ("scheduling.k8s.io", "PriorityClass"): Printer(
        columns("Name, Value int, Global-Default bool, Age, PreemptionPolicy"), _priority_class
    ),
    ("node.k8s.io", "RuntimeClass"): Printer(columns("Name, Handler, Age"), _runtime_class),
    ("certificates.k8s.io", "CertificateSigningRequest"): Printer(
        columns("Name, Age, SignerName, Requestor, RequestedDuration, Condition"),
        _signing_request,
    ),
    ("certificates.k8s.io", "ClusterTrustBundle"): Printer(
        columns("Name, SignerName"), _trust_bundle
    ),
    ("certificates.k8s.io", "PodCertificateRequest"): Printer(
        columns(
            "Name, PodName, ServiceAccountName, NodeName, SignerName, State,"
            " UnverifiedUserAnnotations"
        ),
        _pod_certificate_request,
    ),
    ("storagemigration.k8s.io", "StorageVersionMigration"): Printer(
        (Column("Name"), *columns("Resource, Status")), _migration
    ),
    (_ADMISSION, "MutatingAdmissionPolicy"): Printer(
        columns("Name, Mutations int, ParamKind, Age"), _admission_policy
    ),
    (_ADMISSION, "MutatingAdmissionPolicyBinding"): Printer(
        columns("Name, PolicyName, ParamRef, Age"), _policy_binding
    ),
    (_ADMISSION, "MutatingWebhookConfiguration"): _WEBHOOKS,
    (_ADMISSION, "ValidatingWebhookConfiguration"): _WEBHOOKS,
    (_ADMISSION, "ValidatingAdmissionPolicy"): Printer(
        columns("Name, Validations int, ParamKind, Age"), _admission_policy
    ),
    (_ADMISSION, "ValidatingAdmissionPolicyBinding"): Printer(
        columns("Name, PolicyName, ParamRef, Age"), _policy_binding
    ),
    ("flowcontrol.apiserver.k8s.io", "FlowSchema"): Printer(
        columns("Name, PriorityLevel, MatchingPrecedence, DistinguisherMethod, Age, MissingPL"),
        _flow_schema,
        order=_precedence,
    ),
    ("flowcontrol.apiserver.k8s.io", "PriorityLevelConfiguration"): Printer(
        columns("Name, Type, NominalConcurrencyShares, Queues, HandSize, QueueLengthLimit, Age"),
        _priority_level,
    ),
    ("apiregistration.k8s.io", "APIService"): Printer(
        columns("Name, Service, Available, Age"), _api_service
    ),
}
