"""IP addresses and CIDRs as Kubernetes reads them.

Its older fields accept leading zeros and IPv4-mapped addresses unless StrictIPCIDRValidation is on.
Its newer fields accept only the canonical form.
"""

import re
from collections.abc import Container
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.objects import quoted
from kvstore_kube.kube_api.validation.fields import Field, reworded

Address = IPv4Address | IPv6Address
Network = IPv4Network | IPv6Network
_LEADING_ZEROS = re.compile(r"(?<![0-9A-Fa-f])0+(?=[0-9]+(?:\.|$)|[0-9A-Fa-f]{4}(?::|$))")
_MAPPED_PREFIX_BITS = 96


def _exact(text: str) -> Address | None:
    try:
        return None if "%" in text else ip_address(text)
    except ValueError:
        return None


def _lenient(text: str) -> Address | None:
    return _exact(text) or _exact(_LEADING_ZEROS.sub("", text))


def _unmapped(address: Address) -> Address:
    return (address.ipv4_mapped or address) if isinstance(address, IPv6Address) else address


def parse_address(text: str) -> Address | None:
    """Parse an address leniently; None if it is malformed."""
    address = _lenient(text)
    return None if address is None else _unmapped(address)


def parse_network(text: str) -> Network | None:
    """Parse a CIDR leniently; None if it is malformed."""
    host, _, length = text.partition("/")
    address, digits = _lenient(host), re.fullmatch("0*([0-9]{1,3})", length)
    if address is None or digits is None or (bits := int(digits[1])) > address.max_prefixlen:
        return None
    if _unmapped(address) != address and bits >= _MAPPED_PREFIX_BITS:
        address, bits = _unmapped(address), bits - _MAPPED_PREFIX_BITS
    return ip_network(f"{address}/{bits}", strict=False)


def family_of(text: str) -> str:
    """Return `IPv4` or `IPv6`; empty if the address is malformed."""
    address = parse_address(text)
    return "" if address is None else f"IPv{address.version}"


def is_one_per_family(addresses: list[str]) -> bool:
    """Whether there is at most one address, or one of each IP family."""
    return len(addresses) <= 1 or sorted(map(family_of, addresses)) == ["IPv4", "IPv6"]


def _address_problems(text: str, *, is_strict: bool) -> list[str]:
    address = parse_address(text)
    if address is None:
        return ["must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)"]
    if not is_strict or _exact(text) == address:
        return []
    if _exact(text) is None:
        return ["must not have leading 0s"]
    return ["must not be an IPv4-mapped IPv6 address"]


def canonical_address(text: str) -> list[str]:
    """Validate an address in a newer field."""
    if problems := _address_problems(text, is_strict=True):
        return problems
    wanted = str(parse_address(text))
    return [] if text == wanted else [f"must be in canonical form ({quoted(wanted)})"]


def _network_problems(text: str, *, is_strict: bool) -> list[str]:
    network = parse_network(text)
    if network is None:
        return ["must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)"]
    host, _, length = text.partition("/")
    address = _exact(host)
    if not is_strict:
        return []
    if address is None or re.match("0.", length):
        return ["must not have leading 0s in IP or prefix length"]
    if _unmapped(address) != address:
        return ["must not have an IPv4-mapped IPv6 address"]
    is_masked = address == network.network_address
    return [] if is_masked else ["must not have bits set beyond the prefix length"]


def canonical_network(text: str) -> list[str]:
    """Validate a CIDR in a newer field."""
    if problems := _network_problems(text, is_strict=True):
        return problems
    wanted = str(parse_network(text))
    return [] if text == wanted else [f"must be in canonical form ({quoted(wanted)})"]


def interface_address(text: str) -> list[str]:
    """Validate an address with the prefix length of its network."""
    network = parse_network(text)
    if network is None:
        return ["must be a valid address in CIDR form, (e.g. 10.9.8.7/24 or 2001:db8::1/64)"]
    wanted = f"{parse_address(text.partition('/')[0])}/{network.prefixlen}"
    return [] if text == wanted else [f"must be in canonical form ({quoted(wanted)})"]


def check_legacy_address(field: Field, stored: Container[str] = ()) -> bool:
    """Check an address in an older field, unless the old object has it."""
    is_strict = release.enabled("StrictIPCIDRValidation")
    return field.text in stored or field.follows(
        lambda text: _address_problems(text, is_strict=is_strict)
    )


def check_legacy_network(field: Field, stored: Container[str] = ()) -> bool:
    """Check a CIDR in an older field, unless the old object has it."""
    is_strict = release.enabled("StrictIPCIDRValidation")
    return field.text in stored or field.follows(
        lambda text: _network_problems(text, is_strict=is_strict)
    )


def _non_standard(what: str, text: str, wanted: object) -> str:
    verdict = reworded(
        36, "will be considered invalid in a future Kubernetes release", "is invalid"
    )
    return f"non-standard {what} {quoted(text)} {verdict}: use {quoted(str(wanted))}"


def _not_canonical(what: str, text: str, wanted: object) -> str:
    return f"{what} {quoted(text)} should be in RFC 5952 canonical format ({quoted(str(wanted))})"


def address_warnings(field: Field) -> list[str]:
    """Return a warning if an accepted address is not canonical."""
    address = parse_address(field.text)
    if address is None or str(address) == field.text:
        return []
    if _exact(field.text) != address:
        return [f"{field.path}: {_non_standard('IP address', field.text, address)}"]
    return [f"{field.path}: {_not_canonical('IPv6 address', field.text, address)}"]


def network_warnings(field: Field) -> list[str]:
    """Return warnings if an accepted CIDR is ambiguous or not canonical."""
    text, network = field.text, parse_network(field.text)
    if network is None or str(network) == text:
        return []
    host, _, length = text.partition("/")
    address, warnings = parse_address(host), []
    if address != network.network_address:
        warnings.append(
            f"CIDR value {quoted(text)} is ambiguous in this context (should be"
            f' "{network}" or "{address}/{network.max_prefixlen}"?)'
        )
    if _exact(host) != address or re.match("0.", length):
        warnings.append(_non_standard("CIDR value", text, network))
    warnings = warnings or [_not_canonical("IPv6 CIDR value", text, network)]
    return [f"{field.path}: {warning}" for warning in warnings]
