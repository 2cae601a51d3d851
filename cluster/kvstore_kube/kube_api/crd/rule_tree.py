"""The CEL rules of a CRD's schema (`x-kubernetes-validations`), and where they are."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from kvstore_kube.kube_api.cel import CompileError, Environment, Program, compile_expression, types
from kvstore_kube.kube_api.crd.rule_types import Shape, Shapes, environment_of
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at

VALIDATIONS = "x-kubernetes-validations"
_STEP = re.compile(r"\.([^.\[\]]+)|\['((?:[^'\\]|\\[abfnrtv'\\])*+)'\]")
_CONTROLS = dict(zip("abfnrtv", "\a\b\f\n\r\t\v", strict=True))
_UNTYPED = Environment({"self": types.DYN, "oldSelf": types.DYN})


@dataclass(slots=True)
class Rule:
    """One rule. It is compiled when it is first needed."""

    raw: JsonObject
    text: str
    environment: Environment
    _stored: Program | None = None
    _stored_message: Program | None = None

    def program(self, *, is_stored: bool) -> Program:
        """Compile the rule.

        Raises:
            CompileError: it does not compile to a bool.
        """
        if is_stored and self._stored is not None:
            return self._stored
        program = compile_expression(self.text, self.environment, is_stored=is_stored)
        if not program.returns(types.BOOL, is_stored=is_stored):
            raise CompileError("cel expression must evaluate to a bool")
        if is_stored:
            self._stored = program
        return program

    def untyped_program(self) -> Program | None:
        """Compile the rule without the schema's types, as kvstore 0.1 did; None if that fails."""
        try:
            program = compile_expression(self.text, _UNTYPED, is_stored=True)
        except CompileError:
            return None
        return program if program.returns(types.BOOL, is_stored=True) else None

    def message_program(self, *, is_stored: bool) -> Program | None:
        """Compile the rule's messageExpression, if it has one; raises as `program` does."""
        text = string_at(self.raw, "messageExpression")
        if not text or (is_stored and self._stored_message is not None):
            return self._stored_message
        try:
            program = compile_expression(text, self.environment, is_stored=is_stored)
        except CompileError as error:
            raise CompileError(f"messageExpression {str(error).removeprefix('program ')}") from None
        if not program.returns(types.STRING, is_stored=is_stored):
            raise CompileError("messageExpression must evaluate to a string")
        if is_stored:
            self._stored_message = program
        return program


@dataclass(frozen=True, slots=True)
class RuleTree:
    """A node of a schema that has rules in or below it."""

    schema: Mapping[str, Any]
    is_root: bool
    shape: Shape | None
    """Set if the node itself has rules, unless its values have no type."""
    rules: tuple[Rule, ...]
    fields: Mapping[str, "RuleTree"]
    items: "RuleTree | None"
    values: "RuleTree | None"


def rule_tree(schema: Mapping[str, Any]) -> RuleTree | None:
    """Return the rules of an `openAPIV3Schema`, or None if it has none."""
    return _tree(schema, Shapes(), is_root=True)


def _tree(schema: Any, shapes: Shapes, *, is_root: bool = False) -> RuleTree | None:
    if not isinstance(schema, dict):
        return None
    fields = {
        name: tree
        for name, child in object_at(schema, "properties").items()
        if (tree := _tree(child, shapes)) is not None
    }
    items = _tree(schema.get("items"), shapes)
    values = _tree(schema.get("additionalProperties"), shapes)
    if not (fields or items or values or schema.get(VALIDATIONS)):
        return None
    shape = shapes.of(schema, is_root=is_root) if schema.get(VALIDATIONS) else None
    rules = () if shape is None else tuple(_rules(list_at(schema, VALIDATIONS), shape))
    return RuleTree(schema, is_root, shape, rules, fields, items, values)


def _rules(validations: list[JsonObject], shape: Shape) -> Iterator[Rule]:
    environments: dict[bool, Environment] = {}  # to find one, the whole shape is hashed
    for raw in validations:
        is_optional = raw.get("optionalOldSelf") is True
        if is_optional not in environments:
            environments[is_optional] = environment_of(shape, is_old_optional=is_optional)
        yield Rule(raw, string_at(raw, "rule"), environments[is_optional])


def field_path(text: str, schema: Mapping[str, Any]) -> str | None:
    """Return a rule's `fieldPath` as errors show it, or None if the schema has no such field."""
    path, at = "", 0
    while at < len(text):
        step = _STEP.match(text, at)
        if step is None:
            return None
        at = step.end()
        name = step[1] or re.sub(
            r"\\(.)", lambda escape: _CONTROLS.get(escape[1], escape[1]), step[2]
        )
        if name in object_at(schema, "properties"):
            path, schema = f"{path}.{name}", schema["properties"][name]
        elif not schema.get("properties") and "additionalProperties" in schema:
            path, schema = f"{path}[{name}]", object_at(schema, "additionalProperties")
        else:
            return None
    return path.removeprefix(".")
