"""Checks the CEL expressions that select devices, and those that derive attributes from them."""

from functools import cache

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.cel import CompileError, Environment, Program, compile_expression, types
from kvstore_kube.kube_api.validation.devices.parts import items
from kvstore_kube.kube_api.validation.fields import Field

COST_MAX = 1_000_000
_SELECTORS_MAX = _ENTRIES_MAX = 32
_EXPRESSION_BYTES_MAX = 10 << 10
_DOMAIN, _IDENTIFIER = types.STRING.sized(63), types.STRING.sized(32)
_ATTRIBUTE = types.DYN.sized(64)
_SCALARS = (types.STRING, types.INT, types.BOOL, types.SEMVER, types.DYN)


def _by_domain(value: types.Type) -> types.Type:
    by_name = types.map_of(_IDENTIFIER, value).sized(_ENTRIES_MAX)
    return types.map_of(_DOMAIN, by_name).sized(_ENTRIES_MAX)


@cache
def _environment(*, is_shareable: bool) -> Environment:
    fields = {
        "driver": _DOMAIN,
        "attributes": _by_domain(_ATTRIBUTE),
        "capacity": _by_domain(types.QUANTITY),
    }
    if is_shareable:
        fields["allowMultipleAllocations"] = types.BOOL
    device = types.object_type(types.DEVICE, fields)
    return Environment({"device": device}, sizes=device, has_bindings=True)


def _compiled(expression: Field) -> Program | None:
    if not expression.bytes_max(_EXPRESSION_BYTES_MAX):
        return None
    environment = _environment(is_shareable=release.enabled("DRAConsumableCapacity"))
    try:
        return compile_expression(expression.text, environment)
    except CompileError as error:
        expression.invalid(str(error), expression.text)
        return None


def _check_cost(expression: Field, program: Program) -> None:
    if program.estimated_cost > COST_MAX:
        expression.forbidden("too complex, exceeds cost limit")


def check_selectors(selectors: Field) -> None:
    """Check the selectors of a class or a request."""
    for selector in items(selectors, _SELECTORS_MAX):
        expression = selector["cel"]["expression"]
        if not selector["cel"].require_set() or (program := _compiled(expression)) is None:
            continue
        if program.type in (types.BOOL, types.DYN):
            _check_cost(expression, program)
        else:
            expression.invalid(f"must evaluate to bool or the unknown type, not {program.type}")


def check_derivation(expression: Field) -> int:
    """Check the expression of a derived attribute, and return its estimated cost."""
    program = _compiled(expression)
    if program is None:
        return 0
    has_lists = release.enabled("DRAListTypeAttributes")
    if program.type in _SCALARS or (has_lists and program.type in map(types.list_of, _SCALARS)):
        _check_cost(expression, program)
        return program.estimated_cost
    lists = " or a list of these scalars" if has_lists else ""
    expression.invalid(
        f"must evaluate to a primitive scalar (string, integer, boolean, semver){lists}, not"
        f" {program.type}"
    )
    return 0
