"""Validates the status of ResourceClaims: the allocation, its consumers, and drivers' reports."""

import re
from collections.abc import Container

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.field_errors import Printed
from kvstore_kube.kube_api.objects import JsonObject, compact, string_at
from kvstore_kube.kube_api.validation.devices.claims import (
    CONFIGURATIONS_MAX,
    check_request_reference,
    check_request_references,
    request_names,
)
from kvstore_kube.kube_api.validation.devices.parts import (
    check_binding_conditions,
    check_configuration,
    check_json_object,
    check_pool_name,
    check_skipped_operations,
    check_tolerations,
    items,
)
from kvstore_kube.kube_api.validation.embedded import check_node_selector
from kvstore_kube.kube_api.validation.fields import Field
from kvstore_kube.kube_api.validation.formats import check_conditions, check_driver_name
from kvstore_kube.kube_api.validation.ip_addresses import interface_address

_CONSUMERS_MAX, _RESULTS_MAX, _CONDITIONS_MAX, _ADDRESSES_MAX = 256, 32, 8, 16
_INTERFACE_BYTES_MAX, _HARDWARE_ADDRESS_BYTES_MAX = 256, 128
_UUID = "-".join(f"[0-9a-f]{{{digits}}}" for digits in (8, 4, 4, 4, 12))
_UUID_FORMS = {36: _UUID, 45: f"urn:uuid:{_UUID}", 38: rf"\{{{_UUID}\}}", 32: "[0-9a-f]{32}"}


def device_id(device: JsonObject) -> tuple[str, ...]:
    """Return what identifies a device, or a share of it, in an allocation and in a report."""
    return tuple(string_at(device, name) for name in ("driver", "pool", "device", "shareID"))


def _shown_id(device: Field) -> Printed:
    parts = zip(("Driver", "Pool", "Device", "ShareID"), device_id(device.value), strict=True)
    return Printed("{" + ",".join(f'"{name}":{compact(part)}' for name, part in parts) + "}")


def check_status(new: Field, old: Field) -> None:
    """Check an update of a ResourceClaim's status."""
    status, before = new["status"], old["status"]
    allocation, consumers = status["allocation"], status["reservedFor"]
    for consumer in items(consumers, _CONSUMERS_MAX, "uid"):
        for name in ("resource", "name", "uid"):
            consumer[name].require()
    allocated = {device_id(result) for result in allocation["devices"]["results"].items}
    for device in items(status["devices"], None, _shown_id):
        _report(device, allocated)
    if consumers and not allocation.is_set:
        consumers.forbidden("may not be specified when `allocated` is not set")
    elif new["metadata"]["deletionTimestamp"] and (
        set(map(compact, consumers.items)) - set(map(compact, before["reservedFor"].items))
    ):
        consumers.forbidden(
            "new entries may not be added while `deallocationRequested` or `deletionTimestamp` are"
            " set"
        )
    if allocation.is_set and before["allocation"].is_set:
        allocation.keeps(before["allocation"])
    elif allocation.is_set:
        _allocation(allocation, request_names(new["spec"]))


def _device_name(device: Field) -> None:
    check_driver_name(device["driver"])
    check_pool_name(device["pool"])
    device["device"].follows(names.dns_label)


def _uuid(text: str) -> list[str]:
    if len(text) not in _UUID_FORMS:
        return [f"error validating uid: invalid UUID length: {len(text)}"]
    if re.fullmatch(_UUID_FORMS[len(text)], text.lower()) is None:
        return ["error validating uid: invalid UUID format"]
    if re.fullmatch(_UUID, text):
        return []
    return [
        "uid must be in RFC 4122 normalized form, `xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx` with"
        " lowercase hexadecimal characters"
    ]


def _allocation(allocation: Field, known: Container[str]) -> None:
    for result in items(allocation["devices"]["results"], _RESULTS_MAX):
        check_request_reference(result["request"], known)
        _device_name(result)
        check_binding_conditions(result)
        if release.since(37):
            check_tolerations(result["tolerations"])
        result["shareID"].follows_if_set(_uuid)
        check_skipped_operations(result["skipNodeOperations"])
    of_class_and_claim = 2 * CONFIGURATIONS_MAX
    for configuration in items(allocation["devices"]["config"], of_class_and_claim):
        if configuration["source"].require():
            configuration["source"].one_of(("FromClaim", "FromClass"))
        check_request_references(configuration["requests"], known)
        check_configuration(configuration)
    check_node_selector(allocation["nodeSelector"])


def _report(device: Field, allocated: Container[tuple[str, ...]]) -> None:
    _device_name(device)
    device["shareID"].follows_if_set(_uuid)
    if device_id(device.value) not in allocated:
        device.invalid("must be an allocated device in the claim", _shown_id(device))
    device["conditions"].items_max(_CONDITIONS_MAX)
    check_conditions(device["conditions"])
    if device["data"].is_set:
        check_json_object(device["data"])
    network = device["networkData"]
    network["interfaceName"].bytes_max(_INTERFACE_BYTES_MAX)
    network["hardwareAddress"].bytes_max(_HARDWARE_ADDRESS_BYTES_MAX)
    for address in items(network["ips"], _ADDRESSES_MAX, ""):
        address.follows(interface_address)
