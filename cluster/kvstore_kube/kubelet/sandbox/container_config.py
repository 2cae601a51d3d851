"""Builds a container's runtime configuration: command, environment and mounts. Pure."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from kvstore_kube.kube_api.accessors import name_of, namespace_of
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at
from kvstore_kube.kube_api.pod_resources import containers_of
from kvstore_kube.kube_api.quantity import parse_quantity
from kvstore_kube.kubelet.runtime.interface import CannotStart, ContainerConfig
from kvstore_kube.kubelet.sandbox.dns import fqdn_of, hostname_of
from kvstore_kube.kubelet.sandbox.images import Image
from kvstore_kube.kubelet.sandbox.security import capabilities_of, settings_of

_REFERENCE = re.compile(r"\$\$|\$\(([^)]*)\)")
_KERNEL_HOSTNAME_MAX = 64
_KEY = re.compile(r"(metadata\.(?:labels|annotations))\['(.*)'\]")


class Sources(Protocol):
    """ConfigMaps and Secrets of a pod's namespace, and the files of its volumes."""

    def config_map(self, name: str) -> Mapping[str, str] | None:
        """Return a ConfigMap's `data`, or None if it does not exist."""
        ...

    def config_files(self, name: str) -> Mapping[str, bytes] | None:
        """Return a ConfigMap's `data` and `binaryData` as bytes, or None if it does not exist."""
        ...

    def secret(self, name: str) -> Mapping[str, bytes] | None:
        """Return a Secret's decoded data, or None if it does not exist."""
        ...

    def file_value(self, volume: str, path: str, key: str) -> str:
        """Return a variable from a file in the directory `volume`; empty if it is not set there.

        Raises:
            ValueError: the file is missing or malformed.
        """
        ...


@dataclass(frozen=True, slots=True)
class PodFacts:
    """A pod, with the node-side state that its containers' configuration depends on."""

    pod: JsonObject
    pod_ip: str
    host_ip: str
    allocatable: Mapping[str, str] = field(default_factory=dict)
    services: Iterable[JsonObject] = ()
    """The Services in the pod's namespace, and `default/kubernetes`."""
    mounts: Mapping[str, str] = field(default_factory=dict)
    """The host path of each volume, by name."""
    can_mount: bool = True
    """Whether the kubelet is privileged; otherwise volumes need a user namespace."""
    files: Mapping[str, str] = field(default_factory=dict)
    """Maps container paths, such as /etc/hosts, to the generated files that replace them."""
    cluster_domain: str = "cluster.local"
    machine_name: str = ""


def expanded(text: str, env: Mapping[str, str]) -> str:
    """Replace `$(NAME)` by values; unknown names stay, and `$$` becomes one dollar sign."""

    def value(found: re.Match[str]) -> str:
        name = found[1]
        return "$" if name is None else env.get(name, found[0])

    return _REFERENCE.sub(value, text)


def container_config(
    container: JsonObject, image: Image, facts: PodFacts, sources: Sources
) -> ContainerConfig:
    """Build the runtime configuration of a container.

    Raises:
        CannotStart: something that the container needs is missing (CreateContainerConfigError).
    """
    is_host = member(facts.pod, "spec", "hostNetwork") is True
    hostname = facts.machine_name if is_host else _hostname(facts)
    env = {"HOSTNAME": hostname, **image.env}
    env |= environment(container, facts, sources)
    if binary := [name for name, value in env.items() if "\0" in value]:
        # runc's own error would show the value, which may be a Secret's.
        raise CannotStart("CreateContainerConfigError", f'variable "{binary[0]}" has a NUL byte')
    command = [expanded(str(word), env) for word in list_at(container, "command")]
    args = [expanded(str(word), env) for word in list_at(container, "args")]
    argv = [*(command or image.entrypoint), *(args or ([] if command else image.command))]
    if not argv:
        raise CannotStart("CreateContainerConfigError", "no command specified")
    directory = string_at(container, "workingDir") or image.working_directory
    limits = object_at(container, "resources", "limits")
    security = object_at(container, "securityContext")
    if container.get("tty") is True:
        env.setdefault("TERM", "xterm")
    return ContainerConfig(
        argv,
        env,
        directory,
        image=string_at(container, "image"),
        mounts=_mounts(container, facts, env),
        read_only=[
            _mount_path(mount)
            for mount in list_at(container, "volumeMounts")
            if mount.get("readOnly") is True
        ],
        own_directories=image.volumes,
        has_user_namespace=not facts.can_mount,
        has_fixed_root=facts.can_mount and security.get("readOnlyRootFilesystem") is True,
        gains_nothing=security.get("allowPrivilegeEscalation") is False,
        capabilities=capabilities_of(container) if facts.can_mount else None,
        kernel_settings=settings_of(facts.pod) if facts.can_mount else {},
        identity=identity_of(facts.pod, container) if facts.can_mount else (),
        memory_bytes_max=parse_quantity(str(limits.get("memory", "0"))).units,
        cpu_milli_max=parse_quantity(str(limits.get("cpu", "0"))).milli,
        stdin=container.get("stdin") is True,
        stdin_once=container.get("stdinOnce") is True,
        tty=container.get("tty") is True,
        termination_log=string_at(container, "terminationMessagePath") if facts.can_mount else "",
        log_explains=string_at(container, "terminationMessagePolicy") == "FallbackToLogsOnError",
        hostname=hostname if facts.can_mount and not is_host else "",
    )


def _hostname(facts: PodFacts) -> str:
    if member(facts.pod, "spec", "setHostnameAsFQDN") is not True:
        return hostname_of(facts.pod)
    name = fqdn_of(facts.pod, facts.cluster_domain)
    if len(name) > _KERNEL_HOSTNAME_MAX:
        text = f"setHostnameAsFQDN: {name} has more than {_KERNEL_HOSTNAME_MAX} characters"
        raise CannotStart("CreateContainerConfigError", text)
    return name


def _mounts(container: JsonObject, facts: PodFacts, env: Mapping[str, str]) -> dict[str, str]:
    found = dict(facts.files)
    for mount in list_at(container, "volumeMounts"):
        name = string_at(mount, "name")
        source = facts.mounts.get(name)
        if source is None:
            raise CannotStart("CreateContainerConfigError", f'volume "{name}" not found')
        sub = string_at(mount, "subPath") or _sub_path(string_at(mount, "subPathExpr"), env)
        if ".." in sub.split("/") or sub.startswith("/"):
            raise CannotStart("CreateContainerConfigError", f'subPath "{sub}" leaves the volume')
        found[_mount_path(mount)] = f"{source}/{sub}" if sub else source
    return found


def _mount_path(mount: JsonObject) -> str:
    """Return a volume's mount path. As in Kubernetes, a relative path starts at the root."""
    path = string_at(mount, "mountPath")
    return path if path.startswith("/") else f"/{path}"


def _sub_path(text: str, env: Mapping[str, str]) -> str:
    """Expand a subPathExpr; all its variables must have a value."""
    missing = [name for name in _REFERENCE.findall(text) if name and not env.get(name)]
    if missing:
        why = f"missing value for {', '.join(sorted(set(missing)))}"
        raise CannotStart("CreateContainerConfigError", f'cannot expand "{text}": {why}')
    return expanded(text, env)


def environment(container: JsonObject, facts: PodFacts, sources: Sources) -> dict[str, str]:
    """Build a container's environment from Services, `envFrom` and `env`; later entries win."""
    env = service_variables(facts)
    for source in list_at(container, "envFrom"):
        env |= _from_source(source, sources)
    for variable in list_at(container, "env"):
        name = string_at(variable, "name")
        origin = member(variable, "valueFrom")
        if origin is None:
            env[name] = expanded(string_at(variable, "value"), env)
        else:
            value = _value_from(object_at(variable, "valueFrom"), container, facts, sources)
            if value is not None:
                env[name] = value
    return env


def _from_source(source: JsonObject, sources: Sources) -> dict[str, str]:
    prefix = string_at(source, "prefix")
    if reference := object_at(source, "configMapRef"):
        data = sources.config_map(string_at(reference, "name"))
        if data is None:
            return _missing(reference, "configmap")
        pairs = data.items()
    else:
        reference = object_at(source, "secretRef")
        secret = sources.secret(string_at(reference, "name"))
        if secret is None:
            return _missing(reference, "secret")
        pairs = {key: _text(value) for key, value in secret.items()}.items()
    return {prefix + key: value for key, value in pairs}


def _missing(reference: JsonObject, kind: str) -> dict[str, str]:
    if reference.get("optional") is True:
        return {}
    text = f'{kind} "{string_at(reference, "name")}" not found'
    raise CannotStart("CreateContainerConfigError", text)


def _value_from(
    origin: JsonObject, container: JsonObject, facts: PodFacts, sources: Sources
) -> str | None:
    if reference := object_at(origin, "fieldRef"):
        return field_value(string_at(reference, "fieldPath"), facts)
    if reference := object_at(origin, "resourceFieldRef"):
        return resource_value(reference, container, facts)
    if reference := object_at(origin, "fileKeyRef"):
        return _file_value(reference, facts, sources)
    if reference := object_at(origin, "configMapKeyRef"):
        data = sources.config_map(string_at(reference, "name"))
        value = None if data is None else data.get(string_at(reference, "key"))
        kind = "configmap"
    else:
        reference = object_at(origin, "secretKeyRef")
        secret = sources.secret(string_at(reference, "name"))
        raw = None if secret is None else secret.get(string_at(reference, "key"))
        value = None if raw is None else _text(raw)
        data = None if secret is None else {}
        kind = "secret"
    if value is None and data is None:
        _missing(reference, kind)
    elif value is None and reference.get("optional") is not True:
        key, name = string_at(reference, "key"), string_at(reference, "name")
        namespace = namespace_of(facts.pod)
        text = f"couldn't find key {key} in {kind.title()} {namespace}/{name}"
        raise CannotStart("CreateContainerConfigError", text)
    return value


def _file_value(reference: JsonObject, facts: PodFacts, sources: Sources) -> str | None:
    volume, path, key = (
        string_at(reference, field_name) for field_name in ("volumeName", "path", "key")
    )
    if volume not in facts.mounts:
        raise CannotStart("CreateContainerConfigError", f'volume "{volume}" not found')
    try:
        value = sources.file_value(facts.mounts[volume], path, key)
    except ValueError as error:
        text = f'couldn\'t parse env file "{path}": {error}'
        raise CannotStart("CreateContainerConfigError", text) from error
    if not value and reference.get("optional") is not True:
        text = f'environment variable key "{key}" not found in file "{path}"'
        raise CannotStart("CreateContainerConfigError", text)
    return value or None


def field_value(path: str, facts: PodFacts) -> str:
    """Return the downward API value of a pod field.

    Raises:
        CannotStart: the downward API does not support this field path.
    """
    known = {
        "status.podIP": facts.pod_ip,
        "status.podIPs": facts.pod_ip,
        "status.hostIP": facts.host_ip,
        "status.hostIPs": facts.host_ip,
    }
    if path in known:
        return known[path]
    if found := _KEY.fullmatch(path):
        return string_at(facts.pod, *found[1].split("."), found[2])
    if path in ("metadata.labels", "metadata.annotations"):
        pairs = object_at(facts.pod, *path.split("."))
        return "\n".join(f'{key}="{_escaped(str(pairs[key]))}"' for key in sorted(pairs))
    allowed = ("metadata.name", "metadata.namespace", "metadata.uid", "spec.nodeName")
    if path in (*allowed, "spec.serviceAccountName"):
        return string_at(facts.pod, *path.split("."))
    raise CannotStart("CreateContainerConfigError", f"unsupported fieldPath: {path}")


def _escaped(value: str) -> str:
    return value.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")


def resource_value(reference: JsonObject, container: JsonObject, facts: PodFacts) -> str:
    """Return a request or limit in units of the divisor; without a limit, the node's capacity.

    Raises:
        CannotStart: the reference names a container that the pod does not have.
    """
    if wanted := string_at(reference, "containerName"):
        by_name = {declared["name"]: declared for declared, _ in containers_of(facts.pod["spec"])}
        if wanted not in by_name:
            raise CannotStart("CreateContainerConfigError", f'no container named "{wanted}"')
        container = by_name[wanted]
    kind, _, name = string_at(reference, "resource").partition(".")
    text = str(object_at(container, "resources", kind).get(name, ""))
    if not text and kind == "limits":
        text = facts.allocatable.get(name, "")
    amount = parse_quantity(text or "0").nano
    divisor = parse_quantity(str(reference.get("divisor") or "1")).nano or 1_000_000_000
    return str(-(-amount // divisor))


def service_variables(facts: PodFacts) -> dict[str, str]:
    """Return the service link variables, such as `NAME_SERVICE_HOST`."""
    links = member(facts.pod, "spec", "enableServiceLinks") is not False
    namespace = namespace_of(facts.pod)
    env: dict[str, str] = {}
    for service in facts.services:
        is_api = (
            namespace_of(service),
            name_of(service),
        ) == ("default", "kubernetes")
        is_near = namespace_of(service) == namespace
        address = string_at(service, "spec", "clusterIP")
        if address not in ("", "None") and (is_api or (links and is_near)):
            env |= _links(service, address)
    return env


def _links(service: JsonObject, address: str) -> dict[str, str]:
    prefix = name_of(service).upper().replace("-", "_")
    env: dict[str, str] = {}
    for index, port in enumerate(list_at(service, "spec", "ports")):
        number = str(port.get("port"))
        protocol = (string_at(port, "protocol") or "TCP").lower()
        name = string_at(port, "name").upper().replace("-", "_")
        url = f"{protocol}://{address}:{number}"
        if index == 0:
            env |= {f"{prefix}_SERVICE_HOST": address, f"{prefix}_SERVICE_PORT": number}
            env[f"{prefix}_PORT"] = url
        if name:
            env[f"{prefix}_SERVICE_PORT_{name}"] = number
        link = f"{prefix}_PORT_{number}_{protocol.upper()}"
        env |= {link: url, f"{link}_PROTO": protocol, f"{link}_PORT": number}
        env[f"{link}_ADDR"] = address
    return env


def _text(value: bytes) -> str:
    return value.decode(errors="replace")


def sole_user(pod: JsonObject) -> int | None:
    """Return the `runAsUser` of a pod's containers, if all have the same one."""
    general = member(pod, "spec", "securityContext", "runAsUser")
    users = {
        object_at(container, "securityContext").get("runAsUser", general)
        for kind in ("initContainers", "containers", "ephemeralContainers")
        for container in list_at(pod, "spec", kind)
    }
    return users.pop() if len(users) == 1 else None


def identity_of(pod: JsonObject, container: JsonObject) -> tuple[int, ...]:
    """Return a container's UID, GID and supplementary groups; empty if it specifies none.

    Raises:
        CannotStart: the container would run as root, despite `runAsNonRoot` or `hostUsers: false`.
    """
    general = object_at(pod, "spec", "securityContext")
    context = {**general, **object_at(container, "securityContext")}
    user = context.get("runAsUser")
    if context.get("runAsNonRoot") is True and not user:
        name = string_at(container, "name")
        text = f"container has runAsNonRoot and would run as root (container: {name})"
        raise CannotStart("CreateContainerConfigError", text)
    if member(pod, "spec", "hostUsers") is False and not user:
        # Pod Security lets such a pod be root, because it expects a user namespace.
        text = "hostUsers: false is not supported for a container that runs as root"
        raise CannotStart("CreateContainerConfigError", text)
    groups = [*list_at(context, "supplementalGroups"), member(general, "fsGroup")]
    more = [group for group in groups if group is not None]
    if user is None and context.get("runAsGroup") is None and not more:
        return ()
    return (user or 0, context.get("runAsGroup") or 0, *more)
