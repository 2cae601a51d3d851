"""The fields of a pod that a node does not implement, and its warnings about them. Pure.

A test compares `GAPS` with the schema of PodSpec, and with the table in docs/guides/containers.md.
"""

import re
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from enum import Enum
from fnmatch import translate
from functools import cached_property

from kvstore_kube.kube_api.objects import JsonObject, JsonValue, string_at
from kvstore_kube.kube_api.pod_resources import CONTAINER_LISTS


class Where(Enum):
    """Which containers a gap concerns. The values are the manual's words."""

    ALL = "all"
    PROCESS = "process pods"
    UNPRIVILEGED = "without root or subordinate IDs"
    UNPRIVILEGED_PROCESS = "process pods, without root or subordinate IDs"
    NO_MOUNTS = "without root or user namespaces"
    ROOTLESS_IMAGE = "OCI images, without root"
    NO_CGROUP_PROCESS = "process pods, without root or cgroup v2"
    NO_POD_NETWORK = "without `--network namespaces`"


@dataclass(frozen=True)
class Gap:
    """Fields that are not implemented.

    Their paths start at the pod's spec, omit list indexes, and may have wildcards. `container`
    stands for a container of any kind.
    """

    fields: str
    """The paths, separated by spaces."""
    effect: str
    where: Where = Where.ALL
    only: tuple[str, Callable[[JsonValue], bool]] | None = None
    """If other values are implemented: words for those that are not, and a test for them."""
    parts: Callable[[JsonObject], list[str]] | None = None
    """If the field is an object: returns those of its members that are not implemented."""

    @cached_property
    def pattern(self) -> re.Pattern[str]:
        """Matches the paths of its fields."""
        return re.compile("|".join(map(translate, self.fields.split())))

    def concerns(self, path: str, value: JsonValue) -> bool:
        """Whether a field with this value is in the gap."""
        if not self.pattern.match(path) or value in (None, "", [], {}):
            return False
        return self.only[1](value) if self.only else value is not False

    def subjects(self, path: str, value: JsonValue) -> list[str]:
        """Return what exactly is not implemented in a field that the gap concerns."""
        if self.parts:
            return [f"{path}.{name}" for name in self.parts(value)]
        if self.only:
            return [f"{path}={str(value).lower() if isinstance(value, bool) else value}"]
        return [path]


def _is(wanted: str) -> tuple[str, Callable[[JsonValue], bool]]:
    return f"`{wanted}`", lambda value: value == wanted


def _is_not(usual: str) -> tuple[str, Callable[[JsonValue], bool]]:
    return f"other than `{usual}`", lambda value: value != usual


def _is_limited_on_disk(source: JsonValue) -> bool:
    return isinstance(source, dict) and "sizeLimit" in source and source.get("medium") != "Memory"


def _other_resources(limits: JsonValue) -> list[str]:
    return sorted(limits.keys() - {"cpu", "memory"}) if isinstance(limits, dict) else []


_IGNORED = "Ignored."
GAPS = (
    Gap("runtimeClassName", "Its overhead and scheduling apply, but its handler is ignored."),
    Gap("os.name", "The pod runs on Linux.", only=_is_not("linux")),
    Gap(
        "hostUsers",
        "There is no user namespace; a privileged kubelet starts no container as root.",
        only=("`false`", lambda value: value is False),
    ),
    Gap("resourceClaims container.resources.claims", "No devices are allocated."),
    Gap("schedulingGroup workloadRef", "The pod is scheduled on its own."),
    Gap("evictionResponders", _IGNORED),
    Gap(
        "tolerations.operator",
        "It is taken for Equal.",
        only=("`Gt`, `Lt`", lambda value: value in ("Gt", "Lt")),
    ),
    Gap("resources", "Not enforced."),
    Gap(
        "container.resources.limits",
        "Only CPU and memory are limited.",
        only=("with other resources", lambda limits: bool(_other_resources(limits))),
        parts=_other_resources,
    ),
    Gap(
        "container.restartPolicyRules.action",
        "Only the container itself restarts.",
        only=_is("RestartAllContainers"),
    ),
    Gap("container.targetContainerName", "The target's processes are not shared."),
    Gap("container.lifecycle.*.tcpSocket", "The hook does nothing."),
    Gap("container.*.httpGet.protocol", "HTTP/1.1 is used.", only=_is_not("HTTP1")),
    Gap("container.*Probe.grpc.mode", "The probe does not use TLS.", only=_is("TLS")),
    Gap("*securityContext.appArmorProfile.type", _IGNORED, only=_is_not("Unconfined")),
    Gap("*securityContext.seLinuxOptions securityContext.seLinuxChangePolicy", _IGNORED),
    Gap("*securityContext.windowsOptions", _IGNORED),
    Gap("container.securityContext.procMount", _IGNORED, only=_is("Unmasked")),
    Gap("container.volumeDevices container.volumeMounts.bindMountOptions", _IGNORED),
    Gap("container.volumeMounts.mountPropagation", _IGNORED, only=_is_not("None")),
    Gap("container.volumeMounts.recursiveReadOnly", _IGNORED, only=_is("Enabled")),
    Gap(
        "volumes.emptyDir",
        "Only the size of a volume in memory is limited.",
        only=("on disk, with `sizeLimit`", _is_limited_on_disk),
        parts=lambda _: ["sizeLimit"],
    ),
    Gap(
        "volumes.emptyDir.medium",
        "The volume is on disk.",
        only=("`HugePages`", lambda value: str(value).startswith("HugePages")),
    ),
    Gap("volumes.*.defaultUser volumes.*.user", _IGNORED),
    Gap("*securityContext.seccompProfile.type", _IGNORED, Where.PROCESS, _is_not("Unconfined")),
    Gap(
        "volumes.persistentVolumeClaim.readOnly",
        "Only the readOnly of a mount applies.",
        Where.PROCESS,
    ),
    Gap(
        "container.resources.limits",
        "CPU is not limited, and memory only for each process.",
        Where.NO_CGROUP_PROCESS,
    ),
    Gap("container.resources.limits hostPID hostIPC", "Not available.", Where.ROOTLESS_IMAGE),
    Gap(
        "*securityContext.runAsUser *securityContext.runAsGroup securityContext.supplementalGroups "
        "securityContext.fsGroup",
        "The container has the kubelet's user and groups.",
        Where.UNPRIVILEGED,
    ),
    Gap("securityContext.sysctls", _IGNORED, Where.UNPRIVILEGED),
    Gap("volumes.emptyDir.medium", "The volume is on disk.", Where.UNPRIVILEGED, _is("Memory")),
    Gap(
        "hostname hostnameOverride setHostnameAsFQDN hostAliases dnsConfig",
        "The machine's hostname, hosts file and resolver apply.",
        Where.UNPRIVILEGED_PROCESS,
    ),
    Gap(
        "*securityContext.runAsNonRoot container.securityContext.capabilities "
        "container.securityContext.privileged container.securityContext.readOnlyRootFilesystem",
        _IGNORED,
        Where.UNPRIVILEGED_PROCESS,
    ),
    Gap(
        "container.terminationMessagePath",
        "No message is read.",
        Where.UNPRIVILEGED_PROCESS,
        _is_not("/dev/termination-log"),
    ),
    Gap("container.volumeMounts", "Volumes are not mounted.", Where.NO_MOUNTS),
    Gap("container.ports.hostPort", "The port is not forwarded.", Where.NO_POD_NETWORK),
    Gap(
        "securityContext.sysctls.name",
        _IGNORED,
        Where.NO_POD_NETWORK,
        ("`net.*`", lambda value: str(value).startswith("net")),
    ),
)


def warnings(pod: JsonObject, container: JsonObject, where: Collection[Where]) -> list[str]:
    """Return a message for each field of a pod and of one of its containers that is in a gap."""
    spec = {name: value for name, value in pod["spec"].items() if name not in CONTAINER_LISTS}
    gaps = [gap for gap in GAPS if gap.where in where]
    shown = f"container {string_at(container, 'name')}: "
    messages = (
        f"{subject.replace('container.', shown, 1)} is not supported here. {gap.effect}"
        for path, value in _fields({**spec, "container": container}, "")
        for gap in gaps
        if gap.concerns(path, value)
        for subject in gap.subjects(path, value)
    )
    return list(dict.fromkeys(messages))


def _fields(value: JsonValue, prefix: str) -> Iterator[tuple[str, JsonValue]]:
    if isinstance(value, list):
        for element in value:
            yield from _fields(element, prefix)
    elif isinstance(value, dict):
        for name, child in value.items():
            yield prefix + name, child
            yield from _fields(child, f"{prefix}{name}.")
