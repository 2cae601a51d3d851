"""Validates security contexts, host namespaces, and the fields that depend on the pod's OS."""

import re

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.field_errors import (
    forbidden,
    invalid,
    not_supported,
    required,
)
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at
from kvstore_kube.kube_api.pod_resources import containers_of
from kvstore_kube.kube_api.validation.pods.profiles import apparmor_errors, seccomp_errors
from kvstore_kube.kube_api.validation.rules import (
    INT32_MAX,
    Errors,
    among,
    each,
    formatted,
    if_set,
    in_range,
    unique,
    unwanted,
    user_ids,
)

_SYSCTL_CHARS_MAX = 253
_SYSCTL_PART = "[a-z0-9]([-_a-z0-9]*[a-z0-9])?"
_SYSCTL = rf"({_SYSCTL_PART}[\./])*{_SYSCTL_PART}"
_NAMESPACED_SYSCTLS = {
    "hostNetwork": r"net\..*",
    "hostIPC": r"fs\.mqueue\..*|kernel\.(sem|shm(all|max|mni|_rmid_forced)?|msg(max|mnb|mni)?)",
}
_LINUX_ONLY_OF_PODS = (
    *("appArmorProfile", "seLinuxOptions", "seccompProfile", "fsGroup", "fsGroupChangePolicy"),
    *("sysctls", "runAsUser", "runAsGroup", "supplementalGroups", "supplementalGroupsPolicy"),
    "seLinuxChangePolicy",
)
_LINUX_ONLY_OF_CONTAINERS = (
    *("appArmorProfile", "seLinuxOptions", "seccompProfile", "capabilities"),
    *("readOnlyRootFilesystem", "privileged", "allowPrivilegeEscalation", "procMount"),
    *("runAsUser", "runAsGroup"),
)
_CREDENTIAL_BYTES_MAX = 64 << 10
_DOMAIN_CHARS_LIMIT = 256
_USER_CHARS_MAX = 104
_DOMAIN_LABEL = "[a-zA-Z0-9]([a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?"
_DOMAIN = rf'[^\\/:*?"<>|.][^\\/:*?"<>|]{{0,14}}|{_DOMAIN_LABEL}(\.{_DOMAIN_LABEL})*'
_NOT_IN_USER = r'"/\:;|=,+*?<>@[]'


def container_context_errors(context: JsonObject, path: str, spec: JsonObject) -> Errors:
    """Validate the security context of a container of the pod `spec`."""
    yield from user_ids(context, path, "runAsUser", "runAsGroup")
    yield from among(context, path, "procMount", ("Default", "Unmasked"))
    if context.get("procMount") == "Unmasked" and spec.get("hostUsers") is not False:
        yield invalid(
            f"{path}.procMount", "Unmasked", "`hostUsers` must be false to use `Unmasked`"
        )
    if context.get("allowPrivilegeEscalation") is False:
        why = "cannot set `allowPrivilegeEscalation` to false and"
        if context.get("privileged"):
            yield invalid(path, context, f"{why} `privileged` to true")
        if "CAP_SYS_ADMIN" in list_at(context, "capabilities", "add"):
            yield invalid(path, context, f"{why} `capabilities.Add` CAP_SYS_ADMIN")
    yield from _shared(context, path)


def pod_context_errors(spec: JsonObject, path: str) -> Errors:
    """Validate the security context of a pod."""
    context, where = object_at(spec, "securityContext"), f"{path}.securityContext"
    if spec.get("shareProcessNamespace") and spec.get("hostPID"):
        field = f"{path if release.since(37) else where}.shareProcessNamespace"
        why = "ShareProcessNamespace and HostPID cannot both be enabled"
        yield invalid(field, spec["shareProcessNamespace"], why)
    if not context:
        return
    yield from user_ids(context, where, "fsGroup", "runAsUser", "runAsGroup")
    for group, place in each(context, where, "supplementalGroups"):
        yield from in_range(place, group, 0, INT32_MAX)
    yield from _sysctls(context, where, spec)
    yield from among(context, where, "fsGroupChangePolicy", ("Always", "OnRootMismatch"))
    yield from _shared(context, where)
    yield from among(context, where, "supplementalGroupsPolicy", ("Merge", "Strict"))
    policies = ("MountOption", "Recursive") if release.enabled("SELinuxMount") else ("Recursive",)
    yield from among(context, where, "seLinuxChangePolicy", policies)


def _shared(context: JsonObject, path: str) -> Errors:
    for name, check in (
        ("seccompProfile", seccomp_errors),
        ("windowsOptions", _windows_options),
        ("appArmorProfile", apparmor_errors),
    ):
        if name in context:
            yield from check(context[name], f"{path}.{name}")


def _sysctls(context: JsonObject, path: str, spec: JsonObject) -> Errors:
    seen: set[str] = set()
    for sysctl, place in each(context, path, "sysctls"):
        name, where = string_at(sysctl, "name"), f"{place}.name"
        if not name:
            yield required(where)
        elif len(name) > _SYSCTL_CHARS_MAX or re.fullmatch(_SYSCTL, name) is None:
            why = f"must have at most {_SYSCTL_CHARS_MAX} characters and match regex ^{_SYSCTL}$"
            yield invalid(where, name, why)
        else:
            yield from unique(seen, where, name)
        # In the form with slashes, dots and slashes trade places.
        dotted = name.translate({46: 47, 47: 46}) if re.match(r"[^.]*/", name) else name
        for namespace, pattern in _NAMESPACED_SYSCTLS.items():
            if spec.get(namespace) and re.fullmatch(pattern, dotted.partition("*")[0]):
                yield invalid(where, name, f"may not be specified when '{namespace}' is true")


def _windows_options(options: JsonObject, path: str) -> Errors:
    yield from if_set(options, path, "gmsaCredentialSpecName", names.dns_subdomain)
    yield from if_set(options, path, "gmsaCredentialSpec", _credential)
    if "runAsUserName" in options:
        for error in formatted(f"{path}.runAsUserName", options["runAsUserName"], _windows_user):
            yield invalid(error.path, error.value, f"runAsUserName{error.detail}")


def _credential(text: str) -> list[str]:
    if len(text.encode()) > _CREDENTIAL_BYTES_MAX:
        return ["gmsaCredentialSpec size must be under 64 KiB"]
    return [] if text else ["gmsaCredentialSpec cannot be an empty string"]


def _windows_user(text: str) -> list[str]:
    if not text:
        return [" cannot be an empty string"]
    if re.search("[\0-\x1f\x7f]", text):
        return [" cannot contain control characters"]
    domain, backslash, user = text.rpartition("\\")
    if "\\" in domain:
        return [" cannot contain more than one backslash"]
    problems = {
        "Domain length must be under 256 characters": len(domain) >= _DOMAIN_CHARS_LIMIT,
        "Domain doesn't match the NetBios nor the DNS format": (
            backslash and re.fullmatch(_DOMAIN, domain) is None
        ),
        "User cannot be empty": not user,
        "User length must not be longer than 104 characters": len(user) > _USER_CHARS_MAX,
        "User cannot contain only periods or spaces": user and not user.strip(". "),
        f"User cannot contain the following characters: {_NOT_IN_USER}": (
            any(char in user for char in _NOT_IN_USER)
        ),
    }
    return [f"'s {problem}" for problem, applies in problems.items() if applies]


def host_process_errors(spec: JsonObject, path: str) -> Errors:
    """Check that either none of a pod's containers is a Windows host process, or all are."""
    field = ("securityContext", "windowsOptions", "hostProcess")
    of_pod, effective = member(spec, *field), []
    for container, where in containers_of(spec, path):
        own = member(container, *field)
        if None not in (own, of_pod) and own != of_pod:
            was = str(of_pod).lower()
            why = f"pod hostProcess value must be identical if both are specified, was {was}"
            yield invalid(".".join((where, *field)), own, why)
        effective.append(of_pod if own is None else own)
    if any(effective) and not all(effective):
        why = (
            "If pod contains any hostProcess containers then all containers must be HostProcess"
            " containers"
        )
        yield invalid(path, "", why)
    if any(effective) and not spec.get("hostNetwork"):
        why = "hostNetwork must be true if pod contains any hostProcess containers"
        yield invalid(f"{path}.hostNetwork", bool(spec.get("hostNetwork")), why)


def user_namespace_errors(spec: JsonObject, path: str) -> Errors:
    """Check that a pod with a user namespace of its own shares none of the host's."""
    if spec.get("hostUsers") is not False:
        return
    why = f"when `{'hostUsers' if release.since(34) else 'pod.Spec.HostUsers'}` is false"
    if spec.get("hostNetwork") and not release.enabled("UserNamespacesHostNetworkSupport"):
        yield forbidden(f"{path}.hostNetwork", why)
    for name in ("PID", "IPC"):
        if spec.get(f"host{name}"):
            yield forbidden(f"{path}.Host{name}", why)
    for container, where in containers_of(spec, path) if release.since(34) else ():
        yield from unwanted(container, where, "volumeDevices", why=why)


def os_errors(spec: JsonObject, path: str) -> Errors:
    """Validate `os`, and refuse the fields that belong to another OS."""
    name = string_at(spec, "os", "name")
    of_pod: tuple[str, ...]
    of_containers: tuple[str, ...]
    if name == "linux":
        of_pod = of_containers = ("windowsOptions",)
        why = "windows options cannot be set for a linux pod"
    elif name == "windows":
        of_pod, of_containers = _LINUX_ONLY_OF_PODS, _LINUX_ONLY_OF_CONTAINERS
        why = "cannot be set for a windows pod"
        shared = ("hostUsers", "hostPID", "hostIPC", "shareProcessNamespace")
        yield from unwanted(spec, path, *shared, why=why)
    elif name:
        yield not_supported(f"{path}.os", name, ("linux", "windows"))
        return
    else:
        yield required(f"{path}.os.name", "" if release.since(34) else "cannot be empty")
        return
    for owner, where in ((spec, path), *containers_of(spec, path)):
        fields = of_pod if owner is spec else of_containers
        context = object_at(owner, "securityContext")
        yield from unwanted(context, f"{where}.securityContext", *fields, why=why)
