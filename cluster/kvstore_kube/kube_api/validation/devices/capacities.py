"""Validates how claims share a device's capacities, and how they count on its node."""

from itertools import pairwise

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.field_errors import not_found
from kvstore_kube.kube_api.quantity import NANO, parse_quantity
from kvstore_kube.kube_api.validation.devices.parts import items
from kvstore_kube.kube_api.validation.fields import NEGATIVE, Field

_VALUES_MAX = 10
_MILLI = NANO // 1000


def _nano(amount: Field) -> int:
    return parse_quantity(amount.value or "0").nano


def _rounded(amount: Field, unit: int) -> int:
    """Return a quantity in whole units, rounded away from zero."""
    nano = _nano(amount)
    return nano // unit if nano < 0 else -(-nano // unit)


def check_request_policy(capacity: Field) -> None:
    """Check the `requestPolicy` of a capacity, on a device that allows multiple allocations."""
    policy = capacity["requestPolicy"]
    values, bounds, default = policy["validValues"], policy["validRange"], policy["default"]
    if values and bounds.is_set:
        policy.forbidden(
            'exactly one policy can be specified, cannot specify "validValues" and "validRange" at'
            " the same time"
        )
    elif values and default.require_set("required when validValues is defined"):
        _values(values, default, capacity["value"])
    elif bounds.is_set:
        why = "required when validRange is defined"
        if default.require_set(why) and bounds["min"].require_set(why):
            _range(bounds, default.at(f"{bounds.path}.default"), capacity["value"])


def _values(values: Field, default: Field, whole: Field) -> None:
    for earlier, later in pairwise(values):
        if _nano(earlier) > _nano(later):
            later.invalid("values must be sorted in ascending order")
    is_fractional, has_default = release.enabled("DRAFractionalCapacityRange"), False

    def key(value: Field) -> str:
        units, rest = divmod(abs(_nano(value)), NANO)
        exact = f"{'-' * (_nano(value) < 0)}{units}.{rest:09}".rstrip("0").rstrip(".")
        return exact if is_fractional else str(_rounded(value, NANO))

    for value in items(values, _VALUES_MAX, key):
        if _nano(value) > _nano(whole):
            value.invalid(f"option is larger than capacity value: {whole.value}")
        has_default |= _nano(value) == _nano(default)
    if not has_default:
        values.invalid("default value is not valid according to the requestPolicy", default.value)


def _range(bounds: Field, default: Field, whole: Field) -> None:
    least, most, is_recent = bounds["min"], bounds["max"], release.since(37)
    if _nano(least) > _nano(whole):
        least.invalid(f"min is larger than capacity value: {whole.value}")
    if _nano(default) < _nano(least):
        why = f"default is less than min: {least.value}"
        (default if is_recent else least).invalid(why, default.value)
    if most.is_set:
        if _nano(least) > _nano(most):
            most.invalid(f"min is larger than max: {most.value}", least.value)
        if _nano(most) > _nano(whole):
            most.invalid(f"max is larger than capacity value: {whole.value}")
        if _nano(default) > _nano(most):
            why = f"default is more than max: {most.value}"
            (default if is_recent else most).invalid(why, default.value)
    amounts = [amount for amount in (default, least, most, bounds["step"]) if amount.is_set]
    has_fractions = release.enabled("DRAFractionalCapacityRange") and any(
        _nano(amount) % NANO for amount in amounts
    )
    too_fine = [amount for amount in amounts if has_fractions and _nano(amount) % _MILLI]
    for amount in too_fine:
        amount.invalid("value cannot be represented as a milli value")
    if bounds["step"].is_set and not too_fine:
        _steps(bounds, default, whole, _MILLI if has_fractions else NANO)


def _steps(bounds: Field, default: Field, whole: Field, unit: int) -> None:
    least, most, step = bounds["min"], bounds["max"], bounds["step"]
    if _nano(step) == 0 or (_nano(step) < 0 and release.since(37)):
        step.invalid("must be greater than zero")
        return
    first = parse_quantity(least.value) + parse_quantity(step.value)
    if first.nano > _nano(whole):
        step.invalid(f"one step {first} is larger than capacity value: {whole.value}")
    needs_sign = release.since(37) and unit == NANO
    negative = [amount for amount in (default, least, most) if needs_sign and _nano(amount) < 0]
    for amount in negative:
        amount.invalid(NEGATIVE)
    for amount in () if negative else (default, most):
        if amount.is_set and (_rounded(amount, unit) - _rounded(least, unit)) % _rounded(
            step, unit
        ):
            why = f"value is not a multiple of a given step ({step.value}) from ({least.value})"
            step.invalid(why, amount.value)


def check_node_resources(device: Field) -> None:
    """Check `nodeAllocatableResources`, which 1.36 has as `nodeAllocatableResourceMappings`."""
    foreign = "must be a node allocatable resource name"
    for name, mapping in device["nodeAllocatableResourceMappings"].entries():
        if "/" in name.text and "kubernetes.io/" not in name.text:
            name.invalid(foreign)
        _positive(mapping["allocationMultiplier"])
        _capacity_key(mapping["capacityKey"], device)
    for name, resource in device["nodeAllocatableResources"].entries():
        if name.text not in ("cpu", "memory") and not name.text.startswith("hugepages-"):
            name.invalid(foreign)
        mapping, overhead = resource["mapping"], resource["overhead"]
        if not mapping.is_set and not overhead.is_set:
            resource.missing("at least one of mapping or overhead must be set")
        _mapping(mapping, device)
        if overhead.is_set and not overhead:
            overhead.invalid("at least one of perPod or perContainer must be set", "")
        for amount in (overhead["perPod"], overhead["perContainer"]):
            if _nano(amount) < 0:
                amount.invalid("must be non-negative")


def _mapping(mapping: Field, device: Field) -> None:
    key, multiplier = mapping["capacityKey"], mapping["capacityMultiplier"]
    _capacity_key(key, device)
    if key.is_set:
        multiplier.require_set("capacityMultiplier is required when capacityKey is set")
        _positive(multiplier)
    _positive(mapping["deviceMultiplier"])
    if multiplier.is_set:
        key.require_set("capacityKey is required when capacityMultiplier is set")


def _capacity_key(key: Field, device: Field) -> None:
    if key.value == "":
        key.invalid("capacityKey must not be an empty string")
    elif key and not device["capacity"][key.text].is_set:
        key.add([not_found(key.path, key.text)])


def _positive(amount: Field) -> None:
    if amount.is_set and _nano(amount) <= 0:
        amount.invalid("must be positive")
