"""Declarative validation: checks an object against upstream's `+k8s:` tags.

As upstream, an update is not checked where it changes nothing, and a field that is missing, has too
many items or must not change is not looked into.
"""

from collections.abc import Iterator, Sequence
from functools import cache
from typing import Any

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    duplicate,
    forbidden,
    invalid,
    required,
    too_many,
)
from kvstore_kube.kube_api.objects import JsonObject, compact, inner_path
from kvstore_kube.kube_api.resource import Kind
from kvstore_kube.kube_api.schema import Form, Schema, schema_of
from kvstore_kube.kube_api.tags.outline import Outline, Outliner
from kvstore_kube.kube_api.tags.rules import CHECKS, Rule, items_of, rules_of, value_errors

KNOWN = frozenset(
    {
        *CHECKS,
        *("required", "optional", "forbidden", "immutable", "update", "maxItems", "opaqueType"),
        *("listType", "listMapKey", "unique", "customUnique", "item", "unionMember"),
        *("dependentRequired", "dependentForbidden"),
        *("modeDiscriminator", "ifMode", "discriminator", "member"),
        *("subfield", "customValidation"),  # left to `metadata` and to handwritten rules
    }
)
"""The tags that this module was written for."""
_UPDATES = {
    "NoSet": ((False, True), "field cannot be set once created"),
    "NoUnset": ((True, False), "field cannot be cleared once set"),
    "NoModify": ((True, True), "field cannot be modified once set"),
}
"""Whether the field is set before and after a change that each constraint refuses."""

_Findings = Iterator[tuple[Rule, FieldError]]
_Outline = Outline[list[Rule]]


def with_declared(
    handwritten: list[FieldError], kind: Kind, new: JsonObject, old: JsonObject | None
) -> list[FieldError]:
    """Add the errors of the tags to the handwritten ones, once for each type and path.

    An enforced tag's error replaces a handwritten one. Any other tag only repeats a handwritten
    rule of upstream's, so it counts only if it would change the verdict.
    """
    schema = schema_of(kind)
    outline = None if schema is None else _outliner(release.current()).of(schema)
    broken = [] if outline is None else list(_struct(outline, "", new, old))
    enforced = [error for rule, error in broken if rule.is_enforced]
    covered = {(error.problem, error.path) for error in enforced}
    kept = [error for error in handwritten if (error.problem, error.path) not in covered]
    return kept + enforced or [error for _, error in broken]


@cache
def _outliner(current: release.Release) -> Outliner[list[Rule]]:
    texts = release.table("field_rules", current.minor)
    return Outliner(lambda key, _: rules_of(texts[key], current) if key in texts else None)


def _struct(outline: _Outline, path: str, new: JsonObject, old: JsonObject | None) -> _Findings:
    if new == old:
        return
    yield from _union(outline, path, new, old)
    yield from _dependencies(outline, path, new, old)
    for name in outline.tags | outline.children:
        yield from _field(outline, inner_path(path, name), name, new, old)


def _is_set(outline: _Outline, struct: JsonObject | None, name: str) -> bool:
    value, field = (struct or {}).get(name), outline.schema.properties[name]
    is_pointer = field.go is not None and field.go.is_pointer
    return value is not None if is_pointer or field.form is Form.STRUCT else bool(value)


def _field(
    outline: _Outline, path: str, name: str, new: JsonObject, old: JsonObject | None
) -> _Findings:
    rules, is_set = _in_mode(outline, name, new), _is_set(outline, new, name)
    value, before = new.get(name), (old or {}).get(name)
    change = (_is_set(outline, old, name), is_set)
    if old is not None and (value == before or not any(change)):
        return
    refusals = [
        (rule, error)
        for rule in rules
        if (error := _refusal(rule, path, value, is_set=is_set))
        or (old is not None and (error := _change_refusal(rule, path, change)))
    ]
    yield from refusals
    if refusals or not is_set:
        return
    for rule in rules:
        yield from ((rule, error) for error in value_errors(rule, path, value))
    yield from _list(rules, path, value)
    is_opaque = any("opaqueType" in (rule.name, rule.value) for rule in rules)
    if name in outline.children and not is_opaque:
        field = outline.schema.properties[name]
        for where, item, former in _paired(field, rules, path, value, before):
            yield from _struct(outline.children[name], where, item, former)


def _in_mode(outline: _Outline, name: str, struct: JsonObject) -> list[Rule]:
    """Return a field's rules in its struct's mode. A mode that it does not name forbids it."""
    rules = outline.tags.get(name, [])
    modal = [rule for rule in rules if rule.name in ("ifMode", "member")]
    if not modal:
        return rules
    mode = next(
        struct.get(other)
        for other, tags in outline.tags.items()
        if any(tag.name in ("modeDiscriminator", "discriminator") for tag in tags)
    )
    active = [rule.inner for rule in modal if rule.argument == mode]
    return rules + (active or [Rule("forbidden", "", "", modal[0].is_enforced)])


def _refusal(rule: Rule, path: str, value: Any, *, is_set: bool) -> FieldError | None:
    if rule.name == "required" and not is_set:
        return required(path)
    if rule.name == "forbidden" and is_set:
        return forbidden(path, "")
    if rule.name == "maxItems" and len(value or ()) > int(rule.value):
        return too_many(path, len(value), int(rule.value))
    return None


def _change_refusal(rule: Rule, path: str, change: tuple[bool, bool]) -> FieldError | None:
    if rule.name == "immutable":
        return invalid(path, None, "field is immutable")
    if rule.name == "update" and _UPDATES[rule.value][0] == change:
        return invalid(path, None, _UPDATES[rule.value][1])
    return None


def _union(outline: _Outline, path: str, new: JsonObject, old: JsonObject | None) -> _Findings:
    members = {
        name: rule
        for name in outline.schema.go_fields
        for rule in outline.tags.get(name, ())
        if rule.name == "unionMember"
    }
    given, before = (
        [name for name in members if _is_set(outline, struct, name)] for struct in (new, old)
    )
    if members and len(given) != 1 and (old is None or given != before):
        shown = f"{{{', '.join(given)}}}" if given else ""
        choices = ", ".join(f"`{name}`" for name in members)
        why = f"must specify {'exactly ' if given else ''}one of: {choices}"
        yield next(iter(members.values())), invalid(path, shown, why)


def _dependencies(
    outline: _Outline, path: str, new: JsonObject, old: JsonObject | None
) -> _Findings:
    for name, rules in outline.tags.items():
        for rule in rules:
            if rule.name not in ("dependentRequired", "dependentForbidden"):
                continue
            is_required = rule.name == "dependentRequired"
            now, before = (
                _is_set(outline, struct, name)
                and _is_set(outline, struct, rule.argument) != is_required
                for struct in (new, old)
            )
            if now and not before:
                make, verb = (required, "must") if is_required else (forbidden, "may not")
                yield (
                    rule,
                    make(inner_path(path, rule.argument), f"{verb} be set when {name} is set"),
                )


def _identity(rules: Sequence[Rule], item: Any) -> str:
    keys = [rule.value for rule in rules if rule.name == "listMapKey"]
    return compact([item.get(key) for key in keys] if keys else item)


def _list(rules: Sequence[Rule], path: str, value: Any) -> _Findings:
    keyed = [
        rule for rule in rules if rule.name in ("listType", "unique") and rule.value != "atomic"
    ]
    if keyed and all(rule.name != "customUnique" for rule in rules):
        seen: set[str] = set()
        for where, item in items_of(path, value):
            if (identity := _identity(rules, item)) in seen:
                yield keyed[0], duplicate(where, item)
            seen.add(identity)
    choices = [rule for rule in rules if rule.name == "item"]
    pairs = [rule.argument.split(":") for rule in choices]
    given = [pair for pair in pairs if any(item.get(pair[0]) == pair[1] for item in value)]
    if len(given) > 1:
        name = path.rpartition(".")[2].title()
        shown = [f'{name}[{{"{key}": "{wanted}"}}]' for key, wanted in given]
        why = f"must specify at most one of: {', '.join(f'`{name}`' for name in shown)}"
        yield choices[0], invalid(path, f"{{{', '.join(shown)}}}", why)


def _paired(
    field: Schema, rules: Sequence[Rule], path: str, value: Any, before: Any
) -> Iterator[tuple[str, JsonObject, JsonObject | None]]:
    """Yield each struct in a field's value, with its path and its former self."""
    if field.form is Form.STRUCT:
        yield path, value, before
    elif field.form is Form.MAP:
        yield from (
            (f"{path}[{key}]", item, (before or {}).get(key)) for key, item in value.items()
        )
    else:
        former = {_identity(rules, item): item for item in before or ()}
        for where, item in items_of(path, value):
            yield where, item, former.get(_identity(rules, item)) if former else None
