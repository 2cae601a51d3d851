"""The string formats of `+k8s:format`. Each returns what is wrong with a value."""

import re
from collections.abc import Mapping

from kvstore_kube.kube_api import names

_IDENTIFIER_CHARS_MAX = 32


def _caseless(name: str) -> list[str]:
    problems = names.dns_subdomain(name.lower())
    return [problem.replace("a lowercase RFC", "an RFC") for problem in problems]


def _prefixed_key(key: str) -> list[str]:
    missing = [] if "/" in key else ["must include a prefix (e.g. 'example.com/key')"]
    return names.qualified_name(key) or missing


def _uuid(text: str) -> list[str]:
    is_valid = re.fullmatch("[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", text)
    return [] if is_valid else ["must be a lowercase UUID in 8-4-4-4-12 format"]


def _pool_name(name: str) -> list[str]:
    return [
        f"segment {index}: {problem}"
        for index, segment in enumerate(name.split("/"))
        for problem in (names.dns_subdomain(segment) if segment else ["must not be empty"])
    ]


def _extended_resource(name: str) -> list[str]:
    checks = {
        "a name must be a domain-prefixed path, such as 'example.com/my-prop'": "/" not in name,
        'must not have "kubernetes.io/" domain': "kubernetes.io/" in name,
        'must not have "requests." prefix': name.startswith("requests."),
    }
    problems = [problem for problem, is_found in checks.items() if is_found]
    return problems + names.qualified_name(f"requests.{name}")


def _fully_qualified(name: str) -> list[str]:
    if name.count("/") != 1:
        return ["a fully qualified name must be a domain and a name separated by a slash"]
    domain, _, identifier = name.partition("/")
    problems = names.dns_subdomain(domain) if domain else ["prefix must not be empty"]
    return problems + (names.c_identifier(identifier) if identifier else ["name must not be empty"])


def exceeded_bytes_max(name: str, value: str) -> int:
    """Return the length limit of a format, or of one of its parts, that a value exceeds; or 0."""
    parts = {
        "k8s-resource-pool-name": [(value, names.SUBDOMAIN_CHARS_MAX)],
        "k8s-resource-fully-qualified-name": [
            (value.rpartition("/")[0], names.LABEL_CHARS_MAX),
            (value.rpartition("/")[2], _IDENTIFIER_CHARS_MAX),
        ],
    }
    return next((limit for part, limit in parts.get(name, ()) if len(part.encode()) > limit), 0)


FORMATS: Mapping[str, names.NameRule] = {
    "k8s-extended-resource-name": _extended_resource,
    "k8s-label-key": names.qualified_name,
    "k8s-long-name": names.dns_subdomain,
    "k8s-long-name-caseless": _caseless,
    "k8s-path-segment-name": names.path_segment,
    "k8s-prefixed-label-key": _prefixed_key,
    "k8s-resource-fully-qualified-name": _fully_qualified,
    "k8s-resource-pool-name": _pool_name,
    "k8s-short-name": names.dns_label,
    "k8s-uuid": _uuid,
}
