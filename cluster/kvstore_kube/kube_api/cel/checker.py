"""Checks the types of an expression, and resolves its names and overloads."""

from collections import ChainMap
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from kvstore_kube.kube_api.cel import types
from kvstore_kube.kube_api.cel.errors import Issue
from kvstore_kube.kube_api.cel.overloads import Overload
from kvstore_kube.kube_api.cel.syntax import Form, Node, dotted_name
from kvstore_kube.kube_api.cel.types import BOOL, DYN, ERROR, Kind, Type
from kvstore_kube.kube_api.cel.unification import Bindings, more_general, spend_on_type
from kvstore_kube.kube_api.cel.values import type_name

_UNKNOWN = (Kind.DYN, Kind.ERROR, Kind.VARIABLE)


@dataclass(frozen=True, slots=True)
class Declarations:
    """The names that an expression may use."""

    variables: Mapping[str, Type]
    functions: Mapping[str, Sequence[Overload]]
    has_patch_types: bool


def check(tree: Node, declarations: Declarations) -> list[Issue]:
    """Annotate a tree, and return its type errors."""
    checker = _Checker(declarations)
    checker.type_of(tree)
    checker.finish()
    return checker.issues


def mismatch(node: Node, wanted: Type, actual: Type) -> Issue:
    """Return the issue that a node has the wrong type."""
    return Issue(
        node.offset, f"expected type '{wanted.short_name}' but found '{actual.short_name}'"
    )


class _Checker:
    def __init__(self, declarations: Declarations) -> None:
        self.issues: list[Issue] = []
        self._declarations = declarations
        self._locals: ChainMap[str, Type] = ChainMap()
        self._bindings = Bindings()
        self._checked: list[Node] = []

    def type_of(self, node: Node) -> Type:
        """Check a node, once: a macro may use its receiver twice."""
        if node.type is None:
            node.type = _FORMS[node.form](self, node)
            self._checked.append(node)
            spend_on_type(node.type)
        return node.type

    def finish(self) -> None:
        """Replace the type variables in the tree."""
        for node in self._checked:
            assert node.type is not None, "it was checked"
            node.type = self._bindings.resolved(node.type, is_final=True)

    def _fail(self, node: Node, message: str) -> Type:
        self.issues.append(Issue(node.offset, message))
        return ERROR

    def _undeclared(self, node: Node) -> Type:
        return self._fail(node, f"undeclared reference to '{node.name}' (in container '')")

    def _expect(self, node: Node, wanted: Type) -> bool:
        actual = self.type_of(node)
        fits = self._bindings.unify([wanted], [actual])
        if not fits:
            self.issues.append(mismatch(node, wanted, actual))
        return fits

    def literal(self, node: Node) -> Type:
        """Check a literal."""
        return types.NAMED[type_name(node.value)]

    def name(self, node: Node) -> Type:
        """Check a variable or the name of a type."""
        if node.name in self._locals:
            return self._locals[node.name]
        return self._global(node, node.name) or self._undeclared(node)

    def _global(self, node: Node, written: str) -> Type | None:
        """Turn a node into the variable or the type that it names, if there is one."""
        name = written.removeprefix(".")
        if name in self._declarations.variables:
            # The dot tells later passes that no loop variable of this name is meant.
            node.form, node.name, node.operands = Form.NAME, f".{name}", []
            return self._declarations.variables[name]
        named = types.NAMED.get(name) or self._patch_type(name)
        if named is None:
            return None
        node.form, node.name, node.operands, node.value = Form.NAME, f".{name}", [], Type(name)
        return types.type_of(named)

    def _patch_type(self, name: str) -> Type | None:
        if not self._declarations.has_patch_types:
            return None
        if name.partition(".")[0] == types.OBJECT.name:
            return types.object_type(name, None)
        return types.JSON_PATCH if name == types.JSON_PATCH.name else None

    def select(self, node: Node) -> Type:
        """Check `a.b`, which may also be a name with a dot."""
        name = dotted_name(node)
        if name and name.partition(".")[0] not in self._locals:
            global_type = self._global(node, name)
            if global_type is not None:
                return global_type
        return self._field(node, self.type_of(node.operands[0]), node.name, is_optional=False)

    def has(self, node: Node) -> Type:
        """Check `has(a.b)`."""
        self._field(node, self.type_of(node.operands[0]), node.name, is_optional=False)
        return BOOL

    def _field(self, node: Node, owner: Type, name: str, *, is_optional: bool) -> Type:
        owner = self._bindings.resolved(owner)
        if owner.name == "optional_type":
            owner, is_optional = owner.parameters[0], True
        field_type = DYN
        if owner.name == "map":
            field_type = owner.parameters[1]
        elif owner.kind is Kind.OBJECT:
            field_type = self._object_field(node, owner, name)
        elif owner.kind in _UNKNOWN:
            self._bindings.unify([DYN], [owner])
        else:
            self._fail(node, f"type '{owner.short_name}' does not support field selection")
        return types.optional_of(field_type) if is_optional else field_type

    def _object_field(self, node: Node, owner: Type, name: str) -> Type:
        if owner.fields is None:
            return DYN
        field_type = owner.fields.get(name)
        if field_type is None and name in types.RESERVED:
            field_type = owner.fields.get(f"__{name}__")
        return field_type or self._fail(node, f"undefined field '{name}'")

    def call(self, node: Node) -> Type:
        """Check a call of a function or an operator."""
        operands, functions = node.operands, self._declarations.functions
        if node.name == "_?._":
            return self._field(node, self.type_of(operands[0]), operands[1].value, is_optional=True)
        if node.name in ("_&&_", "_||_"):
            fit = [self._expect(operand, BOOL) for operand in operands]
            return BOOL if all(fit) else ERROR
        if node.is_method:
            qualified = f"{dotted_name(operands[0])}.{node.name}".removeprefix(".")
            if "." in qualified and qualified in functions:
                node.name, node.operands, node.is_method = qualified, operands[1:], False
        arguments = [self.type_of(operand) for operand in node.operands]
        if node.name.removeprefix(".") not in functions:
            return self._undeclared(node)
        node.name = node.name.removeprefix(".")
        return self._resolve(node, arguments)

    def _resolve(self, node: Node, arguments: list[Type]) -> Type:
        """Find the overloads that fit. If their results differ, the call's type is `dyn`."""
        result = None
        for overload in self._declarations.functions[node.name]:
            if overload.is_method != node.is_method or _is_ruled_out(overload, arguments):
                continue
            *parameters, returned = self._instance(overload)
            if self._bindings.unify(arguments, parameters):
                node.overloads += (overload,)
                returned = self._bindings.resolved(returned)
                result = returned if result is None or result == returned else DYN
        if result is not None:
            return result
        names = [
            self._bindings.resolved(argument, is_final=True).short_name for argument in arguments
        ]
        receiver = f"{names.pop(0)}." if node.is_method else ""
        signature = f"{receiver}({', '.join(names)})"
        why = f"found no matching overload for '{node.name}' applied to '{signature}'"
        return self._fail(node, why)

    def _instance(self, overload: Overload) -> list[Type]:
        """Return an overload's parameters and result, with new type variables."""
        signature = [*overload.parameters, overload.result]
        if not overload.type_variables:
            return signature
        fresh = {name: self._bindings.variable() for name in overload.type_variables}
        return [_renamed(declared, fresh) for declared in signature]

    def list_literal(self, node: Node) -> Type:
        """Check a list literal."""
        return types.list_of(self._joined(node.operands))

    def map_literal(self, node: Node) -> Type:
        """Check a map literal."""
        return types.map_of(self._joined(node.operands[::2]), self._joined(node.operands[1::2]))

    def _joined(self, nodes: Sequence[Node]) -> Type:
        joined = None
        for node in nodes:
            item_type = self._unwrapped(node, self.type_of(node))
            if joined is None:
                joined = item_type
            elif self._bindings.unify([joined], [item_type]):
                joined = more_general(joined, item_type)
            else:
                joined = DYN
        return joined or self._bindings.variable()

    def _unwrapped(self, node: Node, actual: Type) -> Type:
        """Return the type that an item contributes to a literal."""
        if not node.is_optional or actual.kind is Kind.DYN:
            return actual
        if actual.name == "optional_type":
            return actual.parameters[0]
        self.issues.append(mismatch(node, types.optional_of(actual), actual))
        return actual

    def object_literal(self, node: Node) -> Type:
        """Check an object literal."""
        owner = self._patch_type(node.name.removeprefix("."))
        if owner is None:
            return self._undeclared(node)
        node.name = owner.name
        for key, value in zip(node.operands[::2], node.operands[1::2], strict=True):
            actual = self._unwrapped(value, self.type_of(value))
            wanted = self._object_field(key, owner, key.value)
            if not self._bindings.unify([wanted], [actual]):
                why = f"expected type of field '{key.value}' is '{wanted.short_name}'"
                self._fail(key, f"{why} but provided type is '{actual.short_name}'")
        return owner

    def loop(self, node: Node) -> Type:
        """Check a comprehension."""
        loop = node.loop
        assert loop is not None, "the node is a loop"
        variables = self._loop_variables(loop.items, len(loop.variables))
        accumulated = self.type_of(loop.start)
        outside = self._locals
        around = outside.new_child({loop.accumulator: accumulated})
        self._locals = around.new_child(dict(zip(loop.variables, variables, strict=True)))
        self._expect(loop.condition, BOOL)
        self._expect(loop.step, accumulated)
        self._locals = around
        result = self.type_of(loop.result)
        self._locals = outside
        return self._bindings.resolved(result)

    def _loop_variables(self, items: Node, count: int) -> Sequence[Type]:
        container = self._bindings.resolved(self.type_of(items))
        if container.name == "list":
            return (types.INT, *container.parameters)[-count:]
        if container.name == "map":
            return container.parameters[:count]
        if container.kind in _UNKNOWN:
            self._bindings.unify([DYN], [container])
            return [DYN] * count
        why = f"expression of type '{container.short_name}' cannot be range of a comprehension"
        return [self._fail(items, f"{why} (must be list, map, or dynamic)")] * count


def _is_ruled_out(overload: Overload, arguments: Sequence[Type]) -> bool:
    """Whether an overload obviously does not fit, which is much cheaper to see than to unify."""
    if len(arguments) != len(overload.parameters):
        return True
    if not arguments:
        return False
    actual, wanted = arguments[0], overload.parameters[0]
    return (
        actual.name not in (wanted.name, types.NULL.name)
        and actual.kind not in _UNKNOWN
        and wanted.kind not in _UNKNOWN
    )


def _renamed(generic: Type, fresh: Mapping[str, Type]) -> Type:
    if not generic.parameters:
        return fresh.get(generic.name, generic)
    parameters = tuple(_renamed(inner, fresh) for inner in generic.parameters)
    return Type(generic.name, generic.kind, parameters)


_FORMS: Mapping[Form, Callable[[_Checker, Node], Type]] = {
    Form.LITERAL: _Checker.literal,
    Form.NAME: _Checker.name,
    Form.SELECT: _Checker.select,
    Form.HAS: _Checker.has,
    Form.CALL: _Checker.call,
    Form.LIST: _Checker.list_literal,
    Form.MAP: _Checker.map_literal,
    Form.OBJECT: _Checker.object_literal,
    Form.LOOP: _Checker.loop,
}
