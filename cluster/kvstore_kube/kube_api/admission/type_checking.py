"""Checks a ValidatingAdmissionPolicy's expressions against the schemas of the kinds it matches.

The result is only advice. In admission, `object` and `params` have no static type.
"""

from collections.abc import Iterator, Mapping
from itertools import product
from typing import Any

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.admission.expressions import REQUEST_VARIABLES, variable_type
from kvstore_kube.kube_api.cel import CompileError, Environment, effort, types
from kvstore_kube.kube_api.cel.types import DYN, Type
from kvstore_kube.kube_api.crd.rule_types import Shapes, type_of
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at
from kvstore_kube.kube_api.resource import Kind

KINDS_MAX = 10
"""How many kinds of a policy are checked."""
RESOURCES_MAX = 1000
"""How many of its resources are looked up to find them."""
_UNITS_MAX = 3_000_000
"""The effort for one policy, about a second, during which the other controllers wait."""
_UNITS_PER_CHARACTER = 20


def matched_resources(spec: JsonObject) -> Iterator[tuple[str, str, str]]:
    """Yield the group, version and plural of each resource that a policy names without `*`."""
    for rule in list_at(spec, "matchConstraints", "resourceRules"):
        groups, versions = list_at(rule, "apiGroups"), list_at(rule, "apiVersions")
        if not any("*" in pattern for pattern in (*groups, *versions)):
            plurals = [
                plural for plural in list_at(rule, "resources") if not {"*", "/"} & set(plural)
            ]
            yield from product(sorted(groups), sorted(versions), sorted(plurals))


def published_type(document: JsonObject, kind: Kind) -> Type | None:
    """Return the type of a kind in an OpenAPI v3 document; None if it is not there."""
    schemas = object_at(document, "components", "schemas")
    wanted = {"group": kind.group, "version": kind.version, "kind": kind.kind}
    for schema in schemas.values():
        if wanted in list_at(schema, "x-kubernetes-group-version-kind"):
            shape = Shapes().of(_resolved(schema, schemas, ()), is_root=True)
            return None if shape is None else type_of(shape, kind.kind)
    return None


def _resolved(schema: Any, schemas: JsonObject, within: tuple[str, ...]) -> JsonObject:
    """Inline the references of a schema. One that leads into itself is an object without fields."""
    references = (string_at(part, "$ref") for part in (schema, *list_at(schema, "allOf")))
    if name := next(filter(None, references), "").rpartition("/")[2]:
        if name in within:
            return {"type": "object"}
        return _resolved(object_at(schemas, name), schemas, (*within, name))
    result = dict(schema)
    if result.get("format") == "int-or-string":
        result["x-kubernetes-int-or-string"] = True
    for keyword in ("items", "additionalProperties"):
        if isinstance(result.get(keyword), dict):
            result[keyword] = _resolved(result[keyword], schemas, within)
    properties = object_at(result, "properties").items()
    return result | {
        "properties": {key: _resolved(child, schemas, within) for key, child in properties}
    }


def warnings(spec: JsonObject, kinds: Mapping[Kind, Type], params: Type | None) -> list[JsonObject]:
    """Return a policy's `expressionWarnings`. `params` is the type of its `paramKind`, if known."""
    declared = {**REQUEST_VARIABLES, "authorizer": types.AUTHORIZER}
    if member(spec, "paramKind") is not None:
        declared["params"] = params or DYN
    texts = {
        f"spec.validations[{index}].{name}": text
        for index, validation in enumerate(list_at(spec, "validations"))
        for name in ("expression", "messageExpression")
        if (text := string_at(validation, name))
    }
    problems: dict[str, list[str]] = {path: [] for path in texts}
    try:
        with effort.bounded(effort.Effort(_UNITS_MAX)):
            for kind in sorted(kinds, key=lambda kind: (kind.group, kind.version, kind.kind)):
                typed = declared | {"object": kinds[kind], "oldObject": kinds[kind]}
                environment = _with_variables(typed, list_at(spec, "variables"))
                name = f"{kind.group}/{kind.version}, Kind={kind.kind}"
                for path, text in texts.items():
                    if problem := _checked(text, environment)[1]:
                        problems[path].append(f"{name}: {problem}\n")
    except effort.Interrupted:
        problems["spec.validations"] = ["type checking error: the policy is too large to check"]
    return [{"fieldRef": path, "warning": "\n".join(own)} for path, own in problems.items() if own]


def _with_variables(declared: Mapping[str, Type], variables: list[JsonObject]) -> Environment:
    """Add the policy's variables, each of which sees those before it. Their errors are ignored."""
    fields: dict[str, Type] = {}
    whole = types.object_type("kubernetes.variables", fields)
    environment = Environment({**declared, "variables": whole})
    for variable in variables:
        own, _ = _checked(string_at(variable, "expression"), environment)
        fields[string_at(variable, "name")] = variable_type(own)
    return environment


def _checked(text: str, environment: Environment) -> tuple[Type, str]:
    """Return the type of an expression, and its problems."""
    from kvstore_kube.kube_api.cel.compiler import static_type  # noqa: PLC0415  slow to import

    try:
        effort.spend((len(text) + 10) * _UNITS_PER_CHARACTER)
        return static_type(text, environment, release.MINORS[-1]), ""
    except CompileError as error:
        return DYN, str(error).removeprefix("compilation failed: ")
