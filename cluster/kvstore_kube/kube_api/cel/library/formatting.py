"""`'%s has %d'.format([name, count])`, in the version that Kubernetes has: for the locale en-US."""

import math
import re
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from kvstore_kube.kube_api.cel import types
from kvstore_kube.kube_api.cel.effort import spend, spend_on_text
from kvstore_kube.kube_api.cel.errors import EvaluationError, Issue
from kvstore_kube.kube_api.cel.library.common import utf8
from kvstore_kube.kube_api.cel.library.standard import decoded
from kvstore_kube.kube_api.cel.library.strings import quoted
from kvstore_kube.kube_api.cel.overloads import Cost, Estimate, method, scaled
from kvstore_kube.kube_api.cel.syntax import Form, Node
from kvstore_kube.kube_api.cel.time_text import duration_text, timestamp_text
from kvstore_kube.kube_api.cel.values import Duration, Timestamp, from_key, shown, type_name

_CLAUSE = re.compile(r"%(?:%|(?:\.([0-9]*))?(.?))", re.DOTALL)
_SUPERSCRIPTS = str.maketrans("-0123456789", "⁻⁰¹²³⁴⁵⁶⁷⁸⁹")
_NOT_FINITE = ("NaN", "Infinity", "-Infinity")
_PRECISION_DIGITS_MAX = 9
_INTEGERS = ("int", "uint")
_PRINTABLE = (
    *(*_INTEGERS, "double", "bool", "string", "bytes", "list", "map", "type", "null_type"),
    *(types.DURATION.name, types.TIMESTAMP.name),
)
_HEX = (
    (*_INTEGERS, "string", "bytes"),
    "only integers, byte buffers, and strings can be formatted as hex",
)
_VERBS = {
    "s": (
        _PRINTABLE,
        "string clause can only be used on strings, bools, bytes, ints, doubles, maps, lists,"
        " types, durations, and timestamps",
    ),
    "d": (_INTEGERS, "decimal clause can only be used on integers"),
    "o": (_INTEGERS, "octal clause can only be used on integers"),
    "b": ((*_INTEGERS, "bool"), "only integers and bools can be formatted as binary"),
    "f": (("double", "string"), "fixed-point clause can only be used on doubles"),
    "e": (("double", "string"), "scientific clause can only be used on doubles"),
    "x": _HEX,
    "X": _HEX,
}
"""The types that each verb takes, and the error for others."""


class _Clause(NamedTuple):
    verb: str
    precision: int

    def refusal(self, name: str) -> str:
        return f"error during formatting: {_VERBS[self.verb][1]}, was given {name}"


def _parts(text: str, count: int) -> Iterator[str | _Clause]:
    """Split a format string for `count` arguments into plain text and clauses."""
    end = used = 0
    for clause in _CLAUSE.finditer(text):
        yield text[end : clause.start()]
        end, (precision, verb) = clause.end(), clause.groups()
        if verb is None:
            yield "%"
            continue
        if clause[0] == "%":
            raise EvaluationError("unexpected end of string")
        if used >= count:
            raise EvaluationError(f"index {used} out of range")
        if precision is not None and not (verb and 0 < len(precision) <= _PRECISION_DIGITS_MAX):
            why = "error while parsing precision: could not find end of precision specifier"
            raise EvaluationError(f"could not parse formatting clause: {why}")
        if verb not in _VERBS:
            why = f'unrecognized formatting clause "{verb}"'
            raise EvaluationError(f"could not parse formatting clause: {why}")
        used += 1
        yield _Clause(verb, int(precision or 6))
    yield text[end:]


def issues(call: Node, text: str, arguments: Sequence[Node]) -> Iterator[Issue]:
    """Check a literal format string against a literal list."""
    waiting = list(reversed(arguments))
    try:
        for clause in _parts(text, len(arguments)):
            if isinstance(clause, _Clause) and (wrong := _misfit(waiting.pop(), clause.verb)):
                yield Issue(wrong.offset, clause.refusal((wrong.type or types.DYN).name))
                return
    except EvaluationError as error:
        yield Issue(call.offset, str(error))
        return
    if waiting:
        counts = f"expected {len(arguments) - len(waiting)}, got {len(arguments)}"
        yield Issue(call.offset, f"too many arguments supplied to string.format ({counts})")


def _misfit(node: Node, verb: str) -> Node | None:
    if (node.type or types.DYN).name not in (*_VERBS[verb][0], "dyn"):
        return node
    inner = node.operands if node.form in (Form.LIST, Form.MAP) else []
    return next(filter(None, (_misfit(element, verb) for element in inner)), None)


def _format(text: str, arguments: list[Any]) -> str:
    values = iter(arguments)
    return "".join(
        part if isinstance(part, str) else _formatted(part, next(values))
        for part in _parts(text, len(arguments))
    )


def _formatted(clause: _Clause, value: Any) -> str:
    verb = clause.verb
    is_word = verb in "fe" and isinstance(value, str) and value not in _NOT_FINITE
    if is_word or type_name(value) not in _VERBS[verb][0]:
        raise EvaluationError(clause.refusal(type_name(value)))
    if verb == "s":
        return _text(value)
    if verb in "fe":
        return _real(float(value), clause)
    if isinstance(value, str | bytes):
        spend(len(value))
        digits = (utf8(value) if isinstance(value, str) else value).hex()
        return digits if verb == "x" else digits.upper()
    return f"{value:{verb}}"


def _real(number: float, clause: _Clause) -> str:
    spend(clause.precision)
    if not math.isfinite(number):
        text = "NaN" if math.isnan(number) else ("∞" if number > 0 else "-∞")
    elif clause.verb == "f":
        text = f"{number:,.{clause.precision}f}"
    else:
        digits, _, exponent = f"{number:e}".partition("e")
        text = f"{digits}\u00d710{exponent.lstrip('+').translate(_SUPERSCRIPTS)}"
    return text if clause.verb == "f" else text.rjust(clause.precision)  # cel-go makes it a width


def _text(value: Any) -> str:
    spend(5)
    if isinstance(value, list):
        return f"[{', '.join(map(_literal, value))}]"
    if isinstance(value, dict):
        pairs = sorted((_literal(from_key(key)), _literal(child)) for key, child in value.items())
        return f"{{{', '.join(map(':'.join, pairs))}}}"
    if isinstance(value, str | bytes):
        spend_on_text(len(value))
        return value if isinstance(value, str) else decoded(value)
    if isinstance(value, Duration | Timestamp):
        return duration_text(value) if isinstance(value, Duration) else timestamp_text(value)
    return "null" if value is None else shown(value)


def _literal(value: Any) -> str:
    """Format an item of a list or a map."""
    if type_name(value) not in _PRINTABLE:
        why = f"no formatting function for {type_name(value)}"
        raise EvaluationError(f"error during formatting: {why}")
    if isinstance(value, float):
        return f"{value:f}" if math.isfinite(value) else f'"{shown(value)}"'
    if isinstance(value, str | bytes):
        spend(4 * len(value))
        return ("b" if isinstance(value, bytes) else "") + quoted(_text(value))
    if isinstance(value, Duration | Timestamp):
        return f'{type(value).__name__.lower()}("{_text(value)}")'
    return _text(value)


_COST = Cost(lambda text, _: Estimate(scaled(text.size)), lambda text, _: scaled(len(text)))
OVERLOADS = (method("format", "string, list(dyn) -> string", _format, _COST),)
