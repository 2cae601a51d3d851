"""Estimates the greatest cost of a checked expression, with the numbers of cel-go and Kubernetes.

A CRD is refused by this number, so it includes upstream's oddities: sizes come from a path through
the schema, which `.?` and most functions lose, and any path is taken to start at the root.
"""

from collections import ChainMap
from collections.abc import Sequence
from typing import NamedTuple

from kvstore_kube.kube_api.cel import macros, types
from kvstore_kube.kube_api.cel.overloads import LIST_COST, MAP_COST, OBJECT_COST, UNBOUNDED, Operand
from kvstore_kube.kube_api.cel.syntax import Form, Loop, Node
from kvstore_kube.kube_api.cel.types import DEVICE, Kind, Type
from kvstore_kube.kube_api.cel.values import size_of

_FIXED_SIZE = (types.BOOL, types.INT, types.UINT, types.DOUBLE, types.DURATION, types.TIMESTAMP)
_Path = tuple[str, ...]


class _Entries(NamedTuple):
    """The greatest sizes of the keys and values of a container that the expression builds."""

    is_list: bool
    key: int
    value: int


class _Known(NamedTuple):
    """What is known about a node."""

    cost: int
    size: int | None = None
    path: _Path = ()
    entries: _Entries | None = None

    @property
    def bound(self) -> int:
        return UNBOUNDED if self.size is None else min(self.size, UNBOUNDED)


def estimate(tree: Node, root: Type) -> int:
    """Return the greatest cost of an expression whose variables have the sizes of `root`."""
    return _Estimator(root).known(tree).cost


def _merged(left: _Entries | None, right: _Entries | None) -> _Entries | None:
    if left is None or right is None:
        return None
    return _Entries(left.is_list, max(left.key, right.key), max(left.value, right.value))


def _has_fixed_size(cel_type: Type) -> bool:
    if cel_type.name == "optional_type":
        return _has_fixed_size(cel_type.parameters[0])
    return cel_type in _FIXED_SIZE


def _type(node: Node) -> Type:
    return node.type or types.DYN


class _Estimator:
    def __init__(self, root: Type) -> None:
        self._root = root
        # Only for a device does Kubernetes know the size of a map's value that is read as a field.
        self._has_attributes = root.name == DEVICE
        self._locals: ChainMap[str, _Known] = ChainMap()
        self._known: dict[Node, _Known] = {}

    def known(self, node: Node) -> _Known:
        """Estimate a node, once: a macro may use its receiver twice."""
        if node not in self._known:
            if node.loop is not None:
                facts = self._loop(node.loop, is_binding=node.name == macros.BIND)
            else:
                facts = self._combined(node, [self.known(operand) for operand in node.operands])
            size = facts.size
            if size is None or node.form is Form.NAME:
                size = self._declared_size(node, facts.path, size)
            self._known[node] = facts._replace(cost=min(facts.cost, UNBOUNDED), size=size)
        return self._known[node]

    def _declared_size(self, node: Node, path: _Path, otherwise: int | None) -> int | None:
        size = self._size_at(path)
        if size is not None:
            return size
        return 1 if _has_fixed_size(_type(node)) else otherwise

    def _size_at(self, path: _Path) -> int | None:
        at: Type | None = self._root
        for step in path[1:]:
            if at is None:
                break
            if step in ("@items", "@values"):
                at = at.parameters[-1] if at.kind is Kind.CONTAINER else None
            elif step == "@keys":
                at = at.parameters[0] if at.name == "map" else None
            elif at.name == "map" and at.parameters[1].kind is Kind.DYN and self._has_attributes:
                at = at.parameters[1]
            else:
                at = None if at.fields is None else at.fields.get(step)
        return at.size_max if path and at is not None else None

    def _combined(self, node: Node, operands: Sequence[_Known]) -> _Known:
        cost = sum(operand.cost for operand in operands)
        if node.form is Form.CALL:
            return self._call(node, operands, cost)
        if node.form is Form.LITERAL:
            return _Known(0, size_of(node.value))
        if node.form is Form.NAME:
            return self._locals.get(node.name, _Known(0, path=(node.name,)))._replace(cost=1)
        if node.form is Form.SELECT:
            owner = _type(node.operands[0])
            is_charged = owner.name == "map" or owner.kind is Kind.OBJECT
            return _Known(cost + is_charged, path=(*operands[0].path, node.name))
        if node.form in (Form.HAS, Form.OBJECT):
            return _Known(cost + (OBJECT_COST if node.form is Form.OBJECT else 0))
        return _container(node, [operand.bound for operand in operands], cost)

    def _call(self, node: Node, operands: Sequence[_Known], cost: int) -> _Known:
        if node.name in ("_&&_", "_||_"):
            return _Known(cost)
        if node.name == "_?_:_":
            condition, left, right = operands
            cost = condition.cost + max(left.cost, right.cost)
            size = max(left.bound, right.bound)
            return _Known(cost, size, entries=_merged(left.entries, right.entries))
        if node.name == "dyn":
            return _Known(cost + 1, operands[0].size, entries=operands[0].entries)
        arguments = [
            self._operand(operand, known)
            for operand, known in zip(node.operands, operands, strict=True)
        ]
        estimates = [overload.cost.estimate(*arguments) for overload in node.overloads]
        cost += max((guess.cost for guess in estimates), default=1)
        containers = [
            overload.parameters[0].name for overload in node.overloads if overload.name == "_[_]"
        ]
        steps = [_STEPS[name] for name in containers if name in _STEPS]
        if steps:
            owner = operands[0]
            return _Known(cost, owner.entries and owner.entries.value, (*owner.path, steps[-1]))
        sizes = [guess.size for guess in estimates if guess.size is not None]
        entries = (
            _merged(*(operand.entries for operand in operands)) if node.name == "_+_" else None
        )
        return _Known(cost, max(sizes, default=None), entries=entries)

    def _operand(self, node: Node, known: _Known) -> Operand:
        item_size = self._size_at((*known.path, "@items")) if known.path else None
        literal = node.value if node.form is Form.LITERAL else None
        return Operand(
            _type(node), known.bound, UNBOUNDED if item_size is None else item_size, literal
        )

    def _loop(self, loop: Loop, *, is_binding: bool) -> _Known:
        items, start, outside = self.known(loop.items), self.known(loop.start), self._locals
        around = outside.new_child({loop.accumulator: start})
        variables = _loop_variables(items, _type(loop.items), len(loop.variables))
        self._locals = around.new_child(dict(zip(loop.variables, variables, strict=True)))
        condition, step = self.known(loop.condition), self.known(loop.step)
        self._locals = around
        result = self.known(loop.result)
        self._locals = outside
        cost = items.cost + start.cost + result.cost
        if is_binding:
            return _Known(cost, result.size, entries=result.entries)
        cost += items.bound * (condition.cost + step.cost)
        if loop.start.form is Form.LITERAL:
            return _Known(cost, 1)
        return _Known(cost, items.bound, entries=step.entries)


_STEPS = {"list": "@items", "map": "@values"}


def _container(node: Node, sizes: Sequence[int], cost: int) -> _Known:
    if node.form is Form.LIST:
        entries = _Entries(is_list=True, key=1, value=max(sizes, default=0))
        return _Known(cost + LIST_COST, len(sizes), entries=entries)
    key, value = max(sizes[::2], default=0), max(sizes[1::2], default=0)
    entries = _Entries(is_list=False, key=key, value=value)
    return _Known(cost + MAP_COST, len(sizes) // 2, entries=entries)


def _loop_variables(items: _Known, container: Type, count: int) -> Sequence[_Known]:
    entries = items.entries
    is_list = container.name == "list" if entries is None else entries.is_list
    key = _Known(0, entries and entries.key, (*items.path, "@indices" if is_list else "@keys"))
    value = _Known(0, entries and entries.value, (*items.path, "@items" if is_list else "@values"))
    return (key, value)[-count:] if is_list else (key, value)[:count]
