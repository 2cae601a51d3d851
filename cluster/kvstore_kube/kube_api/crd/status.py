"""The status of a CRD: which of its names are accepted, and its conditions."""

import re
from collections.abc import Iterable

from kvstore_kube.kube_api.accessors import conditions_of, name_of
from kvstore_kube.kube_api.crd.conversion_checks import ca_bundle_errors
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, quoted, string_at
from kvstore_kube.kube_api.string_formats import is_request_uri

CLEANUP_FINALIZER = "customresourcecleanup.apiextensions.k8s.io"
APPROVAL = "api-approved.kubernetes.io"
_ACCEPTED = "the initial names have been accepted"
_RESOURCE_NAMES = ("plural", "singular", "shortNames")
_KIND_NAMES = ("kind", "listKind")

Condition = tuple[str, str, str, str]
"""Type, status, reason and message."""


def established(definition: JsonObject, others: Iterable[JsonObject], now: str) -> JsonObject:
    """Return a CRD with its status, after checking its names against the `others`.

    A name belongs to the CRD that had it first. A CRD that is established stays so, with the names
    that it had, if it asks for one that is taken.
    """
    accepted, conflict = _accepted_names(definition, others)
    conditions: list[Condition] = [
        ("NamesAccepted", "False", *conflict)
        if conflict
        else ("NamesAccepted", "True", "NoConflicts", "no conflicts found")
    ]
    if is_established(definition):
        pass
    elif conflict:
        conditions.append(("Established", "False", "NotAccepted", "not all names are accepted"))
    elif ca_bundle_errors(object_at(definition, "spec")):
        why = "The conversion webhook CABundle is invalid"
        conditions.append(("Established", "False", "InvalidCABundle", why))
    else:
        conditions.append(("Established", "True", "InitialNamesAccepted", _ACCEPTED))
    if (state := approval(definition)) is not None:
        status = str(state[0] == "ApprovedAnnotation")
        conditions.insert(0, ("KubernetesAPIApprovalPolicyConformant", status, *state))
    names = {"acceptedNames": accepted, "storedVersions": stored_versions(definition)}
    result = definition | {"status": object_at(definition, "status") | names}
    for condition in conditions:
        result = with_condition(result, condition, now)
    return result


def stored_versions(definition: JsonObject) -> list[str]:
    """Return `status.storedVersions`, with the version that is now the storage version."""
    versions = list_at(definition, "spec", "versions")
    current = [string_at(version, "name") for version in versions if version.get("storage")][:1]
    return list(dict.fromkeys([*list_at(definition, "status", "storedVersions"), *current]))


def is_established(definition: JsonObject) -> bool:
    """Whether a CRD is established, so that its resources are served."""
    return any(
        condition.get("type") == "Established" and condition.get("status") == "True"
        for condition in conditions_of(definition)
    )


def with_condition(definition: JsonObject, condition: Condition, now: str) -> JsonObject:
    """Return a CRD with a condition, whose time changes only with its status."""
    kind, status, reason, message = condition
    by_type = {present.get("type"): present for present in conditions_of(definition)}
    before = by_type.get(kind, {})
    since = before.get("lastTransitionTime") if before.get("status") == status else None
    by_type[kind] = {
        "type": kind,
        "status": status,
        "lastTransitionTime": since or now,
        "reason": reason,
        "message": message,
    }
    changed = object_at(definition, "status") | {"conditions": list(by_type.values())}
    return definition | {"status": changed}


def _accepted_names(
    definition: JsonObject, others: Iterable[JsonObject]
) -> tuple[JsonObject, tuple[str, str] | None]:
    """Return the names that a CRD gets, and the reason and message of the last conflict."""
    wanted = object_at(definition, "spec", "names")
    accepted = {"plural": "", "kind": ""} | object_at(definition, "status", "acceptedNames")
    if accepted == wanted:
        return accepted, None
    group, own = string_at(definition, "spec", "group"), name_of(definition)
    rivals = [
        object_at(other, "status", "acceptedNames")
        for other in others
        if string_at(other, "spec", "group") == group and name_of(other) != own
    ]
    conflict = None
    for fields in (_RESOURCE_NAMES, _KIND_NAMES):
        taken = {name for rival in rivals for field in fields for name in _names(rival, field)}
        for field in fields:
            asked = [name for name in _names(wanted, field) if name not in _names(accepted, field)]
            problems = [f"{quoted(name)} is already in use" for name in asked if name in taken]
            if problems:
                why = problems[0] if len(problems) == 1 else f"[{', '.join(problems)}]"
                conflict = f"{field[0].upper()}{field[1:]}Conflict", why
            else:
                accepted[field] = wanted.get(field)
    accepted["categories"] = wanted.get("categories")
    return {field: value for field, value in accepted.items() if value is not None}, conflict


def _names(declared: JsonObject, field: str) -> list[str]:
    return list_at(declared, field) or [name for name in [string_at(declared, field)] if name]


def approval(definition: JsonObject) -> tuple[str, str] | None:
    """Return the reason and message that say whether Kubernetes approved a CRD in its groups.

    The result is None for any other group.
    """
    if not f".{string_at(definition, 'spec', 'group')}".endswith((".k8s.io", ".kubernetes.io")):
        return None
    text = string_at(definition, "metadata", "annotations", APPROVAL)
    rule = f'protected groups must have approval annotation "{APPROVAL}"'
    link = "see https://github.com/kubernetes/enhancements/pull/1111"
    if not text:
        return "MissingAnnotation", f"{rule}, {link}"
    if text.startswith("unapproved"):
        return "UnapprovedAnnotation", f"not approved: {quoted(text)}"
    if is_request_uri(text) and re.match("[^/]+://[^/?]", text):
        return "ApprovedAnnotation", f"approved in {text}"
    forms = 'with either a URL or a reason starting with "unapproved"'
    return "InvalidAnnotation", f"{rule} {forms}, {link}"
