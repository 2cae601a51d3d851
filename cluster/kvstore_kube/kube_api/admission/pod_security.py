"""The Pod Security Standards, with upstream's messages.

Each check inspects a pod or a pod template, and returns a violation or None. A namespace's labels
select the level and the version of the standards.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Any

from kvstore_kube.kube_api import apparmor, release
from kvstore_kube.kube_api.field_errors import FieldError, invalid
from kvstore_kube.kube_api.objects import (
    JsonObject,
    joined_quoted,
    list_at,
    member,
    object_at,
    quoted,
    string_at,
)

LABEL = "pod-security.kubernetes.io/"
_NEVER = 1000
"""A minor version that is later than all."""
_CAPABILITIES = frozenset(
    {
        *("AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD"),
        *("NET_BIND_SERVICE", "SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT"),
    }
)
_SYSCTLS = {
    **dict.fromkeys(("kernel.shm_rmid_forced", "net.ipv4.ip_local_port_range"), 0),
    **dict.fromkeys(("net.ipv4.tcp_syncookies", "net.ipv4.ping_group_range"), 0),
    "net.ipv4.ip_unprivileged_port_start": 0,
    "net.ipv4.ip_local_reserved_ports": 27,
    **dict.fromkeys(("net.ipv4.tcp_keepalive_time", "net.ipv4.tcp_fin_timeout"), 29),
    **dict.fromkeys(("net.ipv4.tcp_keepalive_intvl", "net.ipv4.tcp_keepalive_probes"), 29),
    **dict.fromkeys(("net.ipv4.tcp_rmem", "net.ipv4.tcp_wmem"), 32),
    **dict.fromkeys(("net.ipv4.tcp_slow_start_after_idle", "net.ipv4.tcp_notsent_lowat"), 37),
}
"""Safe sysctls, and the minor version from which each is allowed."""
_SELINUX_TYPES = {"container_t": 0, "container_init_t": 0, "container_kvm_t": 0} | {
    "container_engine_t": 31
}
_VOLUMES = frozenset(
    {
        *("configMap", "csi", "downwardAPI", "emptyDir", "ephemeral", "image"),
        *("persistentVolumeClaim", "projected", "secret"),
    }
)
_PROFILES = ("Localhost", "RuntimeDefault")
_SECCOMP_POD = "seccomp.security.alpha.kubernetes.io/pod"
_SECCOMP_CONTAINER = "container.seccomp.security.alpha.kubernetes.io/"


class Level(IntEnum):
    """A Pod Security Standards level."""

    PRIVILEGED = 0
    BASELINE = 1
    RESTRICTED = 2

    def __str__(self) -> str:
        return self.name.lower()


@dataclass(frozen=True, slots=True)
class Standard:
    """A level as one version of Kubernetes defines it."""

    level: Level = Level.PRIVILEGED
    minor: int | None = None
    """The minor version; None for the latest."""

    def __str__(self) -> str:
        return f"{self.level}:{'latest' if self.minor is None else f'v1.{self.minor}'}"


@dataclass(frozen=True, slots=True)
class Policy:
    """A namespace's standards for the enforce, audit and warn modes."""

    enforce: Standard = Standard()
    audit: Standard = Standard()
    warn: Standard = Standard()
    errors: list[FieldError] = field(default_factory=list)
    """Errors in the labels."""


def policy_of(labels: Mapping[str, Any], defaults: Policy | None = None) -> Policy:
    """Parse a namespace's labels into a policy; what they leave out is as in `defaults`.

    An invalid enforce level means `restricted`. Without a warn level, a valid enforce level is
    also that, so that a workload whose pods will be refused gets a warning.
    """
    errors: list[FieldError] = []
    standards = {
        mode: _standard(labels, mode, getattr(defaults, mode, Standard()), errors)
        for mode in ("enforce", "audit", "warn")
    }
    enforce, warn = standards["enforce"], f"{LABEL}warn"
    is_stricter = enforce.level > standards["warn"].level
    if warn not in labels and labels.get(f"{LABEL}enforce") == str(enforce.level) and is_stricter:
        minor = standards["warn"].minor if f"{warn}-version" in labels else enforce.minor
        standards["warn"] = Standard(enforce.level, minor)
    return Policy(**standards, errors=errors)


def _standard(
    labels: Mapping[str, Any], mode: str, default: Standard, errors: list[FieldError]
) -> Standard:
    level, minor = default.level, None
    name = f"{LABEL}{mode}"
    if name in labels:
        labeled = {str(known): known for known in Level}.get(str(labels[name]))
        if labeled is None:
            why = f"must be one of {', '.join(map(str, Level))}"
            errors.append(invalid(f"metadata.labels[{name}]", labels[name], why))
            labeled = Level.RESTRICTED if mode == "enforce" else Level.PRIVILEGED
        level = labeled
    name = f"{LABEL}{mode}-version"
    if name not in labels:
        return Standard(level, default.minor)
    version = str(labels[name])
    digits = version.removeprefix("v1.")
    is_minor = digits != version and digits.isascii() and digits.isdecimal()
    if is_minor and str(int(digits[:9])) == digits:
        minor = int(digits)
    elif version != "latest":
        errors.append(invalid(f"metadata.labels[{name}]", version, 'must be "latest" or "v1.x"'))
    return Standard(level, minor)


@dataclass(frozen=True, slots=True)
class Violation:
    """A failed check. `detail` names the offending containers."""

    reason: str
    detail: str

    def __str__(self) -> str:
        return f"{self.reason} ({self.detail})"


@dataclass(frozen=True, slots=True)
class _Pod:
    """A pod or pod template, and the minor version of the standards to apply."""

    obj: JsonObject
    minor: int

    @property
    def spec(self) -> JsonObject:
        return object_at(self.obj, "spec")

    @property
    def annotations(self) -> JsonObject:
        return object_at(self.obj, "metadata", "annotations")

    @property
    def is_exempt(self) -> bool:
        """Whether this is a Windows pod, which is exempt from Linux-only checks."""
        return self.minor >= 25 and string_at(self.spec, "os", "name") == "windows"  # noqa: PLR2004  1.25

    @property
    def may_be_root(self) -> bool:
        """Whether the pod has its own user namespace, and the standards take that into account."""
        is_relaxed = self.minor >= 35 or (  # noqa: PLR2004  1.35
            release.enabled("UserNamespacesPodSecurityStandards")
        )
        return is_relaxed and self.spec.get("hostUsers") is False

    def containers(self) -> Iterator[JsonObject]:
        """Yield the containers of all kinds."""
        for kind in ("initContainers", "containers", "ephemeralContainers"):
            yield from list_at(self.spec, kind)

    def bad(self, is_bad: Callable[[JsonObject], bool]) -> str:
        """List the containers whose security context fails `is_bad`: `container "a"`, or ""."""
        names = [
            string_at(container, "name")
            for container in self.containers()
            if is_bad(object_at(container, "securityContext"))
        ]
        return _some("container", names) if names else ""

    def setters(self, is_bad: Callable[[JsonObject], bool]) -> str:
        """Like `bad`, but including the pod's own context: `pod and container "a"`, or ""."""
        pod = "pod" if is_bad(object_at(self.spec, "securityContext")) else ""
        return " and ".join(filter(None, (pod, self.bad(is_bad))))

    def values(self, *path: str) -> set[str]:
        """Return the values at a path of the security contexts of a pod and its containers."""
        contexts = [
            object_at(owner, "securityContext") for owner in (self.spec, *self.containers())
        ]
        return {text for context in contexts if (text := string_at(context, *path))}


def _some(noun: str, names: list[str]) -> str:
    return f"{noun}{'s' if len(names) > 1 else ''} {joined_quoted(names)}"


def _apparmor(pod: _Pod) -> Violation | None:
    def is_bad(context: JsonObject) -> bool:
        profile = member(context, "appArmorProfile")
        return profile is not None and string_at(profile, "type") not in _PROFILES

    annotations = sorted(
        f"{name}={quoted(str(value))}"
        for name, value in pod.annotations.items()
        if name.startswith(apparmor.ANNOTATION)
        and value not in ("", "runtime/default")
        and not str(value).startswith("localhost/")
    )
    values = sorted(pod.values("appArmorProfile", "type") - set(_PROFILES)) + annotations
    noun = f"annotation{'s' if len(annotations) > 1 else ''}" if annotations else ""
    setters = " and ".join(filter(None, (pod.setters(is_bad), noun)))
    if not setters:
        return None
    reason = f"forbidden AppArmor profile{'' if len(values) == 1 else 's'}"
    shown = ", ".join(f'"{value}"' for value in values)
    return Violation(reason, f"{setters} must not set AppArmor profile type to {shown}")


def _added(pod: _Pod, allowed: frozenset[str]) -> str:
    """Describe which containers add capabilities that are not allowed."""

    def others(context: JsonObject) -> set[str]:
        return set(map(str, list_at(context, "capabilities", "add"))) - allowed

    bad = pod.bad(lambda context: bool(others(context)))
    capabilities = set().union(
        *(others(object_at(container, "securityContext")) for container in pod.containers())
    )
    added = joined_quoted(sorted(capabilities))
    return f"{bad} must not include {added} in securityContext.capabilities.add" if bad else ""


def _capabilities(pod: _Pod) -> Violation | None:
    why = _added(pod, _CAPABILITIES)
    return Violation("non-default capabilities", why) if why else None


def _capabilities_dropped(pod: _Pod) -> Violation | None:
    if pod.is_exempt:
        return None
    keeping = pod.bad(lambda context: "ALL" not in list_at(context, "capabilities", "drop"))
    kept = f'{keeping} must set securityContext.capabilities.drop=["ALL"]' if keeping else ""
    why = "; ".join(filter(None, (kept, _added(pod, frozenset({"NET_BIND_SERVICE"})))))
    return Violation("unrestricted capabilities", why) if why else None


def _host_namespaces(pod: _Pod) -> Violation | None:
    shared = [flag for flag in ("hostNetwork", "hostPID", "hostIPC") if pod.spec.get(flag) is True]
    why = ", ".join(f"{flag}=true" for flag in shared)
    return Violation("host namespaces", why) if shared else None


def _host_paths(pod: _Pod) -> Violation | None:
    volumes = list_at(pod.spec, "volumes")
    names = [
        string_at(volume, "name") for volume in volumes if member(volume, "hostPath") is not None
    ]
    return Violation("hostPath volumes", _some("volume", names)) if names else None


def _host_ports(pod: _Pod) -> Violation | None:
    names, ports = list[str](), set[str]()
    for container in pod.containers():
        own_ports = {
            str(port["hostPort"]) for port in list_at(container, "ports") if port.get("hostPort")
        }
        if own_ports:
            names.append(string_at(container, "name"))
            ports |= own_ports
    if not names:
        return None
    verb, noun = "use" if len(names) > 1 else "uses", f"hostPort{'s' if len(ports) > 1 else ''}"
    why = f"{_some('container', names)} {verb} {noun} {', '.join(sorted(ports))}"
    return Violation("hostPort", why)


def _probe_hosts(pod: _Pod) -> Violation | None:
    names, hosts = set[str](), set[str]()
    for container in pod.containers() if pod.minor >= 34 else ():  # noqa: PLR2004  1.34
        handlers = [
            container.get(f"{probe}Probe") for probe in ("liveness", "readiness", "startup")
        ]
        handlers += [member(container, "lifecycle", hook) for hook in ("postStart", "preStop")]
        own_hosts = {
            string_at(handler, way, "host")
            for handler in handlers
            for way in ("httpGet", "tcpSocket")
        }
        if own_hosts := own_hosts - {""}:
            names.add(string_at(container, "name"))
            hosts |= own_hosts
    if not names:
        return None
    reason, verb = "probe or lifecycle host", "use" if len(names) > 1 else "uses"
    why = f"{_some('container', sorted(names))} {verb} {_some(reason, sorted(hosts))}"
    return Violation(reason, why)


def _privileged(pod: _Pod) -> Violation | None:
    bad = pod.bad(lambda context: context.get("privileged") is True)
    why = f"{bad} must not set securityContext.privileged=true"
    return Violation("privileged", why) if bad else None


def _proc_mount(pod: _Pod) -> Violation | None:
    return None if pod.may_be_root else _default_proc_mount(pod)


def _default_proc_mount(pod: _Pod) -> Violation | None:
    bad = pod.bad(lambda context: context.get("procMount") not in (None, "Default"))
    values = joined_quoted(sorted(pod.values("procMount") - {"Default"}))
    why = f"{bad} must not set securityContext.procMount to {values}"
    return Violation("procMount", why) if bad else None


def _selinux(pod: _Pod) -> Violation | None:
    allowed = {name for name, since in _SELINUX_TYPES.items() if since <= pod.minor}

    def is_bad(context: JsonObject) -> bool:
        options = object_at(context, "seLinuxOptions")
        kind = string_at(options, "type")
        return bool(kind and kind not in allowed) or any(map(options.get, ("user", "role")))

    setters = pod.setters(is_bad)
    if not setters:
        return None
    types = sorted(pod.values("seLinuxOptions", "type") - allowed)
    set_ = [_some("type", types)] if types else []
    set_ += [
        f"{option} may not be set"
        for option in ("user", "role")
        if pod.values("seLinuxOptions", option)
    ]
    why = f"{setters} set forbidden securityContext.seLinuxOptions: {'; '.join(set_)}"
    return Violation("seLinuxOptions", why)


def _seccomp(pod: _Pod) -> Violation | None:
    if pod.minor < 19:  # noqa: PLR2004  # the field was added in 1.19
        return _seccomp_annotations(pod)

    def is_bad(context: JsonObject) -> bool:
        profile = member(context, "seccompProfile")
        return profile is not None and string_at(profile, "type") not in _PROFILES

    setters = pod.setters(is_bad)
    values = joined_quoted(sorted(pod.values("seccompProfile", "type") - set(_PROFILES)))
    why = f"{setters} must not set securityContext.seccompProfile.type to {values}"
    return Violation("seccompProfile", why) if setters else None


def _seccomp_annotations(pod: _Pod) -> Violation | None:
    names = {
        f"{_SECCOMP_CONTAINER}{string_at(container, 'name')}" for container in pod.containers()
    }
    bad = sorted(
        f"{name}={quoted(str(value))}"
        for name, value in pod.annotations.items()
        if name in names | {_SECCOMP_POD}
        and value not in ("runtime/default", "docker/default")
        and not str(value).startswith("localhost/")
    )
    noun = f"annotation{'s' if len(bad) > 1 else ''}"
    return Violation("seccompProfile", f"forbidden {noun} {', '.join(bad)}") if bad else None


def _seccomp_set(pod: _Pod) -> Violation | None:
    if pod.is_exempt:
        return None
    if bad := _seccomp(pod):
        return bad
    if member(pod.spec, "securityContext", "seccompProfile") is not None:
        return None
    without = pod.bad(lambda context: context.get("seccompProfile") is None)
    why = (
        f"pod or {without} must set securityContext.seccompProfile.type to"
        ' "RuntimeDefault" or "Localhost"'
    )
    return Violation("seccompProfile", why) if without else None


def _sysctls(pod: _Pod) -> Violation | None:
    sysctls = list_at(pod.spec, "securityContext", "sysctls")
    names = [string_at(sysctl, "name") for sysctl in sysctls]
    bad = [name for name in names if _SYSCTLS.get(name, _NEVER) > pod.minor]
    return Violation("forbidden sysctls", ", ".join(bad)) if bad else None


def _host_process(pod: _Pod) -> Violation | None:
    bad = pod.setters(lambda context: member(context, "windowsOptions", "hostProcess") is True)
    why = f"{bad} must not set securityContext.windowsOptions.hostProcess=true"
    return Violation("hostProcess", why) if bad else None


def _escalation(pod: _Pod) -> Violation | None:
    if pod.is_exempt:
        return None
    bad = pod.bad(lambda context: context.get("allowPrivilegeEscalation") is not False)
    why = f"{bad} must set securityContext.allowPrivilegeEscalation=false"
    return Violation("allowPrivilegeEscalation != false", why) if bad else None


def _volumes(pod: _Pod) -> Violation | None:
    names, kinds = list[str](), set[str]()
    for volume in list_at(pod.spec, "volumes"):
        sources = {name for name, source in volume.items() if name != "name" and source is not None}
        if not sources & _VOLUMES:
            names.append(string_at(volume, "name"))
            kinds |= sources or {"unknown"}
    if not names:
        return None
    verb = "use" if len(names) > 1 else "uses"
    why = f"{_some('volume', names)} {verb} {_some('restricted volume type', sorted(kinds))}"
    return Violation("restricted volume types", why)


def _not_root(pod: _Pod) -> Violation | None:
    if pod.may_be_root:
        return None
    reason = "runAsNonRoot != true"
    if bad := pod.setters(lambda context: context.get("runAsNonRoot") is False):
        return Violation(reason, f"{bad} must not set securityContext.runAsNonRoot=false")
    if member(pod.spec, "securityContext", "runAsNonRoot") is True:
        return None
    without = pod.bad(lambda context: context.get("runAsNonRoot") is None)
    why = f"pod or {without} must set securityContext.runAsNonRoot=true"
    return Violation(reason, why) if without else None


def _user(pod: _Pod) -> Violation | None:
    bad = pod.setters(lambda context: context.get("runAsUser") == 0)
    return (
        Violation("runAsUser=0", f"{bad} must not set runAsUser=0")
        if bad and not pod.may_be_root
        else None
    )


_Check = Callable[[_Pod], Violation | None]
_BASELINE: tuple[tuple[_Check, int], ...] = (
    (_apparmor, _NEVER),
    (_capabilities, 22),
    (_host_namespaces, _NEVER),
    (_host_paths, 0),
    (_host_ports, _NEVER),
    (_probe_hosts, _NEVER),
    (_privileged, _NEVER),
    (_proc_mount, 35),
    (_selinux, _NEVER),
    (_seccomp, 19),
    (_sysctls, _NEVER),
    (_host_process, _NEVER),
)
"""The `baseline` checks, each with the minor version from which `restricted` overrides it."""
_RESTRICTED: tuple[tuple[_Check, int], ...] = (
    (_escalation, 8),
    (_capabilities_dropped, 22),
    (_default_proc_mount, 35),
    (_volumes, 0),
    (_not_root, 0),
    (_user, 23),
    (_seccomp_set, 19),
)
"""The additional `restricted` checks, each with the minor version that introduced it."""


def violations(obj: JsonObject, standard: Standard) -> list[Violation]:
    """Return the violations of a standard by a pod or a template, in Kubernetes' order."""
    if standard.level is Level.PRIVILEGED:
        return []
    minor = min(_NEVER if standard.minor is None else standard.minor, release.current().minor)
    checks = [check for check, _ in _BASELINE]
    if standard.level is Level.RESTRICTED:
        checks = [check for check, until in _BASELINE if minor < until]
        checks += [check for check, since in _RESTRICTED if minor >= since]
    pod = _Pod(obj, minor)
    return [violation for check in checks if (violation := check(pod)) is not None]
