"""The `format`s of strings that Kubernetes checks in custom objects.

They accept what kube-openapi accepts, which is often more than the standards allow: leading zeros
in an IPv4 address, or `3 weeks or so` as a duration.
"""

import ipaddress
import re
from calendar import monthrange
from collections.abc import Callable, Mapping

from kvstore_kube.kube_api import names, patterns, release

_NUMERIC = {"integer": ("int32", "int64"), "number": ("float", "double")}
_HOSTNAME_BYTES_MAX = 255
_LABEL_BYTES_MAX = 63


def string_format(name: str) -> Callable[[str], bool] | None:
    """Return the check of a format, or None if strings are not checked for it."""
    name = name.replace("-", "")
    # They came with 1.34, and a server enforces only what the release before it knows.
    if name.startswith("k8s") and not release.since(35):
        return None
    return _FORMATS.get(name)


def is_known_format(name: str, kind: str) -> bool:
    """Whether Kubernetes knows a format for values of a JSON type."""
    if kind in ("", "string"):
        return string_format(name) is not None
    return name in _NUMERIC.get(kind, ())


def _matching(pattern: str) -> Callable[[str], bool]:
    return lambda text: re.fullmatch(pattern, text, re.ASCII) is not None


def _uuid(version: str, variant: str) -> Callable[[str], bool]:
    groups = ("X{8}", "X{4}", version + "X{3}", variant + "X{3}", "X{12}")
    return _matching("(?i)" + "-?".join(groups).replace("X", "[0-9a-f]"))


def _is_date(text: str) -> bool:
    match = re.fullmatch(r"(\d{4})-(0[1-9]|1[0-2])-(\d\d)", text, re.ASCII)
    if match is None:
        return False
    year, month, day = map(int, match.groups())
    return 1 <= day <= monthrange(2000 + year % 400, month)[1]  # Python has no year 0


_is_time = _matching(r"([01]\d|2[0-3]):[0-5]\d:[0-5]\d(.\d+)?(z|[+-]\d\d:\d\d)")


def _is_date_time(text: str) -> bool:
    day, *rest = text.lower().split("t", 2)
    return bool(rest) and _is_date(day) and _is_time(rest[0])


_is_go_duration = _matching(r"[-+]?(0|((\d++\.?+\d*+|\.\d++)(ns|us|µs|μs|ms|s|m|h))+)")
_is_unit = _matching(r"ns|us|µs|ms|s|m|hr?|d|wk?|(nano|micro|milli|sec|min|hour|day|week).*")


def _is_duration(text: str) -> bool:
    units = re.findall(r"(?<=\d)\s*+([A-Za-zµ]+)", text, re.ASCII)
    return _is_go_duration(text) or any(_is_unit(unit.lower()) for unit in units)


def _address_bits(text: str, *, allows_zeros: bool) -> int:
    """Return the length of an IP address in bits, or 0 if the text is none."""
    if allows_zeros:
        text = re.sub(r"(?<![0-9A-Fa-f])0+(?=[0-9A-Fa-f])", "", text)
    try:
        return 0 if "%" in text else ipaddress.ip_address(text).max_prefixlen
    except ValueError:
        return 0


def _is_cidr(text: str) -> bool:
    address, _, length = text.partition("/")
    bits = _address_bits(address, allows_zeros=True)
    match = re.fullmatch(r"0*(\d{1,3})", length, re.ASCII)
    return bits > 0 and match is not None and int(match[1]) <= bits


_HEX = "[0-9A-Fa-f]"
_is_mac = _matching(
    "|".join(
        f"{_HEX}{{{digits}}}({separator}{_HEX}{{{digits}}}){{{octets * 2 // digits - 1}}}"
        for digits, separator in ((2, ":"), (2, "-"), (4, r"\."))
        for octets in (6, 8, 20)
    )
)
_is_bare_mac = _matching(f"{_HEX}{{12}}|{_HEX}{{16}}|{_HEX}{{40}}")


def _is_hostname(text: str) -> bool:
    letter, inner = r"[0-9\p{S}\p{L}]", r"[-0-9\p{S}\p{L}]"
    alone, label = f"{letter}-?{letter}*", f"{letter}({inner}*{letter})?"
    return (
        len(text.encode()) <= _HOSTNAME_BYTES_MAX
        and all(len(label.encode()) <= _LABEL_BYTES_MAX for label in text.split("."))
        and patterns.matches(text, rf"^({alone}|({label}\.)+\p{{L}}{{2,}})$")
    )


_ESCAPE = f"%{_HEX}{{2}}"
_SCHEME = "[A-Za-z][-+.A-Za-z0-9]*+:"
_USER = rf"([-\w.:~!$&'()*,;=]|{_ESCAPE})*@"
_NAME = rf"""([-\w.~!$&'()*,;=<>"]|[^\x00-\x7f]|%25|%[89A-Fa-f]{_HEX})*"""
_AUTHORITY = rf"({_USER})*(\[[^]/?]*+\]|{_NAME}(:{_NAME}(?=:))*)(:\d*+)?"
_PATH = rf"/([^%?]|{_ESCAPE})*"
_has_uri_syntax = _matching(
    rf"\*|({_SCHEME}(//{_AUTHORITY}({_PATH})?|(?!//){_PATH}|(?!/)[^?]*+)|{_PATH})(\?.*)?"
)


def is_request_uri(text: str) -> bool:
    """Whether Go would take a text as the target of a request: `/a` or `scheme:...`."""
    return re.search(r"[\x00-\x1f\x7f]", text) is None and _has_uri_syntax(text)


_ATOM = r"""[^\x00-\x20\x7f()<>\[\]:;@\\,".]++"""
_DOTTED = rf"{_ATOM}(\.{_ATOM})*"
_QUOTED = r'"([^"\\\x00-\x08\x0a-\x1f]|\\.)+"'
_MAILBOX = rf"[ \t]*+({_DOTTED}|{_QUOTED})@[ \t]*+({_DOTTED}|\[[0-9A-Fa-f:.]++\])"
_COMMENT = r"\([^()]*+\)"
_is_email = _matching(
    rf'({_MAILBOX}|({_ATOM}|{_QUOTED}|""|{_COMMENT}|[. \t])*<{_MAILBOX}>)([ \t]|{_COMMENT})*'
)


def _is_isbn_10(text: str) -> bool:
    code = re.sub(r"[\s-]", "", text)
    if re.fullmatch("[0-9]{9}[0-9X]", code) is None:
        return False
    return sum(place * "0123456789X".index(digit) for place, digit in enumerate(code, 1)) % 11 == 0


def _is_isbn_13(text: str) -> bool:
    code = re.sub(r"[\s-]", "", text)
    if re.fullmatch("[0-9]{13}", code) is None:
        return False
    return (sum(map(int, code[::2])) + 3 * sum(map(int, code[1::2]))) % 10 == 0


_has_card_issuer = _matching(
    r"4\d{12}|(4\d|5[1-5]|65|35)\d{14}|6011\d{12}|3[47]\d{13}|(30[0-5]|3[68]\d|2131|1800)\d{11}"
)


def _is_credit_card(text: str) -> bool:
    number = re.sub("[^0-9]", "", text)
    doubled = (sum(divmod(2 * int(digit), 10)) for digit in number[-2::-2])
    return _has_card_issuer(number) and (sum(map(int, number[::-2])) + sum(doubled)) % 10 == 0


_is_base64 = _matching(r"[A-Za-z0-9+/]++={0,2}")
_COLOR = r"\s*(25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)\s*"
_FORMATS: Mapping[str, Callable[[str], bool]] = {
    "bsonobjectid": _matching(f"{_HEX}{{24}}"),
    "byte": lambda text: len(text) % 4 == 0 and _is_base64(text),
    "cidr": _is_cidr,
    "creditcard": _is_credit_card,
    "date": _is_date,
    "datetime": _is_date_time,
    "duration": _is_duration,
    "email": _is_email,
    "hexcolor": _matching(f"#?({_HEX}{{3}}){{1,2}}"),
    "hostname": _is_hostname,
    "ipv4": lambda text: "." in text and _address_bits(text, allows_zeros=True) > 0,
    "ipv6": lambda text: ":" in text and _address_bits(text, allows_zeros=False) > 0,
    "isbn": lambda text: _is_isbn_10(text) or _is_isbn_13(text),
    "isbn10": _is_isbn_10,
    "isbn13": _is_isbn_13,
    "k8slongname": lambda text: not names.dns_subdomain(text),
    "k8sshortname": lambda text: not names.dns_label(text),
    "mac": lambda text: _is_mac(text) or (release.since(36) and _is_bare_mac(text)),
    "password": lambda _: True,
    "rgbcolor": _matching(rf"rgb\({_COLOR},{_COLOR},{_COLOR}\)"),
    "ssn": _matching(r"\d{3}[- ]\d\d[- ]\d{4}"),
    "uri": is_request_uri,
    "uuid": _uuid("X", "X"),
    "uuid3": _uuid("3", "X"),
    "uuid4": _uuid("4", "[89ab]"),
    "uuid5": _uuid("5", "[89ab]"),
}
