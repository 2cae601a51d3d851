"""Validators of names and small values. Each returns error messages, worded like Kubernetes'."""

import ipaddress
import re
from collections.abc import Callable, Sequence

from kvstore_kube.kube_api import release

NameRule = Callable[[str], list[str]]

_LABEL = r"[a-z0-9]([-a-z0-9]*[a-z0-9])?"
_LABEL_1035 = r"[a-z]([-a-z0-9]*[a-z0-9])?"
_SUBDOMAIN = rf"{_LABEL}(\.{_LABEL})*"
_SEARCH_LABEL = r"_?[a-z0-9]([-_a-z0-9]*[a-z0-9])?"
_SEARCH_DOMAIN = rf"{_SEARCH_LABEL}(\.{_SEARCH_LABEL})*"
_QUALIFIED = r"([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]"
_LABEL_VALUE = rf"({_QUALIFIED})?"
_CONFIG_KEY = r"[-._a-zA-Z0-9]+"
_C_IDENTIFIER = "[A-Za-z_][A-Za-z0-9_]*"
_TOKEN_S_MIN, _TOKEN_S_MAX = 600, 1 << 32

LABEL_CHARS_MAX = 63
SUBDOMAIN_CHARS_MAX = 253
PORT_NAME_CHARS_MAX = 15
STANDARD_FINALIZERS = ("kubernetes", "orphan", "foregroundDeletion")
"""The finalizers whose names need no domain."""


def _regex_text(what: str, pattern: str, *examples: str) -> str:
    shown = " or ".join(f"'{example}', " for example in examples)
    return f"{what} (e.g. {shown}regex used for validation is '{pattern}')"


_SUBDOMAIN_SHAPE = (
    "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.',"
    " and must start and end with an alphanumeric character"
)
_SUBDOMAIN_TEXT = _regex_text(_SUBDOMAIN_SHAPE, _SUBDOMAIN, "example.com")
_LABEL_TEXT = _regex_text(
    "a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-',"
    " and must start and end with an alphanumeric character",
    _LABEL,
    "my-name",
    "123-abc",
)
_LABEL_1035_TEXT = _regex_text(
    "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an"
    " alphabetic character, and end with an alphanumeric character",
    _LABEL_1035,
    "my-name",
    "abc-123",
)
_QUALIFIED_SHAPE = (
    "must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an"
    " alphanumeric character"
)
_QUALIFIED_EXAMPLES = ("MyName", "my.name", "123-abc")
_LABEL_VALUE_TEXT = _regex_text(
    "a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or '.',"
    " and must start and end with an alphanumeric character",
    _LABEL_VALUE,
    "MyValue",
    "my_value",
    "12345",
)
_CONFIG_KEY_TEXT = _regex_text(
    "a valid config key must consist of alphanumeric characters, '-', '_' or '.'",
    _CONFIG_KEY,
    "key.name",
    "KEY_NAME",
    "key-name",
)


def _label_unit() -> str:
    return "bytes" if release.since(35) else "characters"


def _checked(
    name: str, pattern: str, text: str, chars_max: int, unit: str = "characters"
) -> list[str]:
    problems = []
    if len(name.encode()) > chars_max:
        problems.append(f"must be no more than {chars_max} {unit}")
    if re.fullmatch(pattern, name) is None:
        problems.append(text)
    return problems


def dns_subdomain(name: str) -> list[str]:
    """Validate an RFC 1123 subdomain, the format of most object names."""
    return _checked(name, _SUBDOMAIN, _SUBDOMAIN_TEXT, SUBDOMAIN_CHARS_MAX)


def dns_label(name: str) -> list[str]:
    """Validate an RFC 1123 label, the format of namespace, container and volume names."""
    problems = _checked(name, _LABEL, _LABEL_TEXT, LABEL_CHARS_MAX)
    if "." in name and re.fullmatch(_SUBDOMAIN, name):
        problems[-1] = "must not contain dots"
    return problems


def search_domain(name: str) -> list[str]:
    """Validate a DNS search domain, which may have underscores."""
    what = _SUBDOMAIN_SHAPE.replace("'-' or", "'_', '-' or")
    text = _regex_text(what, _SEARCH_DOMAIN if release.since(34) else _SUBDOMAIN, "example.com")
    return _checked(name, _SEARCH_DOMAIN, text, SUBDOMAIN_CHARS_MAX)


def service_name(name: str) -> list[str]:
    """Validate the name of a Service, which could not begin with a digit before 1.36."""
    is_relaxed = release.enabled("RelaxedServiceNameValidation")
    return dns_label(name) if is_relaxed else dns_1035_label(name)


def dns_1035_label(name: str) -> list[str]:
    """Validate an RFC 1035 label, the format of Service names."""
    return _checked(name, _LABEL_1035, _LABEL_1035_TEXT, LABEL_CHARS_MAX)


def path_segment(name: str) -> list[str]:
    """Validate a name that only has to be a URL path segment, such as an RBAC role's."""
    if name in (".", ".."):
        return [f"may not be '{name}'"]
    return [f"may not contain '{char}'" for char in "/%" if char in name]


def ip_address(name: str) -> list[str]:
    """Validate an IP address, the format of IPAddress names."""
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return ["must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)"]
    return []


def is_ipv4(address: str) -> bool:
    """Whether a string is an IPv4 address."""
    try:
        ipaddress.IPv4Address(address)
    except ValueError:
        return False
    return True


def qualified_name(name: str) -> list[str]:
    """Validate `prefix/name`: label and annotation keys, finalizers and extended resources."""
    prefix, slash, local = name.rpartition("/")
    if "/" in prefix:
        what = "a valid label key" if release.since(35) else "a qualified name"
        shape = _regex_text(f"{what} {_QUALIFIED_SHAPE}", _QUALIFIED, *_QUALIFIED_EXAMPLES)
        return [
            f"{shape} with an optional DNS subdomain prefix and '/' (e.g. 'example.com/MyName')"
        ]
    problems = []
    if slash and not prefix:
        problems.append("prefix part must be non-empty")
    elif slash:
        prefix_problems = _checked(
            prefix, _SUBDOMAIN, _SUBDOMAIN_TEXT, SUBDOMAIN_CHARS_MAX, _label_unit()
        )
        problems += [f"prefix part {problem}" for problem in prefix_problems]
    if not local:
        problems.append("name part must be non-empty")
    elif len(local) > LABEL_CHARS_MAX:
        problems.append(f"name part must be no more than {LABEL_CHARS_MAX} {_label_unit()}")
    if re.fullmatch(_QUALIFIED, local) is None:
        problems.append(
            _regex_text(f"name part {_QUALIFIED_SHAPE}", _QUALIFIED, *_QUALIFIED_EXAMPLES)
        )
    return problems


def label_value(value: str) -> list[str]:
    """Validate a label value."""
    return _checked(value, _LABEL_VALUE, _LABEL_VALUE_TEXT, LABEL_CHARS_MAX, _label_unit())


def config_key(key: str) -> list[str]:
    """Validate a ConfigMap or Secret key."""
    if key in (".", "..") or key.startswith(".."):
        shown = key if key in (".", "..") else ".."
        return [f"must not be '{shown}'" if key == shown else f"must not start with '{shown}'"]
    return _checked(key, _CONFIG_KEY, _CONFIG_KEY_TEXT, SUBDOMAIN_CHARS_MAX)


def port_name(name: str) -> list[str]:
    """Validate a container port name: an IANA service name (RFC 6335)."""
    problems = []
    if len(name) > PORT_NAME_CHARS_MAX:
        problems.append(f"must be no more than {PORT_NAME_CHARS_MAX} characters")
    if re.fullmatch(r"[-a-z0-9]+", name) is None:
        problems.append("must contain only alpha-numeric characters (a-z, 0-9), and hyphens (-)")
    if re.search(r"[a-z]", name) is None:
        problems.append("must contain at least one letter (a-z)")
    if "--" in name:
        problems.append("must not contain consecutive hyphens")
    if name.startswith("-") or name.endswith("-"):
        problems.append("must not begin or end with a hyphen")
    return problems


def port_number(number: int) -> list[str]:
    """Validate a port number."""
    return [] if 0 < number < 1 << 16 else ["must be between 1 and 65535, inclusive"]


def token_lifetime(seconds: int) -> list[str]:
    """Validate the `expirationSeconds` of a service account token."""
    if seconds < _TOKEN_S_MIN:
        return ["may not specify a duration less than 10 minutes"]
    if seconds > _TOKEN_S_MAX:
        return ["may not specify a duration larger than 2^32 seconds"]
    return []


def c_identifier(name: str) -> list[str]:
    """Validate a C identifier, the format of a device attribute's name."""
    if re.fullmatch(_C_IDENTIFIER, name):
        return []
    what = (
        "a valid C identifier must start with alphabetic character or '_', followed by a string"
        " of alphanumeric characters or '_'"
    )
    return [_regex_text(what, _C_IDENTIFIER, "my_name", "MY_NAME", "MyName")]


def environment_name(name: str) -> list[str]:
    """Validate the name of an environment variable."""
    if not name or re.fullmatch(r"[ -<>-~]+", name) is None:
        return [
            "a valid environment variable name must consist only of printable ASCII characters"
            " other than '='"
        ]
    return []


def as_prefix(rule: NameRule) -> NameRule:
    """Adapt a validator to `generateName` prefixes, which may end with a dash."""

    def checked(base: str) -> list[str]:
        return rule(f"{base[:-1]}a" if base.endswith("-") else base)

    return checked


GENERATED_BASE_CHARS_MAX = 58
GENERATED_SUFFIX_CHARS = 5
GENERATED_ALPHABET = "bcdfghjklmnpqrstvwxz2456789"


def generated(base: str, rng: Sequence[int]) -> str:
    """Append a suffix to `base`; `rng` holds five indexes into `GENERATED_ALPHABET`."""
    assert len(rng) == GENERATED_SUFFIX_CHARS
    suffix = "".join(GENERATED_ALPHABET[number] for number in rng)
    return base[:GENERATED_BASE_CHARS_MAX] + suffix
