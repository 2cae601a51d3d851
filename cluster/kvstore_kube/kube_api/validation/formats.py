"""Formats of strings and small structs that several API groups share."""

import re

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.go_syntax import go_int_or_string, go_number
from kvstore_kube.kube_api.validation.fields import NEGATIVE, Field, reworded

CONDITION_STATUSES = ("False", "True", "Unknown")
_HTTP_PATH = r"[A-Za-z0-9/\-._~%!$&'()*+,;=:]+"
_REASON = "[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?"
_REASON_BYTES_MAX, _MESSAGE_BYTES_MAX = 1 << 10, 32 << 10
_DRIVER_BYTES_MAX = 63
_ALL_PERCENT = 100


def check_domain(field: Field, *, segments_min: int) -> bool:
    """Check a DNS name of at least two or three labels."""
    if problems := names.dns_subdomain(field.text):
        field.invalid(",".join(problems), field.text)
        return False
    if field.text.count(".") + 1 < segments_min:
        count = {2: "two", 3: "three"}[segments_min]
        field.invalid(f"should be a domain with at least {count} segments separated by dots")
        return False
    return True


def check_domain_path(field: Field) -> None:
    """Check the name of a controller, such as `acme.io/foo`."""
    if not field.require():
        return
    domain, _, path = field.text.partition("/")
    if not domain or not path:
        field.invalid('must be a domain-prefixed path (such as "acme.io/foo")')
        return
    field.holding(domain).follows(names.dns_subdomain)
    if re.fullmatch(_HTTP_PATH, path) is None:
        field.invalid(f"Invalid path (regex used for validation is '{_HTTP_PATH}')", path)


def check_driver_name(field: Field) -> None:
    """Check the name of a CSI or DRA driver, which may have upper case."""
    if field.require() or not release.since(35):
        field.bytes_max(_DRIVER_BYTES_MAX)
        field.follows(lambda name: names.dns_subdomain(name.lower()))


def check_port(field: Field) -> None:
    """Check a port number."""
    for problem in names.port_number(field.number):
        field.invalid(problem, field.number)


def check_service_port(field: Field) -> None:
    """Check the port of a Service that the API server calls."""
    for problem in names.port_number(field.number):
        field.invalid(f"port is not valid: {problem}", field.number)


def percent(share: Field) -> int | None:
    """Return the number in a valid percentage; None for any other value."""
    if re.fullmatch("[0-9]+%", share.text) is None:
        return None
    return int(share.text[:-1].lstrip("0")[:20] or 0)


def is_zero(share: Field) -> bool:
    """Whether a number or percentage of pods is 0; a malformed string counts as 0."""
    return not share.number and re.fullmatch("0*[1-9][0-9]*%?", share.text) is None


def shown_share(share: Field) -> object:
    """Return an IntOrString as an error shows it."""
    return go_int_or_string(share.text) if isinstance(share.value, str) else go_number(share.number)


def check_share(share: Field) -> None:
    """Check a number or percentage of pods."""
    if isinstance(share.value, str) and percent(share) is None:
        why = (
            "a valid percent string must be a numeric string followed by an ending '%' (e.g."
            " '1%',  or '93%', regex used for validation is '[0-9]+%')"
        )
        share.invalid(why, shown_share(share))
    elif share.number < 0:
        share.invalid(NEGATIVE)


def check_at_most_all(share: Field) -> None:
    """Check that a percentage of pods does not exceed 100."""
    if (percent(share) or 0) > _ALL_PERCENT:
        share.invalid("must not be greater than 100%", shown_share(share))


def condition_reason(reason: str) -> list[str]:
    """Validate the reason of a condition."""
    if re.fullmatch(_REASON, reason):
        return []
    return [
        "a condition reason must start with alphabetic character, optionally followed by a string"
        " of alphanumeric characters or '_,:', and must end with an alphanumeric character or '_'"
        " (e.g. 'my_name',  or 'MY_NAME',  or 'MyName',  or 'ReasonA,ReasonB',  or"
        f" 'ReasonA:ReasonB', regex used for validation is '{_REASON}')"
    ]


def check_conditions(conditions: Field) -> None:
    """Check a list of `metav1.Condition`."""
    is_recent, unset = release.since(37), reworded(34, "must be set")
    seen: set[str] = set()
    for condition in conditions:
        kind, status = condition["type"], condition["status"]
        (condition if is_recent else kind).unique(seen, kind.text)
        if not is_recent or kind.require("is required"):
            kind.follows(names.qualified_name)
        if not is_recent or status.require():
            status.one_of(CONDITION_STATUSES)
        if condition["observedGeneration"].number < 0:
            condition["observedGeneration"].invalid("must be greater than or equal to zero")
        condition["lastTransitionTime"].require(unset)
        condition["reason"].require_name(condition_reason, unset)
        condition["reason"].bytes_max(_REASON_BYTES_MAX)
        condition["message"].bytes_max(_MESSAGE_BYTES_MAX)
