"""The warnings about a valid pod or pod template: what is deprecated, or probably a mistake."""

from collections.abc import Collection, Iterator, Mapping
from itertools import islice

from kvstore_kube.kube_api import apparmor, names, release
from kvstore_kube.kube_api.objects import quoted
from kvstore_kube.kube_api.pod_resources import CONTAINER_LISTS
from kvstore_kube.kube_api.quantity import parse_quantity
from kvstore_kube.kube_api.validation.fields import Field
from kvstore_kube.kube_api.validation.ip_addresses import address_warnings
from kvstore_kube.kube_api.validation.placement import HARD, SOFT
from kvstore_kube.kube_api.validation.pods.profiles import POD_SECCOMP, SECCOMP

_WARNINGS_MAX = 1000
_COMPARED_MAX = 256
"""How many ports or paths are compared with each other, at a quadratic cost."""
NODE_LABELS = {
    **{
        label: f'deprecated since v1.{minor}; use "{stable}" instead'
        for label, minor, stable in (
            ("beta.kubernetes.io/arch", 14, "kubernetes.io/arch"),
            ("beta.kubernetes.io/os", 14, "kubernetes.io/os"),
            ("failure-domain.beta.kubernetes.io/region", 17, "topology.kubernetes.io/region"),
            ("failure-domain.beta.kubernetes.io/zone", 17, "topology.kubernetes.io/zone"),
            ("beta.kubernetes.io/instance-type", 17, "node.kubernetes.io/instance-type"),
        )
    },
    "app.kubernetes.io/created-by": "deprecated since v1.9",
    "scheduler.alpha.kubernetes.io/preferAvoidPods": (
        "deprecated since v1.22; use Taints and Tolerations instead"
    ),
    "node-role.kubernetes.io/master": 'use "node-role.kubernetes.io/control-plane" instead',
}
_ANNOTATIONS = {
    key: f'non-functional in v1.{minor}+; use the "{field}" field instead'
    for key, minor, field in (
        ("scheduler.alpha.kubernetes.io/critical-pod", 16, "priorityClassName"),
        ("security.alpha.kubernetes.io/sysctls", 11, "sysctls"),
        ("security.alpha.kubernetes.io/unsafe-sysctls", 11, "sysctls"),
    )
}
_SECCOMP = 'non-functional in v1.27+; use the "seccompProfile" field instead'
_DRIVERS = {
    "photonPersistentDisk": (11, 16),
    "scaleIO": (16, 22),
    "flocker": (22, 25),
    "storageos": (22, 25),
    "quobyte": (22, 25),
    "glusterfs": (25, 26),
    "cephfs": (28, 31),
    "rbd": (28, 31),
}
"""The releases that deprecated and removed each storage driver."""
_CERTIFICATE_FILES = {
    "certificateChainPath": "chain",
    "keyPath": "key",
    "credentialBundlePath": "credential bundle",
}
_NO_SELECTOR = "a null labelSelector results in matching no pod"


def template_warnings(template: Field) -> Iterator[str]:
    """Return the warnings about a template, or about a pod, whose path is empty."""
    return islice(_warnings(template), _WARNINGS_MAX)


def _warnings(template: Field) -> Iterator[str]:
    spec = template["spec"]
    containers = [container for name in CONTAINER_LISTS for container in spec[name]]
    yield from _placement(spec)
    if template["metadata"]["annotations"]:
        yield from _annotations(template, containers)
    for volume in spec["volumes"]:
        yield from _volume(volume)
    yield from _repeated(spec["hostAliases"], "ip")
    yield from _repeated(spec["imagePullSecrets"], "name")
    for secret in spec["imagePullSecrets"]:
        if not secret["name"]:
            yield f'{secret.path}.name: invalid empty name ""'
    yield from _fractions(spec["overhead"], "memory", "ephemeral-storage")
    for container in containers:
        yield from fractional_bytes(container["resources"], "memory", "ephemeral-storage")
        yield from _hidden_variables(container["env"])
    ports = [port for container in containers for port in container["ports"]]
    yield from _ports(ports[:_COMPARED_MAX])
    if (grace := spec["terminationGracePeriodSeconds"]).number < 0:
        yield f"{grace.path}: must be >= 0; negative values are invalid and will be treated as 1"
    aliased = [alias["ip"] for alias in spec["hostAliases"]]
    for address in (*spec["dnsConfig"]["nameservers"], *aliased):
        yield from address_warnings(address)


def deprecated_keys(field: Field, messages: Mapping[str, str]) -> Iterator[str]:
    """Warn about the keys of a map that are in `messages`."""
    return (f"{field.path}[{key}]: {messages[key]}" for key in field.value or () if key in messages)


def node_label(key: Field) -> Iterator[str]:
    """Warn about a deprecated label of nodes."""
    if key.text in NODE_LABELS:
        yield f"{key.path}: {key.text} is {NODE_LABELS[key.text]}"


def node_term_warnings(term: Field) -> Iterator[str]:
    """Warn about a NodeSelectorTerm; only a preferred one can have invalid values."""
    for requirement in term["matchExpressions"]:
        yield from node_label(requirement["key"])
        for value in requirement["values"]:
            for problem in names.label_value(value.text):
                yield f"{value.path}: {value.text} is invalid, {problem}"


def _placement(spec: Field) -> Iterator[str]:
    yield from deprecated_keys(spec["nodeSelector"], NODE_LABELS)
    selecting = list(spec["topologySpreadConstraints"])
    for constraint in selecting:
        yield from node_label(constraint["topologyKey"])
    if affinity := spec["affinity"]:
        nodes = affinity["nodeAffinity"]
        for term in (
            *nodes[HARD]["nodeSelectorTerms"],
            *(term["preference"] for term in nodes[SOFT]),
        ):
            yield from node_term_warnings(term)
        for terms in (affinity["podAffinity"], affinity["podAntiAffinity"]):
            selecting += [*terms[HARD], *(term["podAffinityTerm"] for term in terms[SOFT])]
    for term in selecting:
        if not term["labelSelector"].is_set:
            yield f"{term.path}.labelSelector: {_NO_SELECTOR}"


def _annotations(template: Field, containers: list[Field]) -> Iterator[str]:
    annotations, context = template["metadata"]["annotations"], template["spec"]["securityContext"]
    messages = _ANNOTATIONS | ({} if context["seccompProfile"].is_set else {POD_SECCOMP: _SECCOMP})
    inherited = context["appArmorProfile"].value
    for container in containers:
        own, name = container["securityContext"], container["name"].text
        if not own["seccompProfile"].is_set:
            messages[f"{SECCOMP}{name}"] = _SECCOMP
        key = f"{apparmor.ANNOTATION}{name}"
        is_covered = own["appArmorProfile"].is_set or (
            inherited is not None
            and (not release.since(34) or inherited == apparmor.profile_of(annotations[key].text))
        )
        if template.path and not is_covered:  # a pod is warned when its profiles are synchronized
            messages[key] = apparmor.DEPRECATED
    yield from deprecated_keys(annotations, messages)


def removed_drivers(volume: Field, *, but: Collection[str] = ()) -> Iterator[str]:
    """Warn about a volume whose driver Kubernetes no longer has."""
    for name in volume.value or ():
        if name in _DRIVERS and name not in but:
            since, removed = _DRIVERS[name]
            field = volume["storageOS" if name == "storageos" else name]
            yield f"{field.path}: deprecated in v1.{since}, non-functional in v1.{removed}+"


def _volume(volume: Field) -> Iterator[str]:
    yield from removed_drivers(volume)
    if volume["gitRepo"].is_set:
        more = (
            "" if release.enabled("GitRepoVolumeDriver") else ", and disabled by default in v1.33+"
        )
        yield f"{volume.path}.gitRepo: deprecated in v1.11{more}"
    if volume["ephemeral"]:
        claim = volume["ephemeral"]["volumeClaimTemplate"]["spec"]
        yield from fractional_bytes(claim["resources"], "storage")
    name = quoted(volume["name"].text)
    for kind in ("configMap", "secret", "downwardAPI"):
        if items := volume[kind]["items"]:
            files = [(item["path"].text, "") for item in items]
            yield from _overlaps(f"volume {name} ({_described(kind, volume[kind])})", files)
    if sources := volume["projected"]["sources"]:
        if not all(sources.items):
            yield f"volume {name} (Projected) has no sources provided"
        files = [file for source in sources for file in _projected_files(source)]
        yield from _overlaps(f"volume {name} (Projected)", files)


def _described(kind: str, source: Field) -> str:
    name = source["name"].text or source["secretName"].text or source["signerName"].text
    return f"{kind[0].upper()}{kind[1:]}{f' {quoted(name)}' if name else ''}"


def _projected_files(source: Field) -> Iterator[tuple[str, str]]:
    """Yield the path of each file of a projection, and what it is from."""
    for kind in source.value or ():
        projection = source[kind]
        if kind == "podCertificate":
            for name, what in _CERTIFICATE_FILES.items():
                yield projection[name].text, f"PodCertificate {what}"
        else:
            for file in (projection, *projection["items"]):
                yield file["path"].text, _described(kind, projection)


def _overlaps(volume: str, files: list[tuple[str, str]]) -> Iterator[str]:
    earlier: list[tuple[str, str]] = []
    for text, source in files[:_COMPARED_MAX]:
        if not (path := text.rstrip("/")):
            continue
        shown = f"{quoted(path)} ({source})" if source else quoted(path)
        for other, other_shown in earlier:
            if f"{other}/".startswith(f"{path}/") or path.startswith(f"{other}/"):
                yield f"{volume}: overlapping paths: {shown} with {other_shown}"
        earlier.append((path, shown))


def _repeated(items: Field, name: str) -> Iterator[str]:
    seen = set()
    for field in (item[name] for item in items):
        if field.text in seen:
            yield f"{field.path}: duplicate {name} {quoted(field.text)}"
        seen.add(field.text)


def fractional_bytes(resources: Field, *sized: str) -> Iterator[str]:
    """Warn about requests and limits such as `100m` of memory, which is a tenth of a byte."""
    for part in ("limits", "requests") if resources else ():
        yield from _fractions(resources[part], *sized)


def _fractions(amounts: Field, *sized: str) -> Iterator[str]:
    for name, amount in (amounts.value or {}).items():
        if name in sized and parse_quantity(amount).milli % 1000:
            why = f"fractional byte value {quoted(amount)} is invalid, must be an integer"
            yield f"{amounts.path}[{name}]: {why}"


def _hidden_variables(variables: Field) -> Iterator[str]:
    seen = set()
    for variable in variables:
        name, value = variable["name"].text, variable["value"].text
        if name in seen and (value == f"$({name})" or f"$({name})" not in value):
            why = "which may be dropped when using apply"
            yield f"{variable.path}: hides previous definition of {quoted(name)}, {why}"
        seen.add(name)


def _ports(ports: list[Field]) -> Iterator[str]:
    earlier: dict[tuple[int, str], list[Field]] = {}
    first_named: dict[str, str] = {}
    for port in ports:
        name, number, protocol = (
            port["name"].text,
            port["containerPort"].number,
            port["protocol"].text,
        )
        if port["hostIP"] and not port["hostPort"]:
            yield (
                f"{port.path}: hostIP set without hostPort: {{Name:{name} HostPort:0"
                f" ContainerPort:{number} Protocol:{protocol} HostIP:{port['hostIP'].text}}}"
            )
        for other in earlier.setdefault((number, protocol), []):
            if relation := _relation(port, other):
                yield f"{port.path}: {relation} port definition with {other.path}"
        earlier[number, protocol].append(port)
        if name and (first := first_named.setdefault(name, port.path)) != port.path:
            yield (
                f"{port.path}: duplicate port name {quoted(name)} with {first}, services and probes"
                f" that select ports by name will use {first}"
            )


def _relation(port: Field, other: Field) -> str:
    is_same_port = port["hostPort"].number == other["hostPort"].number
    if is_same_port and port["hostIP"].text == other["hostIP"].text:
        return "duplicate"
    if not port["hostPort"] or not other["hostPort"]:
        return "overlapping"
    is_ambiguous = is_same_port and bool(port["hostIP"]) != bool(other["hostIP"])
    return "dangerously ambiguous" if is_ambiguous else ""
