"""Compiles the CEL expressions of webhooks and admission policies when they are written."""

from kvstore_kube.kube_api.admission.expressions import Declarations, Use
from kvstore_kube.kube_api.cel import CompileError
from kvstore_kube.kube_api.validation.fields import Field


class Expressions:
    """Checks the expressions of one object, in the order in which they may refer to each other."""

    def __init__(self, *, has_params: bool) -> None:
        self._declarations = Declarations(has_params=has_params)

    def declare(self, name: str, expression: Field) -> None:
        """Check the expression of a variable."""
        try:
            self._declarations.declare(name, expression.text, is_stored=False)
        except CompileError as error:
            expression.invalid(str(error))

    def check(self, expression: Field, use: Use) -> None:
        """Check an expression that is not blank."""
        try:
            self._declarations.compile(expression.text, use, is_stored=False)
        except CompileError as error:
            expression.invalid(str(error))
