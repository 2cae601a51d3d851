"""Validates the specs of ResourceClaims, their templates, and DeviceClasses."""

from collections.abc import Container

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.metadata import annotation_errors
from kvstore_kube.kube_api.objects import same
from kvstore_kube.kube_api.validation.devices.parts import (
    check_configuration,
    check_full_attribute_name,
    check_tolerations,
    items,
)
from kvstore_kube.kube_api.validation.devices.selectors import (
    COST_MAX,
    check_derivation,
    check_selectors,
)
from kvstore_kube.kube_api.validation.fields import Field

REQUESTS_MAX = CONFIGURATIONS_MAX = _CONSTRAINTS_MAX = 32
_ALTERNATIVES_MAX = 8
_ONE_REQUEST = "exactly one of `exactly` or `firstAvailable` is required"


def check_claim(new: Field, old: Field) -> None:
    """Check a ResourceClaim."""
    if old.is_set:
        new["spec"].keeps(old["spec"])
    if not old.is_set or (new.errors and not release.since(35)):
        _claim_spec(new["spec"])


def check_template(new: Field, old: Field) -> None:
    """Check a ResourceClaimTemplate."""
    spec = new["spec"]
    if same(spec.value, old["spec"].value):
        return
    metadata = spec["metadata"]
    annotations = metadata["annotations"]
    annotations.add(annotation_errors(annotations.path, annotations.value or {}))
    metadata["labels"].labels()
    for name in metadata.value or ():
        if name not in ("annotations", "labels") and metadata[name]:
            metadata["uID" if name == "uid" else name].forbidden("cannot be set")
    _claim_spec(spec["spec"])
    if old.is_set:
        spec.keeps(old["spec"])


def check_class(new: Field, old: Field) -> None:
    """Check a DeviceClass."""
    spec = new["spec"]
    if not same(spec["selectors"].value, old["spec"]["selectors"].value):
        check_selectors(spec["selectors"])
    for configuration in items(spec["config"], CONFIGURATIONS_MAX):
        check_configuration(configuration)
    name = spec["extendedResourceName"]
    if name.is_set and not _is_extended_resource(name.text):
        name.invalid("must be a valid extended resource name")


def _is_extended_resource(name: str) -> bool:
    is_reserved = "/" not in name or "kubernetes.io/" in name or name.startswith("requests.")
    return not is_reserved and not names.qualified_name(f"requests.{name}")


def request_names(spec: Field) -> set[str]:
    """Return the names by which a claim's requests and their alternatives are referred to."""
    full_names = set()
    for request in spec["devices"]["requests"]:
        name = request["name"].text
        full_names |= {
            name,
            *(f"{name}/{subrequest['name'].text}" for subrequest in request["firstAvailable"]),
        }
    return full_names


def check_request_reference(name: Field, known: Container[str]) -> None:
    """Check a reference to a request, or to one of its alternatives."""
    is_nested_once = name.text.count("/") <= 1
    for part in name.text.split("/") if is_nested_once else ():
        name.holding(part).follows(names.dns_label)
    if not is_nested_once or name.text not in known:
        why = (
            "must be the name of a request in the claim or the name of a request and a subrequest"
            " separated by '/'"
        )
        name.invalid(why, name.text)


def check_request_references(references: Field, known: Container[str]) -> None:
    """Check the requests that a constraint or a configuration applies to."""
    for name in items(references, REQUESTS_MAX, ""):
        check_request_reference(name, known)


def _claim_spec(spec: Field) -> None:
    devices, known = spec["devices"], request_names(spec)
    for request in items(devices["requests"], REQUESTS_MAX, "name"):
        _request(request)
    for constraint in items(devices["constraints"], _CONSTRAINTS_MAX):
        check_request_references(constraint["requests"], known)
        equal, distinct = constraint["matchAttribute"], constraint["distinctAttribute"]
        if equal.is_set or distinct.is_set:
            check_full_attribute_name(equal if equal.is_set else distinct)
        elif release.enabled("DRAConsumableCapacity"):
            constraint.missing(
                'exactly one of "matchAttribute" or "distinctAttribute" is required, but multiple'
                " fields are set"
            )
        else:
            equal.missing()
    for configuration in items(devices["config"], CONFIGURATIONS_MAX):
        check_request_references(configuration["requests"], known)
        check_configuration(configuration)
    if (
        sum(_derived_attributes(request, devices["constraints"]) for request in devices["requests"])
        > COST_MAX
    ):
        devices.forbidden(
            "too complex, total cost of derived attribute CEL expressions in the claim exceeds cost"
            " limit"
        )


def _derived_attributes(request: Field, constraints: Field) -> int:
    """Check the attributes that a request and its alternatives derive, and return their cost."""
    cost, name = 0, request["name"].text
    ways = [
        (subrequest, f"{name}/{subrequest['name'].text}")
        for subrequest in request["firstAvailable"]
    ]
    for wanted, full_name in ((request["exactly"], name), *ways):
        for attribute in items(wanted["derivedAttributes"], None, "name"):
            used = (
                (constraint["matchAttribute"] or constraint["distinctAttribute"]).text
                for constraint in constraints
                if not constraint["requests"]
                or {name, full_name} & set(constraint["requests"].items)
            )
            if attribute["name"] and attribute["name"].text not in used:
                attribute["name"].invalid(
                    "must be referenced by at least one matchAttribute or distinctAttribute"
                    " constraint targeting this request"
                )
            if attribute["expression"]:
                cost += check_derivation(attribute["expression"])
    return cost


def _request(request: Field) -> None:
    request["name"].follows(names.dns_label)
    exact, alternatives = request["exactly"], request["firstAvailable"]
    has_both = exact.is_set and bool(alternatives)
    if not has_both or not release.since(35):
        for alternative in items(alternatives, _ALTERNATIVES_MAX, "name"):
            alternative["name"].follows(names.dns_label)
            _wanted_devices(alternative)
        if exact.is_set:
            _wanted_devices(exact)
    if has_both:
        request.invalid(f"{_ONE_REQUEST}, but multiple fields are set", None)
    elif not exact.is_set and not alternatives:
        request.missing(_ONE_REQUEST)


def _wanted_devices(request: Field) -> None:
    request["deviceClassName"].require_name(names.dns_subdomain)
    check_selectors(request["selectors"])
    mode, count = request["allocationMode"], request["count"]
    mode.one_of(("All", "ExactCount"))
    if mode.text == "All" and count:
        count.invalid("must not be specified when allocationMode is 'All'")
    elif mode.text == "ExactCount" and count.number <= 0:
        count.invalid("must be greater than zero")
    check_tolerations(request["tolerations"])
