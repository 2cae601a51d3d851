"""CEL expressions: supported extensions, and rejected input."""

from typing import Any

import pytest

from kvstore_kube.kube_api.cel import CompileError, Environment, compile_expression, types
from kvstore_kube.kube_api.cel.library import authorizer

OBJECT = {"object": {"spec": {"replicas": 3, "ports": [80]}, "labels": {"a.b/c": "d"}}}
ENVIRONMENT = Environment({"object": types.DYN})


def evaluated(text: str) -> Any:
    value, error, _ = compile_expression(text, ENVIRONMENT, is_stored=True).run(OBJECT)
    return error or value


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
    assert evaluated(text) == value


@pytest.mark.parametrize("text", ["object.", "nobody == 1", "explode(object)", "[?1]"])
def test_unsupported_functions_are_refused_before_an_evaluation(text: str) -> None:
    with pytest.raises(CompileError):
        compile_expression(text, ENVIRONMENT)


def test_the_error_of_a_malformed_pattern_shows_its_position() -> None:
    with pytest.raises(CompileError) as refused:
        compile_expression("true &&\n object.a.matches(r'(')", ENVIRONMENT)
    assert str(refused.value) == (
        "compilation failed: ERROR: <input>:2:19: invalid matches argument\n"
        " |  object.a.matches(r'(')\n"
        " | ..................^"
    )


def test_an_expression_can_check_other_permissions_of_the_user() -> None:
    checks = []

    def allows(attributes: dict[str, Any]) -> tuple[bool, str]:
        checks.append(attributes)
        return attributes["verb"] == "get", "why"

    pods = "authorizer.group('').resource('pods').namespace('a').check('get')"
    text = f"{pods}.allowed() && authorizer.path('/x').check('post').reason() == 'why'"
    program = compile_expression(text, Environment({"authorizer": types.AUTHORIZER}))
    assert program.run(authorizer.variables(allows, {})) == (True, "", 700_009)
    assert checks == [
        {"group": "", "resource": "pods", "namespace": "a", "verb": "get"},
        {"path": "/x", "verb": "post"},
    ]
