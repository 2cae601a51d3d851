"""Translates a container's configuration into that of the OCI runtime specification. Pure."""

import posixpath
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kubelet.bundle import pinned
from kvstore_kube.kubelet.runtime.cgroups import PERIOD_US, quota_us
from kvstore_kube.kubelet.runtime.interface import CAPABILITIES, ContainerConfig, Isolation
from kvstore_kube.kubelet.runtime.seccomp import seccomp_filter

SHARED_MEMORY = "/dev/shm"  # noqa: S108  # a mount point
_TASKS_MAX = 8192
_MASKED = (
    *("/proc/acpi", "/proc/asound", "/proc/interrupts", "/proc/kcore", "/proc/keys"),
    *("/proc/latency_stats", "/proc/sched_debug", "/proc/scsi", "/proc/timer_list"),
    *("/proc/timer_stats", "/sys/devices/virtual/powercap", "/sys/firmware"),
)
_READ_ONLY = ("/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger")


@dataclass(frozen=True, slots=True, kw_only=True)
class Machine:
    """What a machine can give to containers."""

    architecture: str
    capabilities: Collection[int]
    """The kubelet's bounding set."""
    seccomp: JsonObject | None
    """The default profile, in the format of containers-common; None if it is not installed."""
    can_limit_swap: bool
    user: int
    group: int
    is_rootless: bool = False
    """Whether it lacks cgroups, and a sysfs for the machine's network."""
    has_oom_groups: bool = False
    """Whether its cgroups have the memory controller of v2, which can kill a whole container."""
    oom_score_adj: int = 0
    """The kubelet's own; a lower one needs privileges."""
    locked_options: Mapping[str, Collection[str]] = field(default_factory=dict)
    """By mount source, the options that a user namespace may not drop in a read-only remount."""


def spec(
    config: ContainerConfig, machine: Machine, *, cgroup: str, ipc: str, pids: str = ""
) -> JsonObject:
    """Return a bundle's `config.json`. `ipc` and `pids` are paths of namespaces to join, if any.

    Raises:
        CannotStart: the container's seccomp profile is not available.
    """
    isolation = config.isolation
    assert isolation is not None, "only OCI images run in runc"
    user, group, *groups = config.identity
    is_privileged = config.capabilities is None
    capabilities = [
        f"CAP_{name}"
        for number, name in enumerate(CAPABILITIES)
        if number in machine.capabilities
        and (is_privileged or number in (config.capabilities or ()))
    ]
    linux: JsonObject = {"namespaces": _namespaces(config, isolation, ipc, pids)}
    if not is_privileged:
        linux |= {"maskedPaths": _MASKED, "readonlyPaths": _READ_ONLY}
        linux["seccomp"] = seccomp_filter(
            isolation.seccomp, machine.seccomp, machine.architecture, capabilities
        )
    if config.has_user_namespace:
        # Only one ID can be mapped, and runc needs it to be 0. Other users get no capabilities.
        capabilities = [] if user else capabilities
        user, group, groups = 0, 0, []
        linux["uidMappings"] = [{"containerID": user, "hostID": machine.user, "size": 1}]
        linux["gidMappings"] = [{"containerID": group, "hostID": machine.group, "size": 1}]
    else:
        if not machine.is_rootless:
            linux |= {"cgroupsPath": cgroup, "resources": _resources(config, machine)}
        linux["sysctl"] = {
            name: value
            for name, value in config.kernel_settings.items()
            if config.network or not name.startswith("net.")  # never change the host's network
        }
    return {
        "ociVersion": "1.0.2",
        "root": {"path": "rootfs", "readonly": config.has_fixed_root},
        "hostname": config.hostname,
        "process": {
            "args": config.argv,
            "env": [f"{name}={value}" for name, value in config.env.items()],
            "cwd": posixpath.join("/", config.working_directory),
            "terminal": config.tty,
            "user": {"uid": user, "gid": group, "additionalGids": groups},
            "oomScoreAdj": max(isolation.oom_score_adj, machine.oom_score_adj),
            "noNewPrivileges": config.gains_nothing,
            "capabilities": dict.fromkeys(("bounding", "effective", "permitted"), capabilities),
        },
        "mounts": [*_kernel_mounts(config, machine), *_volumes(config, isolation, machine)],
        "linux": linux,
    }


def _namespaces(
    config: ContainerConfig, isolation: Isolation, ipc: str, pids: str
) -> list[JsonObject]:
    wanted = {
        "mount": True,
        "uts": True,
        "cgroup": True,
        "user": config.has_user_namespace,
        "pid": not isolation.has_host_pids,
        "ipc": not isolation.has_host_ipc,
        "network": bool(config.network),
    }
    paths = {"ipc": ipc, "pid": pids, "network": config.network}
    return [{"type": kind, "path": paths.get(kind, "")} for kind in wanted if wanted[kind]]


def _resources(config: ContainerConfig, machine: Machine) -> JsonObject:
    return {
        "devices": [{"allow": config.capabilities is None, "access": "rwm"}],
        "pids": {"limit": _TASKS_MAX},
        **({"unified": {"memory.oom.group": "1"}} if machine.has_oom_groups else {}),
        **limits(config.memory_bytes_max, config.cpu_milli_max, machine),
    }


def limits(memory_bytes: int, cpu_milli: int, machine: Machine) -> JsonObject:
    """Return the `resources` for a memory and a CPU limit, each of which may be 0 for none."""
    found: JsonObject = {}
    if memory_bytes:
        keys = ("limit", "swap") if machine.can_limit_swap else ("limit",)  # swap is the sum
        found["memory"] = dict.fromkeys(keys, memory_bytes)
    if cpu_milli:
        found["cpu"] = {"quota": quota_us(cpu_milli), "period": PERIOD_US}
    return found


def _kernel_mounts(config: ContainerConfig, machine: Machine) -> list[JsonObject]:
    inert, access = "nosuid,noexec,nodev", "rw" if config.capabilities is None else "ro"
    terminals = "nosuid,noexec,newinstance,ptmxmode=0666,mode=0620"
    found = [
        _mount("proc", "/proc", inert),
        _mount("tmpfs", "/dev", "nosuid,mode=755,size=64m"),
        _mount("devpts", "/dev/pts", terminals),
        _mount("mqueue", "/dev/mqueue", inert),
    ]
    if machine.is_rootless and not config.network:  # only a network's owner may mount sysfs
        return [*found, _mount("bind", "/sys", f"rbind,rro,{inert}", "/sys")]
    options = f"{inert},{access}"
    found.append(_mount("sysfs", "/sys", options))
    return found if machine.is_rootless else [*found, _mount("cgroup", "/sys/fs/cgroup", options)]


def _volumes(config: ContainerConfig, isolation: Isolation, machine: Machine) -> list[JsonObject]:
    places = {source: pinned(number) for number, source in enumerate(isolation.sub_paths)}
    found = []
    for path in sorted(config.mounts, key=lambda target: posixpath.normpath(target).count("/")):
        source, access = config.mounts[path], "ro" if path in config.read_only else "rw"
        access += ",rro" if path in config.read_only_trees else ""
        options = ",".join(["rbind", "rprivate", access, *machine.locked_options.get(source, ())])
        found.append(_mount("bind", path, options, places.get(source, source)))
    return found


def _mount(kind: str, path: str, options: str, source: str = "") -> JsonObject:
    place = {"source": source or kind, "destination": path}
    return {"type": kind, **place, "options": options.split(",")}
