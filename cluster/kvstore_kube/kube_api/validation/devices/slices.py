"""Validates ResourceSlices, in which drivers publish devices, and DeviceTaintRules."""

import re

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.objects import same
from kvstore_kube.kube_api.validation.devices.capacities import (
    check_node_resources,
    check_request_policy,
)
from kvstore_kube.kube_api.validation.devices.parts import (
    check_attribute_name,
    check_binding_conditions,
    check_full_attribute_name,
    check_pool_name,
    check_skipped_operations,
    check_taint,
    entries,
    items,
)
from kvstore_kube.kube_api.validation.embedded import check_node_selector
from kvstore_kube.kube_api.validation.fields import Field
from kvstore_kube.kube_api.validation.formats import check_conditions, check_driver_name

_DEVICES_MAX, _ADVANCED_DEVICES_MAX = 128, 64
_ATTRIBUTES_MAX, _ATTRIBUTE_VALUES_MAX = 32, 48
_ATTRIBUTE_NAME_CHARS_MAX, _ATTRIBUTE_BYTES_MAX = 96, 64
_COUNTER_SETS_MAX, _CONSUMPTIONS_MAX, _COUNTERS_MAX, _SLICE_COUNTERS_MAX = 8, 2, 32, 1024
_RULE_CONDITIONS_MAX = 8
_SCALARS = ("bool", "int", "string", "version")
_NUMBER = "(0|[1-9][0-9]*)"
_TAG = f"({_NUMBER}|[0-9]*[a-zA-Z-][0-9a-zA-Z-]*)"
_SEMVER = rf"{_NUMBER}(\.{_NUMBER}){{2}}(-{_TAG}(\.{_TAG})*)?(\+[0-9a-zA-Z-]+(\.[0-9a-zA-Z-]+)*)?"


def check_slice(new: Field, old: Field) -> None:
    """Check a ResourceSlice."""
    spec, before = new["spec"], old["spec"]
    pool = spec["pool"]
    check_driver_name(spec["driver"])
    check_pool_name(pool["name"])
    if pool["resourceSliceCount"].number <= 0:
        pool["resourceSliceCount"].invalid("must be greater than zero")
    if pool["generation"].number < 0:
        pool["generation"].invalid("must be greater than or equal to zero")
    if old.is_set:
        pool["name"].keeps(before["pool"]["name"])
        spec["driver"].keeps(before["driver"])
        spec["nodeName"].keeps(before["nodeName"])
    _slice_nodes(spec)
    devices, is_recent = spec["devices"], release.since(35)
    if is_recent and devices and spec["sharedCounters"]:
        spec.invalid("only one of `sharedCounters` or `devices` is allowed", "")
    stored = {device["name"].text: device for device in before["devices"]}
    is_advanced = is_recent and any(map(_is_advanced, devices))
    for device in items(devices, _ADVANCED_DEVICES_MAX if is_advanced else _DEVICES_MAX, "name"):
        _device(device, stored.get(device["name"].text, Field(None)), spec)
    if not is_recent:
        _counters_of_one_slice(spec)
    for shared in items(spec["sharedCounters"], _COUNTER_SETS_MAX if is_recent else None, "name"):
        shared["name"].require_name(names.dns_label)
        _counters(shared["counters"])
    if spec["partitionTypeAttribute"].is_set:
        _partition_types(spec)
    check_skipped_operations(spec["skipNodeOperations"])


def _partition_types(spec: Field) -> None:
    name = spec["partitionTypeAttribute"]
    partitions = [device for device in spec["devices"] if device["consumesCounters"]]
    if not partitions:
        name.invalid("may only be set on a slice which declares devices that consume counters")
    trial = Field(name.text)
    check_full_attribute_name(trial)
    for device in () if trial.errors else partitions:
        attributes, bare = device["attributes"], name.text.removeprefix(f"{spec['driver'].text}/")
        attribute = (attributes[name.text] or attributes[bare]).at(
            f"{attributes.path}[{name.text}]"
        )
        why = "`partitionTypeAttribute` names this attribute"
        if not attribute.is_set:
            attribute.missing(f"device consumes counters and {why}, so it must be set")
        elif not attribute["string"].is_set:
            attribute.invalid(f"must be a string value because {why}")


def _lists(attribute: Field) -> list[Field]:
    return [attribute[f"{kind}s"] for kind in _SCALARS]


def _is_advanced(device: Field) -> bool:
    has_lists = any(any(_lists(attribute)) for _, attribute in device["attributes"].entries())
    return has_lists or bool(device["taints"] or device["consumesCounters"])


def _node_choices(owner: Field, empty_name: str, *flags: str) -> list[str]:
    """Check the fields that say where devices are, and return the names of those in use."""
    name, selector = owner["nodeName"], owner["nodeSelector"]
    if name:
        name.follows(names.dns_subdomain)
    elif name.is_set:
        name.invalid(empty_name)
    check_node_selector(selector)
    for flag in flags:
        if owner[flag].value is False:
            owner[flag].invalid("must be either unset or set to true")
    used = {"nodeName": name, "nodeSelector": selector.is_set}
    used |= {flag: owner[flag] for flag in flags}
    return [f"`{name}`" for name, is_used in used.items() if is_used]


def _slice_nodes(spec: Field) -> None:
    empty_name = "must be either unset or set to a non-empty string"
    used = _node_choices(spec, empty_name, "allNodes", "perDeviceNodeSelection")
    terms = spec["nodeSelector"]["nodeSelectorTerms"]
    if spec["nodeSelector"].is_set and len(terms) != 1:
        terms.invalid("must have exactly one node selector term")
    why = (
        "exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is"
        " required"
    )
    if not used:
        spec.missing(why)
    elif len(used) > 1:
        spec.invalid(f"{why}, but multiple fields are set", f"{{{', '.join(used)}}}")


def _device_nodes(device: Field, spec: Field) -> None:
    condition = "`perDeviceNodeSelection` is set to true in the ResourceSlice spec"
    if not spec["perDeviceNodeSelection"]:
        if any(device[name].is_set for name in ("nodeName", "nodeSelector", "allNodes")):
            why = f"`nodeName`, `nodeSelector` and `allNodes` can only be set if {condition}"
            device.invalid(why, None)
        return
    used = _node_choices(device, "must not be empty", "allNodes")
    why = f"exactly one of `nodeName`, `nodeSelector`, or `allNodes` is required when {condition}"
    if not used:
        device.missing(why)
    elif len(used) > 1:
        device.invalid(why, f"{{{', '.join(used)}}}")


def _total(field: Field, what: str, count: int, count_max: int) -> None:
    if count > count_max:
        field.invalid(f"the total number of {what} must not exceed {count_max}", count)


def _device(device: Field, old: Field, spec: Field) -> None:
    is_recent = release.since(35)
    device["name"].follows(names.dns_label)
    attributes, capacities, taints = device["attributes"], device["capacity"], device["taints"]
    _total(device, "attributes and capacities", len(attributes) + len(capacities), _ATTRIBUTES_MAX)
    if release.since(36):
        values = sum(sum(map(len, _lists(attribute))) or 1 for _, attribute in attributes.entries())
        _total(device, "attribute values", values, _ATTRIBUTE_VALUES_MAX)
    for attribute in entries(attributes, check_attribute_name, _ATTRIBUTE_NAME_CHARS_MAX):
        _attribute(attribute)
    if not release.since(37) or not same(capacities.value, old["capacity"].value):
        _capacities(device)
    if not same(taints.value, old["taints"].value):
        for taint in items(taints, 16 if is_recent else 4):
            check_taint(taint, Field(None))
    count_max = _CONSUMPTIONS_MAX if is_recent else None
    for consumption in items(device["consumesCounters"], count_max, "counterSet"):
        if consumption["counterSet"].require() and is_recent:
            consumption["counterSet"].follows(names.dns_label)
        _counters(consumption["counters"])
    _device_nodes(device, spec)
    check_binding_conditions(device)
    check_node_resources(device)


def _capacities(device: Field) -> None:
    for capacity in entries(device["capacity"], check_attribute_name, _ATTRIBUTE_NAME_CHARS_MAX):
        if device["allowMultipleAllocations"]:
            check_request_policy(capacity)
        elif capacity["requestPolicy"].is_set:
            capacity["requestPolicy"].forbidden("allowMultipleAllocations must be true")


def _attribute(attribute: Field) -> None:
    for version in (attribute["version"], *attribute["versions"]):
        if version.is_set and re.fullmatch(_SEMVER, version.text) is None:
            version.invalid("must be a string compatible with semver.org spec 2.0.0")
        version.bytes_max(_ATTRIBUTE_BYTES_MAX)
    for text in (attribute["string"], *attribute["strings"]):
        text.bytes_max(_ATTRIBUTE_BYTES_MAX)
    given = sum(
        value.is_set for value in (*map(attribute.__getitem__, _SCALARS), *_lists(attribute))
    )
    why = "exactly one value must be specified"
    if given > 1:
        attribute.invalid(why)
    elif not given and release.since(35):
        attribute.invalid(why, "")
    elif not given:
        attribute.missing(why)


def _counters(counters: Field) -> None:
    if counters.require() and (not release.since(35) or counters.items_max(_COUNTERS_MAX)):
        list(entries(counters, lambda name: name.follows(names.dns_label), names.LABEL_CHARS_MAX))


def _counters_of_one_slice(spec: Field) -> None:
    """In 1.34, devices consume only the counters of their own slice."""
    shared = {
        counter_set["name"].text: counter_set["counters"].value or {}
        for counter_set in spec["sharedCounters"]
    }
    consumed = 0
    for device in spec["devices"]:
        count = sum(len(consumption["counters"]) for consumption in device["consumesCounters"])
        _total(device, "counters", count, _COUNTERS_MAX)
        consumed += count
        for consumption in device["consumesCounters"]:
            name, counters = consumption["counterSet"], consumption["counters"]
            why = "must reference a {} defined in the ResourceSlice sharedCounters"
            if name.text not in shared:
                name.invalid(why.format("counterSet"))
                continue
            for unknown in sorted(set(counters.value or ()) - shared[name.text].keys()):
                counters.invalid(why.format("counter"), unknown)
    _total(spec["devices"], "counters in devices", consumed, _SLICE_COUNTERS_MAX)
    _total(spec["sharedCounters"], "shared counters", sum(map(len, shared.values())), _COUNTERS_MAX)


def check_taint_rule(new: Field, old: Field) -> None:
    """Check a DeviceTaintRule."""
    selector = new["spec"]["deviceSelector"]
    if selector["driver"].is_set:
        check_driver_name(selector["driver"])
    if selector["pool"].is_set:
        check_pool_name(selector["pool"])
    selector["device"].follows_if_set(names.dns_label)
    check_taint(new["spec"]["taint"], old["spec"]["taint"])


def check_taint_rule_status(new: Field, _: Field) -> None:
    """Check the status of a DeviceTaintRule."""
    check_conditions(new["status"]["conditions"])
    new["status"]["conditions"].items_max(_RULE_CONDITIONS_MAX)
