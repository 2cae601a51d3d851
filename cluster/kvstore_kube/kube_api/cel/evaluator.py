"""Compiles a checked tree to closures, which track the cost as cel-go does.

Like cel-go, it computes constant lists, maps and conversions at compile time, where they cost
nothing.
"""

from collections import ChainMap
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from kvstore_kube.kube_api import patterns
from kvstore_kube.kube_api.cel import calls, loops, macros, regexes
from kvstore_kube.kube_api.cel.access import has_item, item, optional_item, usable
from kvstore_kube.kube_api.cel.errors import EvaluationError
from kvstore_kube.kube_api.cel.frames import CREDIT_UNITS, FIRST_SLOT, Code, Frame, constant
from kvstore_kube.kube_api.cel.overloads import LIST_COST, MAP_COST, OBJECT_COST, UNBOUNDED
from kvstore_kube.kube_api.cel.syntax import Form, Node
from kvstore_kube.kube_api.cel.values import (
    Invalid,
    ObjectLiteral,
    Optional,
    UInt,
    contains,
    to_key,
    type_name,
)

_CONVERSIONS = frozenset(
    {"bool", "bytes", "double", "duration", "dyn", "int", "string", "timestamp", "type", "uint"}
)
_WITH_PATTERN = ("matches", "find", "findAll")
_PRIMITIVES = (bool, int, UInt, float, str)


class Compiler:
    """Compiles one expression, and assigns its variables to slots of the frame."""

    def __init__(self) -> None:
        self.variables: dict[str, int] = {}
        """The slots of the declared variables that the expression uses."""
        self.slot_count = FIRST_SLOT
        self.node_count = 0
        """The nodes so far; one that a macro uses twice counts twice."""
        self._locals: ChainMap[str, int] = ChainMap()
        self._compiled: dict[Node, tuple[Code, int]] = {}

    def code(self, node: Node) -> Code:
        """Compile a node, once: a macro may use its receiver twice.

        Raises:
            EvaluationError: a constant cannot be computed, or a pattern is malformed.
        """
        if node in self._compiled:
            code, count = self._compiled[node]
            self.node_count += count
            return code
        before = self.node_count
        self.node_count += 1
        if node.loop is not None:
            code = self._loop(node)
        elif node.form is Form.NAME:
            code = self._name(node)
        else:
            code = _FORMS[node.form](node, [self.code(operand) for operand in node.operands])
        self._compiled[node] = code, self.node_count - before
        return code

    def _slot(self) -> int:
        self.slot_count += 1
        return self.slot_count - 1

    def _name(self, node: Node) -> Code:
        if node.value is not None:  # a type
            return constant(node.value)
        name = node.name.removeprefix(".")
        if name != node.name and name not in self.variables:
            self.variables[name] = self._slot()
        slot = self._locals[name] if name == node.name else self.variables[name]

        def run(frame: Frame) -> Any:
            value = frame[slot]
            return usable(value) if type(value) is Invalid else value

        return Code(run, 1, is_reference=True, slot=slot)

    def _loop(self, node: Node) -> Code:
        loop, outside = node.loop, self._locals
        assert loop is not None, "the node is a loop"
        is_binding = node.name == macros.BIND
        source = self.code(loop.start if is_binding else loop.items)
        slots = {
            name: self._slot() for name in ([loop.accumulator] if is_binding else loop.variables)
        }
        before, self._locals = self.node_count, outside.new_child(slots)
        first, second = (None, loop.result) if is_binding else (loop.predicate, loop.transform)
        predicate = None if first is None else self.code(first)
        transform = None if second is None else self.code(second)
        weight, self._locals = self.node_count - before + 1, outside
        if is_binding and transform is not None:
            return loops.binding(slots[loop.accumulator], source, transform, weight)
        iteration = loops.Iteration(source, [*slots.values()], predicate, transform, weight)
        return loops.comprehension(node.name, iteration)


def _value(code: Code) -> Any:
    return code.run([0, CREDIT_UNITS, UNBOUNDED])


def _chain_cost(owner: Code) -> int:
    return owner.cost + (1 if owner.is_reference else 2)


def _select(node: Node, operands: Sequence[Code]) -> Code:
    inner, slot, name = operands[0].run, operands[0].slot, node.name

    def run(frame: Frame) -> Any:
        owner = frame[slot] if slot else inner(frame)
        if type(owner) is dict and name in owner:
            value = owner[name]
            if type(value) is not Invalid:
                return value
        return item(usable(owner), name)

    return Code(run, _chain_cost(operands[0]), is_reference=True)


def _has(node: Node, operands: Sequence[Code]) -> Code:
    inner, slot, name = operands[0].run, operands[0].slot, node.name

    def run(frame: Frame) -> bool:
        owner = frame[slot] if slot else inner(frame)
        return name in owner if type(owner) is dict else has_item(usable(owner), name)

    return Code(run, _chain_cost(operands[0]) - 1)


def _indexed(read: Callable[[Any, Any], Any], owner: Code, index: Code) -> Code:
    first, second = owner.run, index.run
    cost = _chain_cost(owner) + index.inner_cost
    return Code(lambda frame: read(first(frame), second(frame)), cost, is_reference=True)


_OPERATORS: Mapping[str, Callable[..., Code]] = {
    "_&&_": lambda left, right: calls.logic(left, right, decisive=False),
    "_||_": lambda left, right: calls.logic(left, right, decisive=True),
    "_==_": lambda left, right: calls.equality(left, right, is_negated=False),
    "_!=_": lambda left, right: calls.equality(left, right, is_negated=True),
    "or": lambda left, right: calls.alternative(left, right, unwraps=False),
    "orValue": lambda left, right: calls.alternative(left, right, unwraps=True),
    "_[_]": lambda owner, index: _indexed(item, owner, index),
    "_[?_]": lambda owner, index: _indexed(optional_item, owner, index),
    "_?._": lambda owner, name: _indexed(optional_item, owner, name),
    "_?_:_": calls.conditional,
    "!_": calls.negation,
}


def _call(node: Node, operands: Sequence[Code]) -> Code:
    if node.name in _OPERATORS:
        return _OPERATORS[node.name](*operands)
    if node.name == "@in" and len(node.overloads) == 1 and operands[1].is_constant:
        items, wanted = _value(operands[1]), operands[0].run
        if isinstance(items, list) and all(type(element) in _PRIMITIVES for element in items):
            return Code(lambda frame: contains(items, wanted(frame)), operands[0].cost)
    if node.name in _WITH_PATTERN and operands[1].is_constant:
        _check_pattern(_value(operands[1]))
    code = calls.function_call(node.overloads, operands)
    return constant(_value(code)) if node.name in _CONVERSIONS and operands[0].is_constant else code


def _check_pattern(pattern: Any) -> None:
    try:
        regexes.check(pattern if isinstance(pattern, str) else "")
    except patterns.PatternError as error:
        raise EvaluationError(str(error)) from None


def _present(value: Any) -> bool:
    """Whether an item that is marked with `?` belongs into the literal."""
    if type(value) is not Optional:
        why = f"cannot initialize optional entry from non-optional value of type {type_name(value)}"
        raise EvaluationError(why)
    return value.has_value


def _literal(run: Callable[[Frame], Any], cost: int, operands: Sequence[Code]) -> Code:
    code = Code(run, cost + sum(operand.cost for operand in operands))
    return constant(_value(code)) if all(operand.is_constant for operand in operands) else code


def _list(node: Node, operands: Sequence[Code]) -> Code:
    items = [
        (code.run, operand.is_optional)
        for code, operand in zip(operands, node.operands, strict=True)
    ]

    def run(frame: Frame) -> list[Any]:
        result = []
        for make, is_optional in items:
            value = make(frame)
            if not is_optional or _present(value):
                result.append(value.value if is_optional else value)
        return result

    return _literal(run, LIST_COST, operands)


def _entries(node: Node, operands: Sequence[Code]) -> Callable[[Frame], dict[Any, Any]]:
    entries = [
        (operands[at].run, operands[at + 1].run, node.operands[at + 1].is_optional)
        for at in range(0, len(operands), 2)
    ]

    def run(frame: Frame) -> dict[Any, Any]:
        result = {}
        for make_key, make, is_optional in entries:
            key, value = to_key(make_key(frame)), make(frame)
            if not is_optional or _present(value):
                result[key] = value.value if is_optional else value
            else:
                result.pop(key, None)
        return result

    return run


def _object(node: Node, operands: Sequence[Code]) -> Code:
    fields, name = _entries(node, operands), node.name
    cost = OBJECT_COST + sum(operand.cost for operand in operands)
    return Code(lambda frame: ObjectLiteral(fields(frame), name), cost)


_FORMS: Mapping[Form, Callable[[Node, Sequence[Code]], Code]] = {
    Form.LITERAL: lambda node, _: constant(node.value),
    Form.SELECT: _select,
    Form.HAS: _has,
    Form.CALL: _call,
    Form.LIST: _list,
    Form.MAP: lambda node, operands: _literal(_entries(node, operands), MAP_COST, operands),
    Form.OBJECT: _object,
}
