"""Validates a pod's containers, init containers and ephemeral containers."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from kvstore_kube.kube_api import names, release
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    invalid,
    not_found,
    not_supported,
    required,
    too_long,
    too_many,
)
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.pod_resources import COMPUTE, is_sidecar
from kvstore_kube.kube_api.validation.pods.environment import environment_errors
from kvstore_kube.kube_api.validation.pods.mounts import device_errors, mount_errors
from kvstore_kube.kube_api.validation.pods.probes import PROBES, probe_errors
from kvstore_kube.kube_api.validation.pods.security import container_context_errors
from kvstore_kube.kube_api.validation.pods.volumes import PULL_POLICIES
from kvstore_kube.kube_api.validation.resources import requirement_errors
from kvstore_kube.kube_api.validation.rules import (
    Errors,
    among,
    chosen,
    each,
    formatted,
    named,
    needed,
    port_errors,
    unique,
    unwanted,
)

PROTOCOLS = ("SCTP", "TCP", "UDP")
_NOT_EPHEMERAL = (
    *("ports", "resources", "resizePolicy", "restartPolicy", "restartPolicyRules"),
    *PROBES,
    "lifecycle",
)
_RESIZE_CHOICES = {"resourceName": COMPUTE, "restartPolicy": ("NotRequired", "RestartContainer")}
_RULES = "restartPolicyRules"
_RULES_MAX = 20
_EXIT_CODES_MAX = 255


@dataclass(frozen=True, slots=True)
class Pod:
    """What containers may refer to."""

    spec: JsonObject
    volumes: Mapping[str, JsonObject]
    """The valid volumes, by name."""
    claims: Collection[str]


def containers_errors(pod: Pod, path: str) -> Errors:
    """Validate the three lists of containers in the spec at `path`."""
    spec = pod.spec
    yield from needed(spec, path, "containers")
    seen: set[str] = set()
    for container, where in each(spec, path, "containers"):
        yield from _common(container, where, pod)
        yield from unique(seen, f"{where}.name", string_at(container, "name"))
        yield from probe_errors(container, where, spec)
        if "restartPolicy" in container or _RULES in container:
            yield from _restart_policy(container, where)
    yield from _host_port_conflicts(list_at(spec, "containers"), f"{path}.containers")
    for container, where in each(spec, path, "initContainers"):
        yield from _common(container, where, pod)
        yield from _init_restart_policy(container, where)
        if container.get("name") or "" in seen:
            yield from unique(seen, f"{where}.name", string_at(container, "name"))
        yield from _host_port_conflicts([container], f"{path}.initContainers")
        yield from _init_only(container, where, spec)
    targets = set(seen)
    for container, where in each(spec, path, "ephemeralContainers"):
        yield from _common(container, where, pod)
        yield from padded_image_errors(container, where)
        yield from unique(seen, f"{where}.name", string_at(container, "name"))
        yield from _ephemeral_only(container, where, targets)


def padded_image_errors(container: JsonObject, path: str) -> Errors:
    """Refuse whitespace around the image, which only templates may have."""
    if (image := string_at(container, "image")) != image.strip():
        yield invalid(f"{path}.image", image, "must not have leading or trailing whitespace")


def _common(container: JsonObject, path: str, pod: Pod) -> Errors:
    yield from named(container, path, "name", names.dns_label)
    yield from needed(container, path, "image")
    yield from among(container, path, "terminationMessagePolicy", ("File", "FallbackToLogsOnError"))
    yield from _ports(container, path)
    yield from environment_errors(container, path)
    yield from mount_errors(container, path, pod.volumes)
    if "volumeDevices" in container:
        yield from device_errors(container, path, pod.volumes)
    yield from among(container, path, "imagePullPolicy", PULL_POLICIES)
    if resources := container.get("resources"):
        yield from requirement_errors(resources, f"{path}.resources", pod.claims)
    yield from _resize_policy(container, path, pod.spec)
    if context := container.get("securityContext"):
        yield from container_context_errors(context, f"{path}.securityContext", pod.spec)


def _ports(container: JsonObject, path: str) -> Errors:
    seen: set[str] = set()
    for port, where in each(container, path, "ports"):
        if name := port.get("name"):
            field = f"{where}.name"
            yield from formatted(field, name, names.port_name) or unique(seen, field, name)
        yield from needed(port, where, "containerPort")
        for number in ("containerPort", "hostPort"):
            if port.get(number):
                yield from port_errors(port[number], f"{where}.{number}")
        yield from chosen(port, where, "protocol", PROTOCOLS)


def _host_port_conflicts(containers: Iterable[JsonObject], path: str) -> Errors:
    seen: set[str] = set()
    for index, container in enumerate(containers):
        for port, where in each(container, f"{path}[{index}]", "ports"):
            if port.get("hostPort"):
                key = (
                    f"{string_at(port, 'protocol')}/{string_at(port, 'hostIP')}/{port['hostPort']}"
                )
                yield from unique(seen, f"{where}.hostPort", key)


def _resize_policy(container: JsonObject, path: str, spec: JsonObject) -> Errors:
    seen: set[str] = set()
    field = f"{path}.resizePolicy"
    for policy, where in each(container, path, "resizePolicy"):
        yield from unique(seen, where, string_at(policy, "resourceName"))
        for name, choices in _RESIZE_CHOICES.items():
            if (value := string_at(policy, name)) not in choices:
                yield not_supported(field, value, choices) if value else required(field)
        restart = string_at(policy, "restartPolicy")
        if spec.get("restartPolicy") == "Never" and restart != "NotRequired":
            whose = "pod " if release.since(36) else ""
            why = f"must be 'NotRequired' when {whose}`restartPolicy` is 'Never'"
            yield invalid(field, restart, why)


def _restart_policy(container: JsonObject, path: str) -> Errors:
    if release.enabled("ContainerRestartRules"):
        yield from _restart_rules(container, path)
    else:
        yield from unwanted(
            container, path, "restartPolicy", why="may not be set for non-init containers"
        )


def _init_restart_policy(container: JsonObject, path: str) -> Errors:
    if not release.enabled("ContainerRestartRules"):
        yield from among(container, path, "restartPolicy", ("Always",))
    elif is_sidecar(container) and not release.enabled("RestartAllContainersOnContainerExits"):
        why = "restartPolicyRules are not allowed for init containers with restart policy Always"
        yield from unwanted(container, path, _RULES, why=why)
    elif "restartPolicy" in container:
        yield from _restart_rules(container, path)
    elif _RULES in container and release.since(35):
        yield _missing_policy(path)


def _missing_policy(path: str) -> FieldError:
    why = "must specify restartPolicy when restart rules are used"
    return required(f"{path}.restartPolicy", why)


def _restart_rules(container: JsonObject, path: str) -> Errors:
    if "restartPolicy" not in container:
        yield _missing_policy(path)
    yield from among(container, path, "restartPolicy", ("Always", "Never", "OnFailure"))
    yield from _bounded(container, path, _RULES, _RULES_MAX)
    actions = ["Restart"]
    if release.enabled("RestartAllContainersOnContainerExits"):
        actions.append("RestartAllContainers")
    for rule, where in each(container, path, _RULES):
        yield from among({"action": ""} | rule, where, "action", actions)
        codes, place = rule.get("exitCodes"), f"{where}.exitCodes"
        if codes is None:
            yield required(place, "must be specified")
            continue
        yield from among({"operator": ""} | codes, place, "operator", ("In", "NotIn"))
        yield from _bounded(codes, place, "values", _EXIT_CODES_MAX)


def _bounded(obj: JsonObject, path: str, name: str, most: int) -> Errors:
    if (count := len(list_at(obj, name))) > most:
        where = f"{path}.{name}"
        yield too_many(where, count, most) if release.since(36) else too_long(where, most)


def _init_only(container: JsonObject, path: str, spec: JsonObject) -> Errors:
    if is_sidecar(container):
        yield from probe_errors(container, path, spec)
        return
    why = "may not be set for init containers without restartPolicy=Always"
    yield from unwanted(container, path, "lifecycle", *PROBES, why=why)
    for policy, where in each(container, path, "resizePolicy") if release.since(36) else ():
        if policy.get("restartPolicy") == "RestartContainer":
            why = "must not be set to 'RestartContainer' for non-sidecar initContainers"
            yield invalid(f"{where}.restartPolicy", "RestartContainer", why)


def _ephemeral_only(container: JsonObject, path: str, targets: Collection[str]) -> Errors:
    if (target := container.get("targetContainerName")) and target not in targets:
        yield not_found(f"{path}.targetContainerName", target)
    why = "cannot be set for an Ephemeral Container"
    fields = [name for name in _NOT_EPHEMERAL if name != "resources" or object_at(container, name)]
    yield from unwanted(container, path, *fields, why=why)
    for mount, where in each(container, path, "volumeMounts"):
        yield from unwanted(mount, where, "subPath", "subPathExpr", why=why)
