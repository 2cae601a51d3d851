"""Validates the storage drivers that pods' volumes and PersistentVolumes have in common."""

import re
from collections.abc import Callable, Iterable, Mapping

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    forbidden,
    invalid,
    not_supported,
    required,
    too_long,
)
from kvstore_kube.kube_api.objects import JsonObject, object_at, string_at
from kvstore_kube.kube_api.validation.rules import (
    Errors,
    among,
    formatted,
    if_set,
    in_range,
    listed,
    named,
    needed,
    no_backsteps,
    shown,
)

SourceCheck = Callable[[JsonObject, str], Iterable[FieldError]]

ISCSI_NAME_CHARS_MAX = 64
LONG_ISCSI_NAME = (
    "Total length of <volume name>:<iscsi.targetPortal> must be under 64 characters if"
    " iscsi.initiatorName is specified."
)
_TENANT_CHARS_MAX = 64
_HOST_PATH_TYPES = (
    *("", "BlockDevice", "CharDevice", "Directory", "DirectoryOrCreate", "File", "FileOrCreate"),
    "Socket",
)
_ISCSI_NAMES = {
    "iqn": r"iqn\.[0-9]{4}-[0-9]{2}\.[-.A-Za-z0-9]+:[^,;*&$|\s]+\Z",
    "eui": r"\Aeui.[A-Za-z0-9]{16}\Z",
    "naa": r"\Anaa.[A-Za-z0-9]{32}\Z",
}
_ISCSI_NAME_CHARS_READ = 4096
"""Bounds the cost of the search, which is quadratic."""
_BAD_FORMAT = "must be valid format"
_HOST_PORT = r"(\[[^\[\]]*\]|[^:\[\]]*):[^:\[\]]*"
_MANAGED_DISK = (
    "/subscriptions/{sub-id}/resourcegroups/{group-name}/providers/microsoft.compute/disks"
    "/{disk-id}"
)
_BLOB_DISK = "https://{account-name}.blob.core.windows.net/{container-name}/{disk-name}.vhd"
_SPELLED_IF_SURPLUS = {"cephfs": "cephFS", "downwardAPI": "downwarAPI"}
_SPELLED = {"gcePersistentDisk": "persistentDisk"}
"""With `_SPELLED_IF_SURPLUS`, the fields whose errors Kubernetes reports under other names."""


def source_errors(volume: JsonObject, path: str, checks: Mapping[str, SourceCheck]) -> Errors:
    """Validate the one source that a volume must have; of several, the first in `checks`."""
    sources = [name for name in checks if volume.get(name) is not None]
    if not sources:
        yield required(path, "must specify a volume type")
    for name in sources[:1]:
        yield from checks[name](volume[name], f"{path}.{_SPELLED.get(name, name)}")
    for name in sources[1:]:
        where = f"{path}.{_SPELLED_IF_SURPLUS.get(name, name)}"
        yield forbidden(where, "may not specify more than 1 volume type")


def needs(*fields: str) -> SourceCheck:
    """Return the check of a source that only has required fields."""
    return lambda source, path: needed(source, path, *fields)


def local(source: JsonObject, path: str) -> list[FieldError]:
    """Validate a source that is a path on the node."""
    return needed(source, path, "path") or [
        *no_backsteps(f"{path}.path", source["path"]),
        *among(source, path, "type", _HOST_PATH_TYPES),
    ]


def disk(identifier: str) -> SourceCheck:
    """Return the check of a cloud provider's disk."""
    why = "must be between 1 and 255, inclusive"
    return lambda source, path: [
        *needed(source, path, identifier),
        *in_range(f"{path}.partition", source.get("partition"), 0, 255, why),
    ]


def nfs(source: JsonObject, path: str) -> Errors:
    """Validate an NFS share."""
    yield from needed(source, path, "server", "path")
    if not string_at(source, "path").startswith("/"):
        yield invalid(f"{path}.path", string_at(source, "path"), "must be an absolute path")


def iscsi(source: JsonObject, path: str, *, is_persistent: bool = False) -> Errors:
    """Validate an iSCSI target."""
    unknown = _BAD_FORMAT if is_persistent else f"{_BAD_FORMAT} starting with iqn, eui, or naa"

    def rule(name: str) -> list[str]:
        pattern = _ISCSI_NAMES.get(name[:3])
        if pattern is None:
            return [unknown]
        return [] if re.search(pattern, name[:_ISCSI_NAME_CHARS_READ]) else [_BAD_FORMAT]

    yield from needed(source, path, "targetPortal")
    yield from named(source, path, "iqn", rule)
    yield from in_range(f"{path}.lun", source.get("lun"), 0, 255)
    uses_chap = source.get("chapAuthDiscovery") or source.get("chapAuthSession")
    if uses_chap and source.get("secretRef") is None:
        yield required(f"{path}.secretRef")
    if is_persistent:
        yield from _secret_reference(source, path, "name")
    if source.get("initiatorName") is not None:
        yield from formatted(f"{path}.initiatorname", source["initiatorName"], rule)


def is_long_iscsi_name(volume: JsonObject, name: str) -> bool:
    """Whether the interface name that the kubelet derives for an iSCSI volume is too long."""
    source = object_at(volume, "iscsi")
    derived = f"{name}:{string_at(source, 'targetPortal')}"
    return source.get("initiatorName") is not None and len(derived) > ISCSI_NAME_CHARS_MAX


def _secret_reference(source: JsonObject, path: str, *fields: str) -> list[FieldError]:
    reference = source.get("secretRef")
    return [] if reference is None else needed(reference, f"{path}.secretRef", *fields)


def glusterfs(source: JsonObject, path: str) -> Errors:
    """Validate a GlusterFS volume."""
    yield from needed(source, path, "endpoints", "path")
    if source.get("endpointsNamespace") == "":
        why = "if the endpointnamespace is set, it must be a valid namespace name"
        yield invalid(f"{path}.endpointsNamespace", "", why)
    else:
        yield from if_set(source, path, "endpointsNamespace", names.dns_label)


def flocker(source: JsonObject, path: str) -> Errors:
    """Validate a Flocker dataset."""
    name, uuid = string_at(source, "datasetName"), string_at(source, "datasetUUID")
    if not name and not uuid:
        yield required(path, "one of datasetName and datasetUUID is required")
    if name and uuid:
        why = "datasetName and datasetUUID can not be specified simultaneously"
        yield invalid(path, "resource", why)
    if "/" in name:
        yield invalid(f"{path}.datasetName", name, "must not contain '/'")


def cinder(*of_secret: str) -> SourceCheck:
    """Return the check of a Cinder volume whose secret reference needs these fields."""
    return lambda source, path: [
        *needed(source, path, "volumeID"),
        *_secret_reference(source, path, *of_secret),
    ]


def storageos(*of_secret: str) -> SourceCheck:
    """Return the check of a StorageOS volume whose secret reference needs these fields."""
    return lambda source, path: [
        *named(source, path, "volumeName", names.dns_label),
        *if_set(source, path, "volumeNamespace", names.dns_label),
        *_secret_reference(source, path, *of_secret),
    ]


def quobyte(source: JsonObject, path: str) -> Errors:
    """Validate a Quobyte volume."""
    why = "must be a host:port pair or multiple pairs separated by commas"
    registry = string_at(source, "registry")
    if not registry:
        yield required(f"{path}.registry", why)
    elif len(string_at(source, "tenant")) > _TENANT_CHARS_MAX:
        why = "must be a UUID and may not exceed a length of 64 characters"
        yield required(f"{path}.tenant", why)
    elif not all(re.fullmatch(_HOST_PORT, pair) for pair in registry.split(",")):
        yield invalid(f"{path}.registry", registry, why)
    yield from needed(source, path, "volume")


def fibre_channel(source: JsonObject, path: str) -> Errors:
    """Validate a Fibre Channel volume."""
    targets, where = source.get("targetWWNs"), f"{path}.targetWWNs"
    if not targets and not source.get("wwids"):
        yield required(where, "must specify either targetWWNs or wwids, but not both")
    if not targets:
        return
    if source.get("wwids"):
        why = "targetWWNs and wwids can not be specified simultaneously"
        yield invalid(where, shown(targets), why)
    if source.get("lun") is None:
        yield required(f"{path}.lun", "lun is required if targetWWNs is specified")
    yield from in_range(f"{path}.lun", source.get("lun"), 0, 255)


def flex(source: JsonObject, path: str) -> Errors:
    """Validate a FlexVolume."""
    yield from needed(source, path, "driver")
    for key in object_at(source, "options"):
        if f".{key.partition('/')[0].lower()}".endswith((".kubernetes.io", ".k8s.io")):
            why = "kubernetes.io and k8s.io namespaces are reserved"
            yield invalid(f"{path}.options[{key}]", key, why)


def azure_file(source: JsonObject, path: str) -> Errors:
    """Validate an Azure file share."""
    yield from needed(source, path, "secretName", "shareName")
    if source.get("secretNamespace") == "":
        yield required(f"{path}.secretNamespace")


def azure_disk(source: JsonObject, path: str) -> Errors:
    """Validate an Azure disk."""
    yield from needed(source, path, "diskName", "diskURI")
    yield from among(source, path, "cachingMode", ("None", "ReadOnly", "ReadWrite"))
    yield from among(source, path, "kind", ("Dedicated", "Managed", "Shared"))
    form = _MANAGED_DISK if source.get("kind") == "Managed" else _BLOB_DISK
    if not string_at(source, "diskURI").startswith(form.partition("{")[0]):
        yield not_supported(f"{path}.diskURI", string_at(source, "diskURI"), (form,))


@listed
def csi_driver_errors(driver: str, path: str) -> Errors:
    """Validate the name of a CSI driver."""
    if not driver:
        yield required(path)
        if release.since(35):
            return
    if len(driver) > names.LABEL_CHARS_MAX:
        yield too_long(path, names.LABEL_CHARS_MAX)
    yield from (invalid(path, driver, problem) for problem in names.dns_subdomain(driver.lower()))
