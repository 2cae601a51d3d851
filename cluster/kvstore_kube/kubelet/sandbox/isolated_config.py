"""Builds the runtime configuration of a container that has an OCI image."""

import json
import os
import signal
from dataclasses import replace
from pathlib import Path

from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at
from kvstore_kube.kube_api.pod_resources import qos_class
from kvstore_kube.kube_api.quantity import parse_quantity
from kvstore_kube.kubelet.namespaces import is_rootless
from kvstore_kube.kubelet.oci.store import StoredImage
from kvstore_kube.kubelet.oci.users import with_user
from kvstore_kube.kubelet.runtime.interface import CannotStart, ContainerConfig, Isolation
from kvstore_kube.kubelet.sandbox.container_config import PodFacts, Sources, container_config
from kvstore_kube.kubelet.sandbox.dns import RESOLV_CONF
from kvstore_kube.kubelet.sandbox.images import image_of
from kvstore_kube.kubelet.sandbox.volumes import make_mount_points

_PROJECTED = frozenset({"configMap", "secret", "downwardAPI", "projected"})
_SIGRTMIN, _SIGRTMAX = 34, 64
"""As in glibc on Linux. Other systems lack the names."""


def isolated_config(
    container: JsonObject, image: StoredImage, facts: PodFacts, sources: Sources
) -> ContainerConfig:
    """Build the configuration, and create the mount points that runc cannot.

    Raises:
        CannotStart: something that the container needs is missing or not supported.
    """
    spec, rootfs = object_at(facts.pod, "spec"), image.directory / "rootfs"
    shares_pids = spec.get("shareProcessNamespace") is True
    if shares_pids and not facts.can_mount:
        text = "shareProcessNamespace needs root or subordinate IDs"
        raise CannotStart("CreateContainerConfigError", text)
    container = with_user(facts.pod, container, rootfs, string_at(image.config, "User"))
    files = {**({RESOLV_CONF: RESOLV_CONF} if Path(RESOLV_CONF).exists() else {}), **facts.files}
    # runc applies capabilities and hostnames without privileges, too.
    able = replace(facts, can_mount=True, files=files)
    config = container_config(container, image_of(image.config), able, sources)
    sub_paths = {
        source: facts.mounts[mount["name"]]
        for mount in list_at(container, "volumeMounts")
        if mount.get("subPath") or mount.get("subPathExpr")
        for source in config.mounts.values()
        if source.startswith(f"{facts.mounts[mount['name']]}/")
    }
    # The kubelet rewrites most of these, and must not meet a container's symlinks there.
    fixed = {*files.values(), *(facts.mounts[name] for name in _read_only_volumes(spec))}
    read_only = [
        path for path, source in config.mounts.items() if sub_paths.get(source, source) in fixed
    ]
    mounts, absent = dict(config.mounts), []
    for path in config.own_directories:
        real = Path(os.path.realpath(f"{rootfs}/{path}".replace("\0", "")))
        if (
            any(Path(path).is_relative_to(target) for target in mounts)
            or rootfs not in real.parents
        ):
            continue
        if not real.exists():
            absent.append(path)
        elif config.has_fixed_root and real.is_dir():
            # The image's volumes stay writable: the bundle's `rootfs` is mounted there once more.
            mounts[path] = str(real.relative_to(image.directory))
    projected = [
        volume["name"] for volume in list_at(spec, "volumes") if _PROJECTED & volume.keys()
    ]
    make_mount_points(config.mounts, [facts.mounts[name] for name in projected])
    security = {**object_at(spec, "securityContext"), **object_at(container, "securityContext")}
    return replace(
        config,
        mounts=mounts,
        own_directories=absent,
        read_only=[*config.read_only, *read_only],
        has_user_namespace=not facts.can_mount,
        isolation=Isolation(
            image_directory=str(image.directory),
            image_id=image.id,
            resources="" if is_rootless() else json.dumps(object_at(container, "resources")),
            sub_paths=sub_paths,
            seccomp=string_at(security, "seccompProfile", "type"),
            has_host_pids=spec.get("hostPID") is True,
            shares_pids=shares_pids,
            has_host_ipc=spec.get("hostIPC") is True,
            stop_signal=signal_number(string_at(image.config, "StopSignal")),
            oom_score_adj=_oom_score_adj(container, facts),
        ),
    )


def _oom_score_adj(container: JsonObject, facts: PodFacts) -> int:
    """Rank a container for the OOM killer by its QoS class, but never above the user's programs."""
    quality = qos_class(facts.pod["spec"])
    if quality != "Burstable":
        return 1000 if quality == "BestEffort" else 0
    request = parse_quantity(str(member(container, "resources", "requests", "memory") or 0)).units
    capacity = parse_quantity(facts.allocatable.get("memory", "0")).units
    return min(max(1000 - 1000 * request // max(capacity, 1), 3), 999)


def _read_only_volumes(spec: JsonObject) -> list[str]:
    return [
        volume["name"]
        for volume in list_at(spec, "volumes")
        if _PROJECTED & volume.keys() or member(volume, "persistentVolumeClaim", "readOnly") is True
    ]


def signal_number(text: str) -> int:
    """Return the number of a stop signal; that of SIGTERM if it is unknown."""
    known = {name: number.value for name, number in signal.Signals.__members__.items()}
    for step in range(_SIGRTMAX - _SIGRTMIN):
        known[f"SIGRTMIN+{step}"] = _SIGRTMIN + step
        known[f"SIGRTMAX-{step}"] = _SIGRTMAX - step
    known |= {f"SIG{number}": number for number in known.values()}
    return known.get(f"SIG{text.upper().removeprefix('SIG')}", signal.SIGTERM.value)
