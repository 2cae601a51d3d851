"""Evaluates the CEL rules of custom objects, within Kubernetes' cost budget."""

from collections.abc import Mapping
from typing import Any, NamedTuple, NoReturn

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.cel import COST_BUDGET, OVER_LIMIT, CompileError, Program, message_of
from kvstore_kube.kube_api.cel.effort import spend, spend_on_text
from kvstore_kube.kube_api.cel.values import NO_OVERLOAD, NONE, Optional
from kvstore_kube.kube_api.crd.former import ABSENT, former_elements, former_member, is_unchanged
from kvstore_kube.kube_api.crd.rule_tree import Rule, RuleTree, field_path
from kvstore_kube.kube_api.crd.rule_values import Converter
from kvstore_kube.kube_api.field_errors import FieldError, Problem, invalid
from kvstore_kube.kube_api.objects import JsonValue, inner_path, quoted, string_at

REASONS = {
    "FieldValueDuplicate": Problem.DUPLICATE,
    "FieldValueForbidden": Problem.FORBIDDEN,
    "FieldValueInvalid": Problem.INVALID,
    "FieldValueRequired": Problem.REQUIRED,
}
_NO_FURTHER = "no further validation rules will be run"
_OUT_OF_BUDGET = f"failed due to running out of cost budget, {_NO_FURTHER}"
_NEVER = (None, ABSENT)
_ERROR_CHARACTERS = 100


class _Place(NamedTuple):
    """A value in an object, with its old value."""

    value: JsonValue
    old: Any
    path: str
    nearest: tuple[JsonValue, Any]
    """The nearest enclosing value whose old value is known, paired with that old value."""

    def below(self, value: JsonValue, old: Any, path: str) -> "_Place":
        is_known = old is not ABSENT and self.nearest is not _NEVER
        return _Place(value, old, path, (value, old) if is_known else self.nearest)


class _Stopped(Exception):
    """The rules have cost too much."""


class RuleRun:
    """One validation, with its budget. The values must not change while it is in use."""

    def __init__(self) -> None:
        self.errors: list[FieldError] = []
        self.ratcheted: list[FieldError] = []
        """The errors in unchanged values, which are only warnings."""
        self._budget = COST_BUDGET
        self._converter = Converter()
        self._unchanged: dict[tuple[int, int], bool] = {}
        """By the identities of a value and its old value: all items of a list may ask about it."""

    def validate(
        self, value: JsonValue, old: Any, tree: RuleTree, path: str = "", *, ratchets: bool = True
    ) -> None:
        """Evaluate the rules in and below `tree`. Transition rules need an old value."""
        if self._budget < 0:
            return
        place = _Place(value, old, path, (value, old) if ratchets else _NEVER)
        try:
            self._walk(place, tree)
        except _Stopped:
            if self._is_as_stored(place, tree):
                self.ratcheted.append(self.errors.pop())
            self._budget = -1

    def _walk(self, place: _Place, tree: RuleTree) -> None:
        value, old, path, _ = place
        if value is None:
            return
        spend(2 * len(tree.rules) + len(tree.fields) // 4)
        if tree.rules:
            self._evaluate(place, tree)
        if isinstance(value, dict) and tree.values is not None:
            for key, child in value.items():
                inner = place.below(child, former_member(old, key), f"{path}[{key}]")
                self._walk(inner, tree.values)
        elif isinstance(value, dict):
            for name, child in tree.fields.items():
                if name in value:
                    inner = place.below(
                        value[name], former_member(old, name), inner_path(path, name)
                    )
                    is_type = tree.is_root and name in ("apiVersion", "kind")
                    self._walk(inner._replace(nearest=_NEVER) if is_type else inner, child)
        elif isinstance(value, list) and tree.items is not None:
            olds = (
                [ABSENT] * len(value) if old is ABSENT else former_elements(value, old, tree.schema)
            )
            for index, before in enumerate(olds):
                self._walk(place.below(value[index], before, f"{path}[{index}]"), tree.items)

    def _evaluate(self, place: _Place, tree: RuleTree) -> None:
        has_old = place.old is not ABSENT and place.old is not None
        variables = {"self": self._converter.value(place.value, tree.schema, is_root=tree.is_root)}
        for rule in tree.rules:
            try:
                program = rule.program(is_stored=True)
            except CompileError as error:
                untyped = self._uncompiled(place, tree, rule, error)
                if untyped is None:
                    continue
                program = untyped
            seen = variables
            if "oldSelf" in program.variables:
                if has_old:
                    old = self._converter.value(place.old, tree.schema, is_root=tree.is_root)
                    variables["oldSelf"] = old
                if rule.raw.get("optionalOldSelf") is True:
                    seen = variables | {
                        "oldSelf": Optional(variables["oldSelf"]) if has_old else NONE
                    }
                elif not has_old:
                    continue
            if not self._holds(place, tree, rule, program, seen):
                broken = _violation(place, tree, rule, self._message(place, tree, rule, variables))
                is_old = "oldSelf" not in program.variables and self._is_unchanged(place)
                (self.ratcheted if is_old else self.errors).append(broken)

    def _uncompiled(
        self, place: _Place, tree: RuleTree, rule: Rule, error: CompileError
    ) -> Program | None:
        """Return a program for a rule that was stored before rules had types, or report it."""
        failure = _failure(place, tree, f"rule compile error: {error}")
        if self._is_as_stored(place, tree):
            self.ratcheted.append(failure)
            return None
        # The defaults of a CRD that is being written are never ratcheted, and get no fallback.
        program = None if place.nearest is _NEVER else rule.untyped_program()
        if program is None:
            self.errors.append(failure)
        return program

    def _stop(self, place: _Place, tree: RuleTree, why: str) -> NoReturn:
        self.errors.append(_failure(place, tree, why))
        raise _Stopped

    def _holds(
        self, place: _Place, tree: RuleTree, rule: Rule, program: Program, seen: Mapping[str, Any]
    ) -> bool:
        """Whether a rule is not false. An error in its evaluation is reported here."""
        value, error, cost = program.run(seen)
        self._budget -= cost
        if self._budget < 0:
            self._stop(place, tree, f"validation {_OUT_OF_BUDGET}")
        if not error:
            return value is True
        name = (string_at(rule.raw, "message") or rule.text).strip()
        if error == OVER_LIMIT:
            why = f"'{error}': {_NO_FURTHER} due to call cost exceeds limit for rule: {name}"
            self._stop(place, tree, why)
        why = f"{error} evaluating rule: {name}"
        if error.startswith(NO_OVERLOAD):
            why = f"'{error}': call arguments did not match a supported operator, function or macro"
            why += f" signature for rule: {name}"
        self.errors.append(_failure(place, tree, why))
        return True

    def _message(self, place: _Place, tree: RuleTree, rule: Rule, variables: dict[str, Any]) -> str:
        fallback = string_at(rule.raw, "message").strip() or f"failed rule: {rule.text.strip()}"
        try:
            program = rule.message_program(is_stored=True)
        except CompileError:
            return fallback
        if program is None:
            return fallback
        value, error, cost = program.run(variables)
        self._budget -= cost
        if self._budget < 0:
            self._stop(place, tree, f"messageExpression evaluation {_OUT_OF_BUDGET}")
        if error == OVER_LIMIT:
            text = quoted(string_at(rule.raw, "messageExpression"))
            why = f"{_NO_FURTHER} due to call cost exceeds limit for messageExpression: {text}"
            self._stop(place, tree, why)
        return message_of(value) or fallback

    def _is_unchanged(self, place: _Place) -> bool:
        value, old = place.nearest
        if (id(value), id(old)) not in self._unchanged:
            self._unchanged[id(value), id(old)] = is_unchanged(value, old)
        return self._unchanged[id(value), id(old)]

    def _is_as_stored(self, place: _Place, tree: RuleTree) -> bool:
        """Whether a value is unchanged, apart from metadata.

        Unlike upstream, rules that do not compile or cost too much then ratchet: kvstore 0.1
        stored objects under such rules, and their finalizers must remain removable.
        """
        value, old = place.nearest
        if tree.is_root and isinstance(old, dict):
            return is_unchanged(*({**obj, "metadata": None} for obj in (value, old)))
        return self._is_unchanged(place)


def _spend_on_error(place: _Place, why: str) -> None:
    """A long message, or a long value that it shows, may recur for every rule and item."""
    shown = place.value if isinstance(place.value, str) else ""
    spend_on_text(_ERROR_CHARACTERS + len(place.path) + len(shown) + len(why))


def _failure(place: _Place, tree: RuleTree, why: str) -> FieldError:
    _spend_on_error(place, why)
    return invalid(place.path or "<nil>", string_at(tree.schema, "type"), why)


def _violation(place: _Place, tree: RuleTree, rule: Rule, message: str) -> FieldError:
    _spend_on_error(place, message + string_at(rule.raw, "fieldPath"))
    below = field_path(string_at(rule.raw, "fieldPath"), tree.schema)
    path = (inner_path(place.path, below) if below else place.path) or "<nil>"
    problem = REASONS.get(string_at(rule.raw, "reason"), Problem.INVALID)
    detail, kind = "" if problem is Problem.DUPLICATE else message, string_at(tree.schema, "type")
    if not release.since(35):
        return FieldError(problem, path, kind, detail)
    if kind in ("object", "array"):
        return FieldError(problem, path, detail=detail)
    return FieldError(problem, path, place.value, detail)
