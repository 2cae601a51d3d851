"""Compiles the CEL expressions of webhooks and admission policies when they are written."""

from typing import Literal

from kvstore_kube.kube_api.cel import authorizer_functions
from kvstore_kube.kube_api.cel.expressions import ExpressionSyntaxError, compiled
from kvstore_kube.kube_api.validation.fields import Field

Use = Literal["condition", "validation", "message", "annotation", "applyConfiguration", "jsonPatch"]

_CONDITION = frozenset({"object", "oldObject", "request", "authorizer"})
_OF_POLICIES = _CONDITION | {"namespaceObject", "variables"}


class Expressions:
    """Checks the expressions of one object, in the order in which they may refer to each other."""

    def __init__(self, *, has_params: bool) -> None:
        self._params = frozenset({"params"} if has_params else ())

    def declare(self, name: str, expression: Field) -> None:
        """Check the expression of a variable."""
        self._compile(expression, _OF_POLICIES)

    def check(self, expression: Field, use: Use) -> None:
        """Check an expression that is not blank."""
        self._compile(expression, _CONDITION if use == "condition" else _OF_POLICIES)

    def _compile(self, expression: Field, variables: frozenset[str]) -> None:
        try:
            compiled(expression.text, variables | self._params, authorizer_functions.NAMES)
        except ExpressionSyntaxError as error:
            expression.invalid(f"compilation failed: {error}")
