"""Checks the CEL rules of a CRD's schema when the CRD is written: their form, types and cost."""

import json
import re
from collections.abc import Iterator, Mapping
from typing import Any

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.cel import CompileError
from kvstore_kube.kube_api.crd.former import ABSENT
from kvstore_kube.kube_api.crd.rule_tree import VALIDATIONS, Rule, RuleTree, field_path, rule_tree
from kvstore_kube.kube_api.crd.rule_types import REQUEST_BYTES_MAX
from kvstore_kube.kube_api.crd.rules import REASONS, RuleRun
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    Printed,
    Problem,
    forbidden,
    invalid,
    not_supported,
    required,
)
from kvstore_kube.kube_api.objects import (
    JsonObject,
    compact,
    integer_at,
    list_at,
    quoted,
    string_at,
)

RULE_COST_MAX = 10_000_000
"""The limit on a rule's estimated cost, times the number of values that it can apply to."""
SCHEMA_COST_MAX = 100_000_000
_CONTRIBUTORS_MAX = 4
_FACTOR_MAX, _ROUNDED_FACTOR_MIN = 100, 1.5
_LINE_BREAK = re.compile(r"[\n\r]")
_BLANK = "must be non-empty if specified"
_BROKEN = "must not contain line breaks"


def rule_definition_errors(schema: Mapping[str, Any], path: str) -> list[FieldError]:
    """Validate the rules in and below a schema, which is structural and has valid defaults."""
    tree = rule_tree(schema)
    if tree is None:
        return []
    defaults = RuleRun()
    _check_defaults(tree, path, defaults)
    check = _Check(compiles=not defaults.errors)
    check.node(tree, path, 1, "")
    errors = defaults.errors + check.malformed + check.errors
    total = sum(cost for cost, _ in check.costs)
    if total > SCHEMA_COST_MAX:
        why = "contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3"
        costliest = sorted(check.costs, key=lambda pair: -pair[0])[:_CONTRIBUTORS_MAX]
        errors += [
            forbidden(where, f"{why} schema")
            for cost, where in costliest
            if cost >= SCHEMA_COST_MAX // 100
        ]
        what = f"{VALIDATIONS} estimated rule cost total for entire OpenAPIv3 schema"
        errors.append(_too_costly(path, what, total, SCHEMA_COST_MAX))
    return errors


def _check_defaults(tree: RuleTree, path: str, run: RuleRun) -> None:
    """Evaluate the rules on each default, as an unchanged value and as a new one."""
    default, count = tree.schema.get("default"), len(run.errors)
    for old in (default, ABSENT) if default is not None else ():
        if len(run.errors) == count:
            run.validate(default, old, tree, f"{path}.default", ratchets=False)
    if tree.items is not None:
        _check_defaults(tree.items, f"{path}.items", run)
    for name, child in tree.fields.items():
        _check_defaults(child, f"{path}.properties[{name}]", run)


class _Check:
    def __init__(self, *, compiles: bool) -> None:
        self.malformed: list[FieldError] = []
        self.errors: list[FieldError] = []
        self.costs: list[tuple[int, str]] = []
        self._compiles = compiles

    def node(self, tree: RuleTree, path: str, count: int | None, unkeyed_list: str) -> None:
        """Check a node that has at most `count` values in an object.

        `unkeyed_list` is the path of the first list above it whose items have no old values.
        """
        schema, known = tree.schema, len(self.malformed)
        if tree.values is not None:
            inner = _times(count, schema, "maxProperties")
            self.node(tree.values, f"{path}.additionalProperties", inner, unkeyed_list)
        for name, child in tree.fields.items():
            self.node(child, f"{path}.properties[{name}]", count, unkeyed_list)
        if tree.items is not None:
            is_keyed = schema.get("x-kubernetes-list-type") == "map"
            outermost = unkeyed_list or ("" if is_keyed else path)
            self.node(tree.items, f"{path}.items", _times(count, schema, "maxItems"), outermost)
        where = f"{path}.{VALIDATIONS}"
        self.malformed += malformed_rule_errors(schema, path)
        if not self._compiles or len(self.malformed) > known or not schema.get(VALIDATIONS):
            return
        if tree.shape is None:
            why = f"internal error: failed to construct type information for {VALIDATIONS} rules:"
            why += " unable to convert structural schema to CEL declarations"
            self.errors.append(FieldError(Problem.INTERNAL, where, detail=why))
            return
        count = REQUEST_BYTES_MAX // (tree.shape.json_bytes_min + 1) if count is None else count
        for index, rule in enumerate(tree.rules):
            self._rule(rule, f"{where}[{index}]", count, unkeyed_list)

    def _rule(self, rule: Rule, path: str, count: int, unkeyed_list: str) -> None:
        part, uses_old = "rule", False
        try:
            program = rule.program(is_stored=False)
            uses_old = "oldSelf" in program.variables
            self._charge(path, part, program.estimated_cost * count)
            part = "messageExpression"
            if (message := rule.message_program(is_stored=False)) is not None:
                self._charge(path, part, message.estimated_cost)
        except CompileError as error:
            self.errors.append(invalid(f"{path}.{part}", _printed(rule.raw), str(error)))
        if uses_old and unkeyed_list:
            why = "oldSelf cannot be used on the uncorrelatable portion of the schema within"
            self.errors.append(invalid(f"{path}.rule", rule.text, f"{why} {unkeyed_list}"))
        if not uses_old and (is_optional := rule.raw.get("optionalOldSelf")) is not None:
            why = "may not be set if oldSelf is not used in rule"
            self.errors.append(invalid(f"{path}.optionalOldSelf", is_optional, why))

    def _charge(self, path: str, part: str, cost: int) -> None:
        where = f"{path}.{part}"
        self.costs.append((cost, where))
        if cost > RULE_COST_MAX:
            self.errors.append(_too_costly(where, f"estimated {part} cost", cost, RULE_COST_MAX))


def _times(count: int | None, schema: Mapping[str, Any], limit: str) -> int | None:
    return (
        None if count is None or limit not in schema else count * max(integer_at(schema, limit), 0)
    )


def _too_costly(path: str, what: str, cost: int, limit: int) -> FieldError:
    ratio = cost / limit if cost <= _FACTOR_MAX * limit else None
    factor = f"more than {_FACTOR_MAX}"
    if ratio is not None:
        factor = f"{ratio:f}" if ratio < _ROUNDED_FACTOR_MIN else f"{ratio:.1f}"
    advice = (
        "try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays,"
        " maps, and strings are declared"
    )
    return forbidden(path, f"{what} exceeds budget by factor of {factor}x ({advice})")


def malformed_rule_errors(schema: Mapping[str, Any], path: str) -> Iterator[FieldError]:
    """Check the form of a schema's own rules, which does not need a structural schema."""
    for index, raw in enumerate(list_at(schema, VALIDATIONS)):
        yield from _form_errors(raw, schema, f"{path}.{VALIDATIONS}[{index}]")


def _form_errors(rule: JsonObject, schema: Mapping[str, Any], path: str) -> Iterator[FieldError]:
    text, message = string_at(rule, "rule").strip(), string_at(rule, "message")
    subject = "" if release.since(34) else "message "
    if not text:
        yield required(f"{path}.rule", "rule is not specified")
    elif message.isspace() or _LINE_BREAK.search(message.strip()):
        yield invalid(
            f"{path}.message", message, subject + (_BLANK if message.isspace() else _BROKEN)
        )
    elif _LINE_BREAK.search(text) and not message:
        yield required(f"{path}.message", "message must be specified if rule contains line breaks")
    if string_at(rule, "messageExpression").isspace():
        yield required(f"{path}.messageExpression", f"messageExpression {_BLANK}")
    if rule.get("reason") not in (None, *REASONS):
        yield not_supported(f"{path}.reason", rule["reason"], REASONS)
    where, subject = string_at(rule, "fieldPath"), "" if release.since(34) else "fieldPath "
    for is_wrong, why in (
        (where.isspace(), _BLANK),
        (bool(_LINE_BREAK.search(where)), _BROKEN),
        (field_path(where, schema) is None, "must be a valid path"),
    ):
        if is_wrong:
            yield invalid(f"{path}.fieldPath", where, subject + why)


def _printed(rule: JsonObject) -> Printed:
    """Format a rule as Kubernetes' errors do, which show its internal Go struct."""
    names = ("rule", "message", "messageExpression", "reason", "fieldPath", "optionalOldSelf")
    pointers = {"reason": "apiextensions.FieldValueErrorReason", "optionalOldSelf": "bool"}
    values: JsonObject = {name: rule.get(name, None if name in pointers else "") for name in names}
    if release.since(34):
        fields = {name[0].upper() + name[1:]: value for name, value in values.items()}
        text = json.dumps(fields, separators=(",", ":"), ensure_ascii=False)
        return Printed(re.sub("[<>&]", lambda match: f"\\u{ord(match[0]):04x}", text))
    shown = [
        f"{name[0].upper()}{name[1:]}:"
        + (
            f"(*{pointers[name]})({compact(value).replace('null', 'nil')})"
            if name in pointers
            else quoted(value)
        )
        for name, value in values.items()
    ]
    return Printed(f"apiextensions.ValidationRule{{{', '.join(shown)}}}")
