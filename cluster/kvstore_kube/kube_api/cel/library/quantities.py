"""Resource quantities."""

import re
from dataclasses import dataclass, field
from fractions import Fraction

from kvstore_kube.kube_api.cel import types
from kvstore_kube.kube_api.cel.effort import spend
from kvstore_kube.kube_api.cel.errors import EvaluationError
from kvstore_kube.kube_api.cel.library.common import comparisons, scan, succeeds
from kvstore_kube.kube_api.cel.overloads import function, method
from kvstore_kube.kube_api.cel.values import INT_MAX, INT_MIN, Extension
from kvstore_kube.kube_api.quantity import NANO, Family, QuantityError, parse_quantity

_PARTS = re.compile(r"[+-]?0*([0-9]*)\.?([0-9]*)(.*)")
_DECIMAL_DIGITS_MAX, _BINARY_DIGITS_MAX, _EXPONENT_MAX = 18, 14, 400
_BINARY_SUFFIXES = "KMGTPE"
_EXPONENTS = {"n": -9, "u": -6, "m": -3, "": 0, "k": 3, "M": 6, "G": 9, "T": 12, "P": 15, "E": 18}


@dataclass(frozen=True, slots=True, order=True)
class Amount(Extension):
    """A quantity."""

    TYPE = types.QUANTITY
    nano: int
    is_whole: bool = field(default=True, compare=False)
    """Whether Go holds it as an integer. That depends on how it is written: `1000m` is none."""


def parse_amount(text: str) -> Amount:
    """Return `quantity(text)`.

    Raises:
        EvaluationError: it is malformed.
    """
    spend(20)
    try:
        quantity = parse_quantity(text)
    except QuantityError as error:
        raise EvaluationError(str(error)) from None
    parts = _PARTS.fullmatch(text)
    assert parts is not None, "it is a quantity"
    whole, fraction, suffix = parts[1] or "0", parts[2], parts[3]
    if quantity.family is Family.BINARY:
        digits = len(whole) + 3 * (_BINARY_SUFFIXES.index(suffix[0]) + 1)
        return Amount(quantity.nano, not fraction and digits <= _BINARY_DIGITS_MAX)
    exponent = _EXPONENTS[suffix] if suffix in _EXPONENTS else int(suffix[1:])
    scale, nano = min(exponent, _EXPONENT_MAX) - len(fraction), quantity.nano
    if abs(nano) >= INT_MAX * NANO:  # only binary quantities are capped here
        nano = int(int(whole + fraction) * Fraction(10) ** scale * NANO) * (-1 if nano < 0 else 1)
    return Amount(nano, scale >= 0 and len(whole + fraction) <= _DECIMAL_DIGITS_MAX)


def _is_integer(amount: Amount) -> bool:
    return amount.is_whole and INT_MIN <= amount.nano // NANO <= INT_MAX


def _as_integer(amount: Amount) -> int:
    if not _is_integer(amount):
        raise EvaluationError("cannot convert value to integer")
    return amount.nano // NANO


def _sum(left: Amount, right: Amount | int, sign: int = 1) -> Amount:
    other = right if isinstance(right, Amount) else Amount(right * NANO)
    is_whole = all(addend.is_whole or not addend.nano for addend in (left, other))
    return Amount(left.nano + sign * other.nano, is_whole)


OVERLOADS = (
    function("quantity", "string -> quantity", parse_amount, scan()),
    function("isQuantity", "string -> bool", succeeds(parse_amount), scan()),
    function("sign", "quantity -> int", lambda quantity: (quantity.nano > 0) - (quantity.nano < 0)),
    method("isInteger", "quantity -> bool", _is_integer),
    method("asInteger", "quantity -> int", _as_integer),
    method(
        "asApproximateFloat", "quantity -> double", lambda quantity: float(f"{quantity.nano}e-9")
    ),
    *(method("add", f"quantity, {operand} -> quantity", _sum) for operand in ("quantity", "int")),
    *(
        method("sub", f"quantity, {operand} -> quantity", lambda left, right: _sum(left, right, -1))
        for operand in ("quantity", "int")
    ),
    *comparisons("quantity"),
)
