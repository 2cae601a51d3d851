"""Validates the kinds of storage.k8s.io."""

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.go_syntax import go_list, go_selector
from kvstore_kube.kube_api.objects import same, without_member
from kvstore_kube.kube_api.validation.core.volumes import check_inline_volume
from kvstore_kube.kube_api.validation.fields import Field, checker
from kvstore_kube.kube_api.validation.formats import check_driver_name, condition_reason

_GROUP = "storage.k8s.io"
_PARAMETERS_MAX = 512
_MAP_BYTES_MAX = 256 << 10
_MESSAGE_BYTES_MAX = 1024
_NODE_ID_BYTES_MAX = _REASON_BYTES_MAX = 256
_HEALTH_CONDITIONS_MAX = 16
_UPDATE_PERIOD_S_MIN = 10
_ACCESS_MODES = ("ReadOnlyMany", "ReadWriteMany", "ReadWriteOnce", "ReadWriteOncePod")


def _provisioner(name: Field) -> None:
    name.holding(name.text.lower()).require_name(names.qualified_name)


def _map_size(entries: Field) -> None:
    size = sum(len(f"{key.text}{value.text}".encode()) for key, value in entries.entries())
    if size > _MAP_BYTES_MAX:
        entries.too_long(_MAP_BYTES_MAX)


def _parameters(parameters: Field) -> None:
    if len(parameters) > _PARAMETERS_MAX:
        parameters.too_long(_PARAMETERS_MAX)
        return
    if parameters[""].is_set:
        parameters.invalid("field can not be empty.", "")
    _map_size(parameters)


def _refuse_updates(new: Field, old: Field, *fields: str) -> None:
    for name in fields:
        if not same(new[name].value, old[name].value):
            new[name].forbidden(f"updates to {name} are forbidden.")


def _storage_class(new: Field, old: Field) -> None:
    _provisioner(new["provisioner"])
    _parameters(new["parameters"])
    if new["reclaimPolicy"]:
        new["reclaimPolicy"].one_of(("Delete", "Retain"))
    new["volumeBindingMode"].one_of(("Immediate", "WaitForFirstConsumer"))
    seen = {frozenset[tuple[str, frozenset[str]]]()}  # Kubernetes finds an empty term repeated
    for term in new["allowedTopologies"]:
        identity = frozenset(_topology(term["matchLabelExpressions"]).items())
        if identity in seen:
            term["matchLabelExpressions"].duplicate("")
        seen.add(identity)
    if not old.is_set:
        return
    fixed = ("parameters", "provisioner", "reclaimPolicy")
    if release.since(36):
        for name in fixed:
            new[name].keeps(old[name])
    else:
        _refuse_updates(new, old, *fixed)
    new["volumeBindingMode"].keeps(old["volumeBindingMode"])


def _topology(requirements: Field) -> dict[str, frozenset[str]]:
    """Check the requirements of a topology term, and return the values of each key."""
    by_key: dict[str, frozenset[str]] = {}
    for requirement in requirements:
        key, values = requirement["key"], set[str]()
        requirement["values"].require()
        for value in requirement["values"]:
            value.unique(values)
        key.follows(names.qualified_name)
        if key.text in by_key:
            key.duplicate()
        by_key[key.text] = frozenset(values)
    return by_key


def _attributes_class(new: Field, old: Field) -> None:
    if old.is_set:
        _refuse_updates(new, old, "driverName", "parameters")
    _provisioner(new["driverName"])
    _parameters(new["parameters"])
    new["parameters"].require("must contain at least one key/value pair")


def _attachment(new: Field, old: Field) -> None:
    spec, is_recent = new["spec"], release.since(36)
    if is_recent:
        check_driver_name(spec["attacher"])
    else:
        spec["attacher"].require()
    source = spec["source"]
    volume, inline = source["persistentVolumeName"], source["inlineVolumeSpec"]
    if volume.is_set == inline.is_set:
        refuse = source.forbidden if volume.is_set else source.missing
        refuse("must specify exactly one of inlineVolumeSpec and persistentVolumeName")
    elif volume.is_set:
        volume.require("must specify non empty persistentVolumeName")
    else:
        check_inline_volume(inline)
    spec["nodeName"].follows(names.dns_subdomain)
    if not is_recent and not old.is_set:
        check_driver_name(spec["attacher"])
    if is_recent or not old.is_set:
        volume.follows_if_set(names.dns_subdomain)
    if old.is_set:
        spec.keeps(old["spec"])


def _attachment_status(new: Field, _: Field) -> None:
    status = new["status"]
    _map_size(status["attachmentMetadata"])
    for error in (status["attachError"], status["detachError"]):
        if len(error["message"].text.encode()) > _MESSAGE_BYTES_MAX:
            error["message"].too_long(_MESSAGE_BYTES_MAX if release.since(37) else _MAP_BYTES_MAX)
        if error["errorCode"].number < 0:
            error["errorCode"].invalid("must be between 0 and 2147483647, inclusive")


def _node(new: Field, old: Field) -> None:
    drivers, seen = new["spec"]["drivers"], set[str]()
    for driver in drivers:
        check_driver_name(driver["name"])
        if driver["nodeID"].require() and len(driver["nodeID"].text.encode()) > _NODE_ID_BYTES_MAX:
            driver["nodeID"].invalid(f"must be {_NODE_ID_BYTES_MAX} characters or less")
        driver["allocatable"].non_negative("count")
        driver["name"].unique(seen)
        keys: set[str] = set()
        for key in map(driver.holding, driver["topologyKeys"].items):
            key.require()
            key.unique(keys)
            key.follows(names.qualified_name)
    before = {driver["name"].text: _fixed_driver(driver) for driver in old["spec"]["drivers"]}
    for driver in drivers:
        if driver["name"].text in before:
            drivers.holding(_fixed_driver(driver)).keeps(Field(before[driver["name"].text]))


def _fixed_driver(driver: Field) -> object:
    fixed = driver.value | {"topologyKeys": driver["topologyKeys"].items}
    may_resize = release.enabled("MutableCSINodeAllocatableCount")
    return without_member(fixed, ("allocatable",)) if may_resize else fixed


def _node_status(new: Field, _: Field) -> None:
    seen: set[str] = set()
    for health in new["status"]["storageHealth"]:
        health.unique(seen, health["name"].text)
        check_driver_name(health["name"])
        conditions = health["healthConditions"]
        for condition in conditions if conditions.items_max(_HEALTH_CONDITIONS_MAX) else ():
            condition["status"].one_of(("StorageDegraded", "StorageUnreachable"))
            condition["reason"].require_name(condition_reason)
            condition["reason"].bytes_max(_REASON_BYTES_MAX)
            condition["message"].bytes_max(_MESSAGE_BYTES_MAX)
            condition["accessMode"].one_of_if_set(_ACCESS_MODES)
            condition["volumeMode"].one_of_if_set(("Filesystem", "Block"))


def _driver(new: Field, old: Field) -> None:
    spec = new["spec"]
    spec["fsGroupPolicy"].one_of_if_set(("File", "None", "ReadWriteOnceWithFSType"))
    audiences: set[str] = set()
    for request in spec["tokenRequests"]:
        lifetime = request["expirationSeconds"]
        if not request["audience"].unique(audiences) or not lifetime.is_set:
            continue
        for problem in names.token_lifetime(lifetime.number):
            lifetime.invalid(problem)
    modes = spec["volumeLifecycleModes"]
    for mode in map(modes.holding, modes.items):
        mode.one_of(("Persistent", "Ephemeral"))
    period, in_secrets = (
        spec["nodeAllocatableUpdatePeriodSeconds"],
        spec["serviceAccountTokenInSecrets"],
    )
    if period.is_set and period.number < _UPDATE_PERIOD_S_MIN:
        period.invalid(f"must be greater than or equal to {_UPDATE_PERIOD_S_MIN} seconds")
    if in_secrets.is_set and not spec["tokenRequests"]:
        in_secrets.invalid("serviceAccountTokenInSecrets is set but no tokenRequests are specified")
    if old.is_set:
        attaches = spec["attachRequired"].at("spec.attachedRequired")  # as in Kubernetes
        attaches.keeps(old["spec"]["attachRequired"])
        modes.keeps(
            old["spec"]["volumeLifecycleModes"],
            lambda value: go_list(value, "storage.VolumeLifecycleMode"),
        )


def _capacity(new: Field, old: Field) -> None:
    new["nodeTopology"].selector()
    new["storageClassName"].follows(names.dns_subdomain)
    new["capacity"].non_negative_quantity()
    if old.is_set:
        new["nodeTopology"].keeps(old["nodeTopology"], go_selector)
        new["storageClassName"].keeps(old["storageClassName"])


WRITE_CHECKS = {
    (_GROUP, "CSIDriver"): checker(_driver),
    (_GROUP, "CSINode"): checker(_node),
    (_GROUP, "CSIStorageCapacity"): checker(_capacity),
    (_GROUP, "StorageClass"): checker(_storage_class),
    (_GROUP, "VolumeAttachment"): checker(_attachment),
    (_GROUP, "VolumeAttributesClass"): checker(_attributes_class),
}
STATUS_CHECKS = {
    (_GROUP, "CSINode"): checker(_node_status),
    (_GROUP, "VolumeAttachment"): checker(_attachment_status),
}
