"""Resource quantities such as `500m`, `1Gi` and `2e3`: exact numbers with a canonical form.

As in Kubernetes' `resource.Quantity`, fractions of a nano-unit are rounded away from zero, and
amounts are capped at 2^63-1. The canonical form keeps the suffix family: a binary quantity stays
binary as long as it is a whole number.
"""

import re
from dataclasses import dataclass
from enum import Enum
from functools import lru_cache, total_ordering
from typing import Self

_BINARY = {"Ki": 10, "Mi": 20, "Gi": 30, "Ti": 40, "Pi": 50, "Ei": 60}
_DECIMAL = {"n": -9, "u": -6, "m": -3, "": 0, "k": 3, "M": 6, "G": 9, "T": 12, "P": 15, "E": 18}
_DECIMAL_SUFFIX = {exponent: suffix for suffix, exponent in _DECIMAL.items()}
_NUMBER = re.compile(r"([+-]?)([0-9]*)(?:\.([0-9]*))?(.*)", re.DOTALL)
_EXPONENT = re.compile(r"[eE]([+-]?[0-9]+)")

FORMAT_TEXT = (
    "quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'"
)
SUFFIX_TEXT = "unable to parse quantity's suffix"

NANO = 10**9
_NANO_MAX = ((1 << 63) - 1) * NANO
_CHARS_MAX = 256
_EXPONENT_MAX = 400  # beyond this, amounts are capped or round up to one nano-unit


class QuantityError(ValueError):
    """A string is not a valid quantity."""


class Family(Enum):
    """The suffix family of a quantity, which formatting preserves."""

    BINARY = "BinarySI"
    DECIMAL = "DecimalSI"
    EXPONENT = "DecimalExponent"


@total_ordering
@dataclass(frozen=True, slots=True, eq=False)
class Quantity:
    """An amount in nano-units. Comparisons ignore the suffix family."""

    nano: int
    family: Family

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Quantity) and self.nano == other.nano

    def __hash__(self) -> int:
        return hash(self.nano)

    def __lt__(self, other: "Quantity") -> bool:
        return self.nano < other.nano

    def __add__(self, other: "Quantity") -> "Quantity":
        family = self.family if self.nano else other.family
        return Quantity(self.nano + other.nano, family)

    def __sub__(self, other: "Quantity") -> "Quantity":
        family = self.family if self.nano else other.family
        return Quantity(self.nano - other.nano, family)

    @classmethod
    def of(cls, units: int) -> Self:
        """Return a whole number of units as a decimal quantity."""
        return cls(units * NANO, Family.DECIMAL)

    @property
    def units(self) -> int:
        """The amount in whole units, rounded up."""
        return -(-self.nano // NANO)

    @property
    def milli(self) -> int:
        """The amount in thousandths (millicores, for CPU), rounded up."""
        return -(-self.nano // (NANO // 1000))

    def __str__(self) -> str:
        is_small = abs(self.nano) < 1024 * NANO
        if self.family is Family.BINARY and not is_small and self.nano % NANO == 0:
            return _binary_text(self.nano // NANO)
        mantissa, exponent = _reduced(self.nano)
        if self.family is Family.EXPONENT:
            return f"{mantissa}e{exponent}" if exponent else str(mantissa)
        while exponent not in _DECIMAL_SUFFIX:
            mantissa, exponent = mantissa * 1000, exponent - 3
        return f"{mantissa}{_DECIMAL_SUFFIX[exponent]}"


def _binary_text(units: int) -> str:
    best = ""
    for suffix, bits in _BINARY.items():
        if units % (1 << bits):
            break
        best = suffix
    return f"{units >> _BINARY[best]}{best}" if best else str(units)


def _reduced(nano: int) -> tuple[int, int]:
    """Return an exact mantissa and its exponent of ten, the largest multiple of three."""
    if nano == 0:
        return 0, 0
    mantissa, exponent = nano, -9
    while mantissa % 1000 == 0:
        mantissa, exponent = mantissa // 1000, exponent + 3
    return mantissa, exponent


@lru_cache(maxsize=4096)
def parse_quantity(text: str) -> Quantity:
    """Parse a quantity.

    Raises:
        QuantityError: `text` is malformed.
    """
    match = _NUMBER.fullmatch(text) if 0 < len(text) <= _CHARS_MAX else None
    if match is None:
        raise QuantityError(FORMAT_TEXT)
    sign, whole, fraction, suffix = match[1], match[2], match[3] or "", match[4]
    if not whole and not fraction:
        raise QuantityError(FORMAT_TEXT)
    digits = int(whole + fraction)
    scaled, family = _scaled(digits, len(fraction), suffix)
    nano = min(scaled, _NANO_MAX)
    return Quantity(-nano if sign == "-" else nano, family)


def _scaled(digits: int, decimals: int, suffix: str) -> tuple[int, Family]:
    if suffix in _BINARY:
        return _ceiling(digits * NANO << _BINARY[suffix], 10**decimals), Family.BINARY
    if suffix in _DECIMAL:
        exponent, family = _DECIMAL[suffix], Family.DECIMAL
    else:
        match = _EXPONENT.fullmatch(suffix)
        if match is None:
            bad = re.fullmatch(r"[eEinumkKMGTP]*[-+]?[0-9]*", suffix) is None
            raise QuantityError(FORMAT_TEXT if bad else SUFFIX_TEXT)
        exponent = max(-_EXPONENT_MAX, min(_EXPONENT_MAX, int(match[1])))
        family = Family.EXPONENT
    shift = exponent + 9 - decimals
    if shift >= 0:
        return digits * 10**shift, family
    return _ceiling(digits, 10**-shift), family


def _ceiling(dividend: int, divisor: int) -> int:
    return -(-dividend // divisor)


def canonical(value: object) -> str:
    """Return the canonical form of a quantity given as a JSON string or number.

    Raises:
        QuantityError: it is not a quantity.
    """
    if isinstance(value, bool) or not isinstance(value, str | int | float):
        raise QuantityError(FORMAT_TEXT)
    return str(parse_quantity(value if isinstance(value, str) else repr(value)))
