"""CEL expressions: supported extensions, and rejected input."""

from typing import Any

import pytest

from kvstore_kube.kube_api.cel import authorizer_functions
from kvstore_kube.kube_api.cel.expressions import ExpressionSyntaxError, Scope, compiled, evaluated

OBJECT = {"object": {"spec": {"replicas": 3, "ports": [80]}, "labels": {"a.b/c": "d"}}}


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("object.?spec.?replicas.orValue(1)", 3),
        ("object.?status.?replicas.orValue(1)", 1),
        ("object.?status.replicas.orValue(1)", 1),
        ("object.labels[?'a.b/c'].orValue('')", "d"),
        ("object.?spec.ports[0].value()", 80),
        ("object.spec.ports[?5].hasValue()", False),
        ("object.spec.ports[?object.?none.orValue(0)].value()", 80),
        ("'object.?spec' + \" [?x]\"", "object.?spec [?x]"),
        ("has(object.status) ? 1 : 2", 2),
    ],
)
def test_optional_fields_are_part_of_the_language(text: str, value: Any) -> None:
    assert evaluated(text, OBJECT) == value


@pytest.mark.parametrize("text", ["object.", "nobody == 1", "explode(object)", "[?object]"])
def test_unsupported_functions_are_refused_before_an_evaluation(text: str) -> None:
    with pytest.raises(ExpressionSyntaxError):
        compiled(text, frozenset(OBJECT))


def test_the_error_of_a_malformed_pattern_shows_its_position() -> None:
    with pytest.raises(ExpressionSyntaxError) as refused:
        compiled("true &&\n object.a.matches(r'(')", frozenset(OBJECT))
    assert str(refused.value) == (
        "ERROR: <input>:2:19: invalid matches argument\n"
        " |  object.a.matches(r'(')\n"
        " | ..................^"
    )


def test_an_expression_can_check_other_permissions_of_the_user() -> None:
    checks = []

    def allows(attributes: dict[str, Any]) -> bool:
        checks.append(attributes)
        return attributes["verb"] == "get"

    scope = Scope({"authorizer": {}}, authorizer_functions.functions(allows))
    pods = "authorizer.group('').resource('pods').namespace('a')"
    assert scope.value(f"{pods}.check('get').allowed()") is True
    assert scope.value("authorizer.path('/x').check('post').allowed()") is False
    assert checks == [
        {"group": "", "resource": "pods", "namespace": "a", "verb": "get"},
        {"path": "/x", "verb": "post"},
    ]
