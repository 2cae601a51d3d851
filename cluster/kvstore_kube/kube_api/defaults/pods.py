"""Defaults for pods and pod templates."""

import re
from functools import lru_cache

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.defaults.setting import default, each, round_up, struct
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.pod_resources import (
    CONTAINER_LISTS,
    HUGE_PAGES,
    aggregated,
    amounts,
    can_overcommit,
    containers_of,
    has_pod_level,
    is_pod_level,
)

_MODE = 0o644
_PROBES = ("livenessProbe", "readinessProbe", "startupProbe")
_OBSOLETE_ANNOTATIONS = tuple(
    f"pod.{stage}.kubernetes.io/{name}"
    for stage in ("alpha", "beta")
    for name in ("init-containers", "init-container-statuses")
)
_HOST_PART = "[a-zA-Z0-9](?:[-a-zA-Z0-9]*[a-zA-Z0-9])?"
_PATH_PART = "[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*"
_IMAGE = re.compile(
    rf"(?P<name>(?:(?:{_HOST_PART}(?:\.{_HOST_PART})*|\[[a-fA-F0-9:]+\])(?::[0-9]+)?/)?"
    rf"{_PATH_PART}(?:/{_PATH_PART})*)(?::(?P<tag>\w[-.\w]{{0,127}}))?"
    r"(?P<digest>@sha(?:256:[0-9a-f]{64}|384:[0-9a-f]{96}|512:[0-9a-f]{128}))?",
    re.ASCII,
)
_IMAGE_NAME_CHARS_MAX = 255
_IMAGE_CHARS_MAX = 1024


def set_pod(pod: JsonObject) -> None:
    """Set the defaults of a pod, of which some do not apply to templates."""
    set_template(pod)
    spec = pod["spec"]
    default(spec, enableServiceLinks=True)
    if spec["terminationGracePeriodSeconds"] < 0:
        spec["terminationGracePeriodSeconds"] = 1
    for container in (*each(spec, "containers"), *each(spec, "initContainers")):
        _set_pod_container(container, is_on_host=bool(spec.get("hostNetwork")))
    if "resources" in spec and not release.enabled("PodLevelResourcesFixDefaulting"):
        set_pod_level_resources(spec)
    if release.enabled("H2CContainerProbe"):
        for container, _ in containers_of(spec):
            for action in _http_actions(container):
                default(action, protocol="HTTP1")
    if status := pod.get("status"):
        _set_addresses(status)
        _set_claim_statuses(status)
        lists = ("containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses")
        for owner in (status, *(container for name in lists for container in each(status, name))):
            round_up(owner, "allocatedResources")
            round_up(owner.get("resources"), "limits", "requests")


def _set_pod_container(container: JsonObject, *, is_on_host: bool) -> None:
    resources = container["resources"]
    if limits := resources.get("limits"):
        resources["requests"] = limits | (resources.get("requests") or {})
    for port in each(container, "ports") if is_on_host else ():
        if port.get("containerPort"):
            default(port, hostPort=port["containerPort"])


def _set_claim_statuses(status: JsonObject) -> None:
    for claim in each(status, "nodeAllocatableResourceClaimStatuses"):
        for mapped in each(claim, "mapping"):
            mapped.setdefault("quantity", None)


def _set_addresses(status: JsonObject) -> None:
    """Make `podIP` and `podIPs` agree; the first decides, since older clients set only it."""
    first = next((string_at(address, "ip") for address in list_at(status, "podIPs")), "")
    if status.get("podIP") and status["podIP"] != first:
        status["podIPs"] = [{"ip": status["podIP"]}]
    elif first:
        status["podIP"] = first


def set_pod_level_resources(spec: JsonObject) -> None:
    """Derive the missing requests and limits of a pod that has some from its containers'.

    With PodLevelResourcesFixDefaulting, this happens after admission, and limits are derived too.
    """
    if not has_pod_level(spec) or not release.enabled("PodLevelResources"):
        return
    is_fixed = release.enabled("PodLevelResourcesFixDefaulting")
    limits, requests = amounts(spec, "limits"), amounts(spec, "requests")
    total_limits = aggregated(spec, "limits")
    for name, total in total_limits.items():
        if name.startswith(HUGE_PAGES) and (name not in requests or not release.since(34)):
            limits.setdefault(name, total)
    if limits or is_fixed:
        totals = aggregated(spec, "requests")
        derived = limits | {name: amount for name, amount in totals.items() if can_overcommit(name)}
        pod_level = {name: amount for name, amount in derived.items() if is_pod_level(name)}
        requests = pod_level | requests
    for name in filter(is_pod_level, requests if is_fixed else ()):
        is_limited = all(
            name in amounts(container, "limits") for container, _ in containers_of(spec)
        )
        if is_limited and name in total_limits:
            limits.setdefault(name, max(total_limits[name], requests[name]))
    for part, quantities in (("limits", limits), ("requests", requests)):
        if quantities:
            spec["resources"][part] = {name: str(amount) for name, amount in quantities.items()}


def set_pod_template(obj: JsonObject) -> None:
    """Set the defaults of the template in a PodTemplate."""
    set_template(struct(obj, "template"))


def set_template(template: JsonObject) -> None:
    """Set the defaults of a pod template, and drop the obsolete init container annotations."""
    set_pod_spec(struct(template, "spec"))
    if annotations := object_at(template, "metadata", "annotations"):
        for key in _OBSOLETE_ANNOTATIONS:
            annotations.pop(key, None)
        if not annotations:
            del template["metadata"]["annotations"]


def set_pod_spec(spec: JsonObject) -> None:
    """Set the defaults that pods and templates share."""
    default(
        spec,
        restartPolicy="Always",
        terminationGracePeriodSeconds=30,
        dnsPolicy="ClusterFirst",
        securityContext={},
        schedulerName="default-scheduler",
    )
    account = spec.get("serviceAccountName") or spec.get("serviceAccount")
    if account:
        spec["serviceAccountName"] = spec["serviceAccount"] = account
    for name in CONTAINER_LISTS:
        for container in each(spec, name):
            _set_container(container)
    for volume in each(spec, "volumes"):
        _set_volume(volume)
    round_up(spec, "overhead")
    round_up(spec.get("resources"), "limits", "requests")


def _set_container(container: JsonObject) -> None:
    default(
        container,
        terminationMessagePath="/dev/termination-log",
        terminationMessagePolicy="File",
        imagePullPolicy=_pull_policy(string_at(container, "image")),
        resources={},
    )
    round_up(container["resources"], "limits", "requests")
    for variable in each(container, "env"):
        if source := variable.get("valueFrom"):
            _set_reference(source)
    for name in _PROBES:
        if (probe := container.get(name)) is not None:
            default(
                probe, timeoutSeconds=1, periodSeconds=10, successThreshold=1, failureThreshold=3
            )
    for action in _http_actions(container):
        default(action, path="/", scheme="HTTP")


def _http_actions(container: JsonObject) -> list[JsonObject]:
    hooks = container.get("lifecycle") or {}
    handlers = (*map(container.get, _PROBES), hooks.get("postStart"), hooks.get("preStop"))
    return [
        handler["httpGet"] for handler in handlers if handler and handler.get("httpGet") is not None
    ]


def _pull_policy(image: str) -> str:
    """Return Always for a well-formed image that is `latest`, by its tag or by default."""
    return "Always" if len(image) <= _IMAGE_CHARS_MAX and _is_latest(image) else "IfNotPresent"


@lru_cache(maxsize=1024)
def _is_latest(image: str) -> bool:
    match = _IMAGE.fullmatch(image)
    if match is None or len(_image_path(match["name"])) > _IMAGE_NAME_CHARS_MAX:
        return False
    is_identifier = re.fullmatch("[0-9a-f]{64}", image) is not None
    return match["tag"] == "latest" or not (match["tag"] or match["digest"] or is_identifier)


def _image_path(name: str) -> str:
    """Return an image's name without its registry; Docker Hub's own images are in `library`."""
    first, slash, rest = name.partition("/")
    if not slash:
        return f"library/{name}"
    return rest if first == "localhost" or re.search("[.:A-Z]", first) else name


def _set_reference(source: JsonObject) -> None:
    if source.get("fieldRef") is not None:
        default(source["fieldRef"], apiVersion="v1")


def set_volume_source(volume: JsonObject) -> None:
    """Set the defaults of the storage driver of a pod's volume, or of a PersistentVolume's spec."""
    if volume.get("hostPath") is not None:
        default(volume["hostPath"], type="")
    null_if_unset(volume, "scaleIO", "secretRef")


def null_if_unset(parent: JsonObject, name: str, field: str) -> None:
    """Write an unset field as null, as Go does for a pointer without `omitempty`."""
    if parent.get(name) is not None:
        parent[name].setdefault(field, None)


def set_claim_spec(spec: JsonObject) -> None:
    """Set the defaults of a PersistentVolumeClaimSpec."""
    default(spec, volumeMode="Filesystem")
    for name in ("dataSource", "dataSourceRef"):
        null_if_unset(spec, name, "apiGroup")
    round_up(spec.get("resources"), "limits", "requests")


def _set_volume(volume: JsonObject) -> None:
    if volume.keys() <= {"name"}:
        volume["emptyDir"] = {}
    set_volume_source(volume)
    for name in ("secret", "configMap", "downwardAPI", "projected"):
        if volume.get(name) is not None:
            default(volume[name], defaultMode=_MODE)
    if projected := volume.get("projected"):
        projected["sources"] = projected.get("sources") or None
    for source in (volume, *list_at(volume, "projected", "sources")):
        if source.get("serviceAccountToken") is not None:
            default(source["serviceAccountToken"], expirationSeconds=3600)
        for item in list_at(source, "downwardAPI", "items"):
            _set_reference(item)
    if (image := volume.get("image")) is not None and release.enabled("ImageVolume"):
        default(image, pullPolicy=_pull_policy(string_at(image, "reference")))
    if (template := object_at(volume, "ephemeral").get("volumeClaimTemplate")) is not None:
        set_claim_spec(struct(template, "spec"))
