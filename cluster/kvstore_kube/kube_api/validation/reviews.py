"""Validates access reviews, which are evaluated but not stored."""

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.field_errors import FieldError
from kvstore_kube.kube_api.go_syntax import go_struct
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.validation.fields import Field

_EITHER = "exactly one of nonResourceAttributes or resourceAttributes must be specified"


def review_errors(kind: str, obj: JsonObject, namespace: str) -> list[FieldError]:
    """Validate an access review; `namespace` is that of a LocalSubjectAccessReview's URL."""
    review = Field(obj)
    spec, metadata = review["spec"], review["metadata"]
    resource, path = spec["resourceAttributes"], spec["nonResourceAttributes"]
    shown = go_struct(
        "authorization.NonResourceAttributes", Path=path["path"].text, Verb=path["verb"].text
    )
    if resource.is_set == path.is_set and release.since(37):
        spec.invalid(_EITHER, shown if path.is_set else None)
    elif resource.is_set and path.is_set:
        path.invalid("cannot be specified in combination with resourceAttributes", shown)
    elif not resource.is_set and not path.is_set:
        resource.invalid(_EITHER)
    if kind != "SelfSubjectAccessReview" and not spec["user"] and not spec["groups"]:
        spec["user"].invalid("at least one of user or group must be specified", "")
    _selector(resource["fieldSelector"], of_labels=False)
    _selector(resource["labelSelector"], of_labels=True)
    ignored = ("managedFields", "namespace")
    if any(metadata[name] for name in metadata.value or () if name not in ignored):
        metadata.invalid("must be empty except for namespace" if namespace else "must be empty")
    if namespace and resource.is_set and resource["namespace"].text != namespace:
        resource["namespace"].invalid("must match metadata.namespace", resource["namespace"].text)
    if namespace and path.is_set:
        path.invalid("disallowed on this kind of request", shown)
    return review.errors


def _selector(selector: Field, *, of_labels: bool) -> None:
    raw, requirements = selector["rawSelector"], selector["requirements"]
    if raw and requirements:
        raw.invalid("may not specified at the same time as requirements")
    elif selector.is_set and not raw:
        requirements.require(
            f"when {selector.path} is specified, requirements or rawSelector is required"
        )
    for requirement in requirements:
        requirement.requirement(of_labels=of_labels, knows_operators=False)
