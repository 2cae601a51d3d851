"""IP addresses and CIDRs, with the rules and messages of Go's net/netip."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address, ip_network

from kvstore_kube.kube_api.cel import types
from kvstore_kube.kube_api.cel.effort import spend
from kvstore_kube.kube_api.cel.errors import EvaluationError
from kvstore_kube.kube_api.cel.library.common import scan, succeeds
from kvstore_kube.kube_api.cel.overloads import TRAVERSAL, Cost, Estimate, function, method, scaled
from kvstore_kube.kube_api.cel.values import Extension
from kvstore_kube.kube_api.objects import quoted

_Address = IPv4Address | IPv6Address
_OCTETS, _OCTET_MAX, _ADDRESS_BYTES_MAX = 4, 255, 16
_BROADCAST = IPv4Address("255.255.255.255")
_LINK_LOCAL_GROUPS = ip_network("224.0.0.0/24")
_LINK_LOCAL_SCOPE = 0xFF02
_CIDR_ERROR = "network address parse error during conversion from string"


@dataclass(frozen=True, slots=True)
class Ip(Extension):
    """An IP address."""

    TYPE = types.IP
    address: _Address

    @property
    def size(self) -> int:
        """The length in bytes."""
        return self.address.max_prefixlen // 8


@dataclass(frozen=True, slots=True)
class Cidr(Extension):
    """An address with a prefix length; bits beyond the prefix may be set."""

    TYPE = types.CIDR
    address: _Address
    length: int

    @property
    def size(self) -> int:
        """The length of the prefix in bytes."""
        return -(-self.length // 8)

    def masked(self) -> "Cidr":
        """Return the CIDR without the bits beyond its prefix."""
        rest = self.address.max_prefixlen - self.length
        return Cidr(type(self.address)(int(self.address) >> rest << rest), self.length)

    def contains_ip(self, other: "Ip | Cidr") -> bool:
        """Whether an address is in the network."""
        is_alike = self.address.version == other.address.version
        return is_alike and Cidr(other.address, self.length).masked() == self.masked()

    def contains_cidr(self, other: "Cidr") -> bool:
        """Whether another network is a part of this one."""
        return self.length <= other.length and self.contains_ip(other)


def _ipv4_problem(text: str) -> str:
    at = 0
    for number, part in enumerate(text.split(".", _OCTETS)):
        digits = part[: len(part) - len(part.lstrip("0123456789"))]
        if number == _OCTETS and part:
            return "IPv4 address too long"
        if len(digits) > 1 and digits[0] == "0":
            return "IPv4 field has octet with leading zero"
        if int(digits[:4] or 0) > _OCTET_MAX:
            return "IPv4 field has value >255"
        if digits != part:
            return f"unexpected character (at {quoted(text[at + len(digits) :])})"
        if not part:
            rest = text[max(at - 1, 0) :] if at == len(text) else text[at:]
            return f"IPv4 field must have at least one digit (at {quoted(rest)})"
        at += len(part) + 1
    return "IPv4 address too short"


def _ipv6_problem(text: str) -> str:
    for pattern, problem, shows_rest in _IPV6_MISTAKES:
        if match := re.search(pattern, text):
            return f"{problem} (at {quoted(text[match.start(1) :])})" if shows_rest else problem
    return "address string too short"


_IPV6_MISTAKES = (
    (r"%()$", "zone must be a non-empty string", False),
    (r"(?:^|:)([0-9a-fA-F]{5})", "each group must have 4 or less digits", True),
    (
        r"(?:^|:)([^0-9a-fA-F:]|(?<=::):)",
        "each colon-separated field must have at least one digit",
        True,
    ),
    (r"[0-9a-fA-F]([^0-9a-fA-F:.])", "unexpected character, want colon", True),
    (r"^[^:]*+(?::[^:]++)*+::(?:[^:]++:)++(:)", "multiple :: in address", True),
    (r"[^:](:)$", "colon must be followed by more characters", True),
    (r"^(?:[^:]++:){8}(.)", "trailing garbage after address", True),
    (r"(::)", "the :: must expand to at least one field of zeros", False),
)


def parse_address(text: str) -> _Address:
    """Parse an address, or raise ValueError with Go's message."""
    spend(30)
    mark = re.search(r"[.:%]", text)
    if mark is None or mark[0] == "%":
        problem = "unable to parse IP" if mark is None else "missing IPv6 address"
    else:
        try:
            return IPv4Address(text) if mark[0] == "." else IPv6Address(text)
        except ValueError:
            problem = _ipv4_problem(text) if mark[0] == "." else _ipv6_problem(text)
    raise ValueError(f"ParseAddr({quoted(text)}): {problem}")


def _refuse_mapped(address: _Address, text: str, prefix: str = "") -> None:
    if isinstance(address, IPv6Address) and address.ipv4_mapped is not None:
        raise EvaluationError(f"{prefix}IPv4-mapped IPv6 address {quoted(text)} is not allowed")


def _ip(text: str) -> Ip:
    try:
        address = parse_address(text)
    except ValueError as error:
        why = f"IP Address {quoted(text)} parse error during conversion from string: {error}"
        raise EvaluationError(why) from None
    if "%" in text:
        raise EvaluationError(f"IP address {quoted(text)} with zone value is not allowed")
    _refuse_mapped(address, text)
    return Ip(address)


def _prefix(text: str) -> Cidr:
    host, slash, bits = text.rpartition("/")
    if not slash:
        raise ValueError("no '/'")
    address = parse_address(host)
    if "%" in host:
        raise ValueError("IPv6 zones cannot be present in a prefix")
    if not re.fullmatch(r"0|[1-9][0-9]{0,17}", bits):
        raise ValueError(f"bad bits after slash: {quoted(bits)}")
    if int(bits) > address.max_prefixlen:
        raise ValueError("prefix length out of range")
    return Cidr(address, int(bits))


def _cidr(text: str) -> Cidr:
    try:
        cidr = _prefix(text)
    except ValueError as error:
        why = f"{_CIDR_ERROR}: {_CIDR_ERROR}: netip.ParsePrefix({quoted(text)}): {error}"
        raise EvaluationError(why) from None
    _refuse_mapped(cidr.address, text, f"{_CIDR_ERROR}: ")
    return cidr


def _is_link_local_multicast(ip: Ip) -> bool:
    if isinstance(ip.address, IPv4Address):
        return ip.address in _LINK_LOCAL_GROUPS
    return int(ip.address) >> 112 & 0xFF0F == _LINK_LOCAL_SCOPE


def _is_global_unicast(ip: Ip) -> bool:
    address = ip.address
    is_local = address.is_loopback or address.is_link_local
    is_group = address.is_multicast or address == _BROADCAST
    return not (address.is_unspecified or is_local or is_group)


def _containment(*, is_cidr: bool, is_text: bool) -> Cost:
    def cost(prefix_bytes: int, text_size: int) -> int:
        masking = scaled(prefix_bytes) + 1 if is_cidr else 0
        return scaled(2 * prefix_bytes) + masking + (scaled(text_size) if is_text else 0)

    return Cost(
        lambda _, other: Estimate(cost(_ADDRESS_BYTES_MAX, other.size)),
        lambda cidr, other: cost(cidr.size, len(other) if is_text else 0),
        is_by_name=True,
    )


_CONTAINMENTS: tuple[tuple[str, str, Callable[..., bool]], ...] = (
    ("containsIP", "ip", Cidr.contains_ip),
    ("containsIP", "string", lambda cidr, text: cidr.contains_ip(_ip(text))),
    ("containsCIDR", "cidr", Cidr.contains_cidr),
    ("containsCIDR", "string", lambda cidr, text: cidr.contains_cidr(_cidr(text))),
)
OVERLOADS = (
    function("ip", "string -> ip", _ip, scan()),
    function("isIP", "string -> bool", succeeds(_ip), scan()),
    function(
        "ip.isCanonical",
        "string -> bool",
        lambda text: str(_ip(text).address) == text,
        scan(2 * TRAVERSAL),
    ),
    function("string", "ip -> string", lambda ip: str(ip.address)),
    method("family", "ip -> int", lambda ip: ip.address.version),
    method("isUnspecified", "ip -> bool", lambda ip: ip.address.is_unspecified),
    method("isLoopback", "ip -> bool", lambda ip: ip.address.is_loopback),
    method("isLinkLocalUnicast", "ip -> bool", lambda ip: ip.address.is_link_local),
    method("isLinkLocalMulticast", "ip -> bool", _is_link_local_multicast),
    method("isGlobalUnicast", "ip -> bool", _is_global_unicast),
    function("cidr", "string -> cidr", _cidr, scan()),
    function("isCIDR", "string -> bool", succeeds(_cidr), scan()),
    function("string", "cidr -> string", lambda cidr: f"{cidr.address}/{cidr.length}"),
    method("ip", "cidr -> ip", lambda cidr: Ip(cidr.address)),
    method("prefixLength", "cidr -> int", lambda cidr: cidr.length),
    method("masked", "cidr -> cidr", Cidr.masked),
    *(
        method(
            name,
            f"cidr, {other} -> bool",
            run,
            _containment(is_cidr=name == "containsCIDR", is_text=other == "string"),
        )
        for name, other, run in _CONTAINMENTS
    ),
)
