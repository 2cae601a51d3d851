"""Validates the name of a certificate signer."""

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.field_errors import FieldError, invalid, required, too_long
from kvstore_kube.kube_api.objects import quoted

_CHARS_MAX = 2 * names.SUBDOMAIN_CHARS_MAX + names.LABEL_CHARS_MAX + 2


def signer_name_errors(signer: str, path: str) -> list[FieldError]:
    """Validate `DOMAIN/NAME`, where NAME may be `NAMESPACE.NAME`."""
    if not signer:
        return [required(path)]
    if signer.count("/") != 1:
        why = "must be a fully qualified domain and path of the form 'example.com/signer-name'"
        return [invalid(path, signer, why)]
    domain, _, name = signer.partition("/")
    errors = []
    if len(domain) > names.SUBDOMAIN_CHARS_MAX:
        errors.append(too_long(path, names.SUBDOMAIN_CHARS_MAX))
    errors += _label_errors(domain, names.dns_label, path)
    if "." not in domain:
        why = "should be a domain with at least two segments separated by dots"
        errors.append(invalid(path, domain, why))
    errors += _label_errors(name, names.dns_subdomain, path)
    if len(signer) > _CHARS_MAX:
        errors.append(too_long(path, _CHARS_MAX))
    return errors


def _label_errors(text: str, rule: names.NameRule, path: str) -> list[FieldError]:
    """Return the errors of the first invalid label in a dotted name."""
    for label in text.split("."):
        if problems := rule(label):
            return [
                invalid(path, text, f"validating label {quoted(label)}: {problem}")
                for problem in problems
            ]
    return []
