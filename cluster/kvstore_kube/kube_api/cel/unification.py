"""Infers type variables, by cel-go's rules: `dyn` fits everything, and widens what it meets."""

from collections.abc import Sequence

from kvstore_kube.kube_api.cel import types
from kvstore_kube.kube_api.cel.effort import spend
from kvstore_kube.kube_api.cel.types import Kind, Type

_ANYTHING = (Kind.DYN, Kind.ERROR)
_UNSPECIFIC = (Kind.DYN, Kind.VARIABLE)
_NULLABLE = (types.NULL, types.DURATION, types.TIMESTAMP)


class Bindings:
    """What is known about the type variables of one expression."""

    def __init__(self) -> None:
        self._bound: dict[str, Type] = {}
        self._undo: list[tuple[str, Type | None]] = []
        self._count = 0

    def variable(self) -> Type:
        """Return a new type variable."""
        self._count += 1
        return Type(f"_var{self._count - 1}", Kind.VARIABLE)

    def unify(self, left: Sequence[Type], right: Sequence[Type]) -> bool:
        """Return whether the types fit pairwise. Variables are bound only if they all do."""
        self._undo.clear()
        if len(left) == len(right) and all(map(self._fits, left, right)):
            return True
        for name, before in reversed(self._undo):
            if before is None:
                del self._bound[name]
            else:
                self._bound[name] = before
        return False

    def resolved(self, cel_type: Type, *, is_final: bool = False) -> Type:
        """Return a type with its variables replaced; at the end, unbound ones become `dyn`."""
        while cel_type.kind is Kind.VARIABLE:
            if cel_type.name not in self._bound:
                return types.DYN if is_final else cel_type
            cel_type = self._bound[cel_type.name]
        if not cel_type.parameters:
            return cel_type
        spend(20)
        parameters = [self.resolved(inner, is_final=is_final) for inner in cel_type.parameters]
        return Type(cel_type.name, cel_type.kind, tuple(parameters))

    def _fits(self, left: Type, right: Type) -> bool:
        if right.kind is Kind.VARIABLE:
            if self._binds(right, left):
                return True
            if right.name in self._bound:
                return False
        if left.kind is Kind.VARIABLE:
            return self._binds(left, right)
        if left is right or left.kind in _ANYTHING or right.kind in _ANYTHING:
            return True
        if types.NULL.name in (left.name, right.name):
            return _is_nullable(left) and _is_nullable(right)
        return left.name == right.name and (
            left.kind is Kind.TYPE or all(map(self._fits, left.parameters, right.parameters))
        )

    def _binds(self, variable: Type, candidate: Type) -> bool:
        known = self._bound.get(variable.name)
        if candidate in (variable, known):
            return True
        if known is not None:
            if not self._fits(candidate, known):
                return False
            candidate = more_general(candidate, known)
        if self._occurs(variable, candidate):
            return known is not None
        self._undo.append((variable.name, self._bound.get(variable.name)))
        self._bound[variable.name] = candidate
        return True

    def _occurs(self, variable: Type, within: Type) -> bool:
        if within.kind is Kind.VARIABLE:
            known = self._bound.get(within.name)
            return within == variable or (known is not None and self._occurs(variable, known))
        spend(len(within.parameters))
        return any(self._occurs(variable, parameter) for parameter in within.parameters)


def spend_on_type(cel_type: Type) -> None:
    """Account for comparing and printing a type: a short expression can have a huge one."""
    for inner in cel_type.parameters:
        spend(10)
        spend_on_type(inner)


def _is_nullable(cel_type: Type) -> bool:
    return cel_type.kind in (Kind.OBJECT, Kind.OPAQUE) or cel_type in _NULLABLE


def more_general(left: Type, right: Type) -> Type:
    """Return the less specific of two types that fit."""
    return left if _covers(left, right) else right


def _covers(left: Type, right: Type) -> bool:
    if left.kind in _UNSPECIFIC or right.kind in _UNSPECIFIC:
        return left.kind in _UNSPECIFIC
    return left.name == right.name and (
        left.kind is Kind.TYPE or all(map(_covers, left.parameters, right.parameters))
    )
