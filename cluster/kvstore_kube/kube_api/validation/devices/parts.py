"""Names, lists and small structs that several DRA kinds have."""

from collections.abc import Callable, Hashable, Iterator

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.objects import compact
from kvstore_kube.kube_api.validation.fields import Field
from kvstore_kube.kube_api.validation.formats import check_driver_name

_POOL_BYTES_MAX = 253
_IDENTIFIER_BYTES_MAX = 32
_JSON_BYTES_MAX = 10 << 10
_BINDING_CONDITIONS_MAX = 4


def items(
    field: Field,
    count_max: int | None,
    key: str | Callable[[Field], Hashable] | None = None,
) -> Iterator[Field]:
    """Yield the items of a bounded list, and then check that their keys differ.

    `key` is the name of a field, "" for the item itself, or a function. Since 1.35 the items of a
    list that is too long are not checked.
    """
    is_recent = release.since(35)
    if count_max is not None and is_recent and not field.items_max(count_max):
        return
    yield from field
    if count_max is not None and not is_recent:
        field.items_max(count_max)
    seen: set[Hashable] = set()
    for item in () if key is None else field:
        if callable(key):
            item.unique(seen, key(item))
        else:
            named = item[key] if key else item
            (item if is_recent else named).unique(seen, named.text)


def entries(
    field: Field, check_key: Callable[[Field], object], key_chars_max: int
) -> Iterator[Field]:
    """Check the keys of a map, and yield its values. Paths abbreviate a long key."""
    for key, value in field.entries():
        shown, kept = key.text, key_chars_max - len("...")
        if len(shown) > key_chars_max:
            shown = f"{shown[: (kept + 1) // 2]}...{shown[-(kept // 2) :]}"
        path = f"{field.path}[{shown}]"
        check_key(key.at(field.path if release.since(36) else path))
        yield value.at(path)


def check_pool_name(name: Field) -> None:
    """Check the name of a pool: DNS subdomains that are separated by slashes."""
    if name.require():
        name.bytes_max(_POOL_BYTES_MAX)
        for part in name.text.split("/"):
            name.holding(part).follows(names.dns_subdomain)


def _identifier(name: Field) -> None:
    name.bytes_max(_IDENTIFIER_BYTES_MAX)
    name.follows(names.c_identifier)


def check_attribute_name(name: Field) -> None:
    """Check the name of an attribute or a capacity, with an optional domain."""
    is_recent, parts = release.since(35), list(map(name.holding, name.text.split("/")))
    if len(parts) == 1 and (is_recent or name.require("name required")):
        _identifier(name)
    if len(parts) != 2:  # noqa: PLR2004 - Kubernetes accepts anything with more slashes
        return
    checks = (check_driver_name, _identifier)
    for part, what, check in zip(parts, ("domain", "name"), checks, strict=True):
        if part:
            check(part)
        else:
            (part.invalid if is_recent else part.missing)(f"the {what} must not be empty")


def check_full_attribute_name(name: Field) -> None:
    """Check the name of an attribute, with its domain."""
    check_attribute_name(name)
    if "/" in name.text:
        return
    if release.since(35):
        name.invalid("a fully qualified name must be a domain and a name separated by a slash")
    elif name:
        name.invalid("must include a domain")


def check_json_object(data: Field) -> None:
    """Check data that only a driver understands."""
    is_object = isinstance(data.value, dict)
    if (
        data.require_set()
        and data.holding(compact(data.value)).bytes_max(_JSON_BYTES_MAX)
        and not is_object
    ):
        data.invalid("must be a valid JSON object", "<value omitted>")


def check_configuration(configuration: Field) -> None:
    """Check a driver's configuration in a class, a claim or an allocation."""
    opaque = configuration["opaque"]
    if opaque.require_set():
        check_driver_name(opaque["driver"])
        check_json_object(opaque["parameters"])


def _effects() -> tuple[str, ...]:
    return ("NoExecute", "NoSchedule", *(["None"] if release.since(35) else []))


def check_taint(taint: Field, old: Field) -> None:
    """Check a taint. An effect that a later release has stored may stay."""
    taint["key"].follows(names.qualified_name)
    taint["value"].follows(names.label_value)
    is_kept = old.is_set and taint["effect"].text == old["effect"].text
    if not is_kept and taint["effect"].require():
        taint["effect"].one_of(_effects())


def check_tolerations(tolerations: Field) -> None:
    """Check the tolerations of device taints."""
    for toleration in tolerations:
        if toleration["key"]:
            toleration["key"].follows(names.qualified_name)
        operator, value = toleration["operator"], toleration["value"]
        if operator.text == "Equal":
            value.follows(names.label_value)
        elif operator.require() and operator.one_of(("Equal", "Exists")) and value:
            value.invalid("must be empty for operator `Exists`")
        if toleration["effect"]:
            toleration["effect"].one_of(_effects())


def check_binding_conditions(device: Field) -> None:
    """Check the conditions that a device waits for before its pod is bound."""
    wanted, failing = device["bindingConditions"], device["bindingFailureConditions"]
    for conditions in (wanted, failing):
        for condition in items(conditions, _BINDING_CONDITIONS_MAX):
            condition.follows(names.qualified_name)
    for conditions, excluded in ((wanted, set()), (failing, set(wanted.items))):
        seen: set[str] = set()
        for condition in conditions:
            condition.unique(seen)
            if condition.text in excluded:
                condition.invalid(
                    "bindingFailureConditions must not overlap with bindingConditions"
                )
    if failing and not wanted:
        wanted.invalid("bindingConditions are required to use bindingFailureConditions")
    if wanted and not failing:
        failing.invalid("bindingFailureConditions are required to use bindingConditions")


def check_skipped_operations(skipped: Field) -> None:
    """Check `skipNodeOperations`."""
    operations = set(skipped.items)
    if "NodePrepareResources" in operations and not operations & {"NodeUnprepareResources", "*"}:
        skipped.invalid(
            "NodePrepareResources cannot be skipped unless NodeUnprepareResources is also skipped"
        )
