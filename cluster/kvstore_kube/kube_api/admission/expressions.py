"""The CEL expressions of webhooks and admission policies: their variables, types and budgets."""

from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from typing import Any, Literal

from kvstore_kube.kube_api.cel import CompileError, Environment, Program, compile_expression, types
from kvstore_kube.kube_api.cel.effort import spend
from kvstore_kube.kube_api.cel.types import (
    BOOL,
    DYN,
    INT,
    STRING,
    TIMESTAMP,
    Kind,
    Type,
    list_of,
    map_of,
    object_type,
)
from kvstore_kube.kube_api.cel.values import Invalid
from kvstore_kube.kube_api.objects import JsonObject, list_at, quoted, string_at

Use = Literal[
    "variable",
    "condition",
    "validation",
    "message",
    "annotation",
    "applyConfiguration",
    "jsonPatch",
]
_RESULTS: Mapping[Use, Sequence[Type]] = {
    "variable": (),
    "condition": (BOOL,),
    "validation": (BOOL,),
    "message": (STRING,),
    "annotation": (STRING, types.NULL),
    "applyConfiguration": (types.OBJECT,),
    "jsonPatch": (list_of(types.JSON_PATCH),),
}
_OF_VALIDATING = ("validation", "message", "annotation")
"""These see `variables` only if their policy declares some."""


def _object(name: str, texts: str, **others: Type) -> Type:
    return object_type(f"kubernetes.{name}", dict.fromkeys(texts.split(), STRING) | others)


_TEXTS, _LABELS = list_of(STRING), map_of(STRING, STRING)
_KIND = _object("GroupVersionKind", "group version kind")
_RESOURCE = _object("GroupVersionResource", "group version resource")
_REQUEST = _object(
    "AdmissionRequest",
    "subResource requestSubResource name namespace operation",
    kind=_KIND,
    requestKind=_KIND,
    resource=_RESOURCE,
    requestResource=_RESOURCE,
    userInfo=_object("UserInfo", "username uid", groups=_TEXTS, extra=map_of(STRING, _TEXTS)),
    dryRun=BOOL,
    options=DYN,
)
_CONDITION = _object(
    "NamespaceCondition", "status type message reason", lastTransitionTime=TIMESTAMP
)
_NAMESPACE = _object(
    "Namespace",
    "",
    metadata=_object(
        "NamespaceMetadata",
        "name generateName namespace UID resourceVersion",
        labels=_LABELS,
        annotations=_LABELS,
        creationTimestamp=TIMESTAMP,
        deletionTimestamp=TIMESTAMP,
        deletionGracePeriodSeconds=INT,
        generation=INT,
        finalizers=_TEXTS,
    ),
    spec=_object("NamespaceSpec", "", finalizers=_TEXTS),
    status=_object("NamespaceStatus", "phase", conditions=list_of(_CONDITION)),
)
REQUEST_VARIABLES: Mapping[str, Type] = {"request": _REQUEST, "namespaceObject": _NAMESPACE}


@lru_cache(maxsize=1024)
def _environment(
    use: Use, variables: tuple[tuple[str, Type], ...], *, has_params: bool
) -> Environment:
    declared = {"object": DYN, "oldObject": DYN, **REQUEST_VARIABLES}
    if has_params:
        declared["params"] = DYN
    if use != "message":
        declared["authorizer"] = types.AUTHORIZER
        declared["authorizer.requestResource"] = types.RESOURCE_CHECK
    if use != "condition" and (variables or use not in _OF_VALIDATING):
        declared["variables"] = object_type("kubernetes.variables", dict(variables))
    return Environment(declared, has_patch_types=use in ("applyConfiguration", "jsonPatch"))


def variable_type(checked: Type) -> Type:
    """Return the type of a variable, which keeps only scalars, lists and maps."""
    if checked.kind is Kind.CONTAINER:
        return Type(checked.name, checked.kind, tuple(map(variable_type, checked.parameters)))
    return checked if checked.kind is Kind.SCALAR else DYN


class Declarations:
    """Compiles the expressions of one webhook or policy; each sees the variables before it."""

    def __init__(self, *, has_params: bool) -> None:
        self._has_params = has_params
        self._variables: tuple[tuple[str, Type], ...] = ()

    def declare(self, name: str, text: str, *, is_stored: bool) -> Program:
        """Compile and declare a variable; raises as `compile` does."""
        declared = DYN
        try:
            program = self.compile(text, "variable", is_stored=is_stored)
            declared = variable_type(program.type)
            return program
        finally:
            self._variables += ((name, declared),)

    def compile(self, text: str, use: Use, *, is_stored: bool) -> Program:
        """Compile an expression.

        Raises:
            CompileError: it is malformed, or has the wrong type for its use.
        """
        spend(10 + 4 * len(self._variables))
        environment = _environment(use, self._variables, has_params=self._has_params)
        program, wanted = compile_expression(text, environment, is_stored=is_stored), _RESULTS[use]
        if wanted and not any(
            program.returns(result_type, is_stored=is_stored) for result_type in wanted
        ):
            names = f"one of [{' '.join(map(str, wanted))}]" if wanted[1:] else str(wanted[0])
            raise CompileError(f"must evaluate to {names} but got {program.type}")
        return program


class ExpressionFailed(Exception):
    """An expression has no value."""


class OutOfBudget(Exception):
    """The expressions have together cost too much."""


class _Variables(dict[str, Any]):
    """A policy's `variables`, each of which is evaluated when it is first used."""

    def __init__(self, evaluate: Callable[[str], Any], names: Mapping[str, object]) -> None:
        super().__init__(dict.fromkeys(names))
        self._evaluate = evaluate
        self._waiting = set(names)

    def __getitem__(self, name: str) -> Any:
        if name in self._waiting:
            self._waiting.remove(name)
            self[name] = Invalid(f"composited variable {quoted(name)} refers to itself")
            self[name] = self._evaluate(name)
        return super().__getitem__(name)

    def values(self) -> Any:
        return map(self.__getitem__, self)

    def items(self) -> Any:
        return zip(self, self.values(), strict=True)


class Evaluation:
    """Evaluates stored expressions of a webhook or of a policy's spec, within one cost budget."""

    def __init__(self, owner: JsonObject, inputs: Mapping[str, Any], budget: int) -> None:
        self.budget = budget
        self._declarations = Declarations(has_params="paramKind" in owner)
        self._programs: dict[str, Program | CompileError] = {}
        for variable in list_at(owner, "variables"):
            name, text = string_at(variable, "name"), string_at(variable, "expression")
            try:
                self._programs[name] = self._declarations.declare(name, text, is_stored=True)
            except CompileError as error:
                self._programs[name] = error
        self._inputs = {**inputs, "variables": _Variables(self._variable, self._programs)}

    def _variable(self, name: str) -> Any:
        program = self._programs[name]
        if isinstance(program, CompileError):
            return Invalid(f"composited variable {quoted(name)} fails to compile: {program}")
        value, error = self._run(program)
        why = f"composited variable {quoted(name)} fails to evaluate: {error}"
        return Invalid(why) if error else value

    def _run(self, program: Program) -> tuple[Any, str]:
        value, error, cost = program.run(self._inputs)
        self.budget -= cost
        if self.budget < 0:
            raise OutOfBudget(
                "validation failed due to running out of cost budget, no further validation rules"
                " will be run"
            )
        return value, error

    def value(self, text: str, use: Use) -> Any:
        """Return the value of an expression.

        Raises:
            ExpressionFailed: it does not compile, or its evaluation fails.
            OutOfBudget: the budget is used up.
        """
        try:
            program = self._declarations.compile(text, use, is_stored=True)
        except CompileError as failure:
            raise ExpressionFailed(f"compilation error: {failure}") from None
        value, error = self._run(program)
        if error:
            raise ExpressionFailed(f"expression '{text}' resulted in error: {error}")
        return value
