"""Validates seccomp and AppArmor profiles, as fields and as the annotations that they replaced."""

from collections.abc import Mapping

from kvstore_kube.kube_api.apparmor import ANNOTATION as APPARMOR
from kvstore_kube.kube_api.field_errors import forbidden, invalid, required, too_long
from kvstore_kube.kube_api.objects import JsonObject, member, quoted, string_at
from kvstore_kube.kube_api.pod_resources import containers_of
from kvstore_kube.kube_api.validation.rules import Errors, among, descending, needed

POD_SECCOMP = "seccomp.security.alpha.kubernetes.io/pod"
SECCOMP = "container.seccomp.security.alpha.kubernetes.io/"
"""The annotation key prefix; the container's name follows."""
_TYPES = ("Localhost", "RuntimeDefault", "Unconfined")
_LOCAL = "localhost/"
_WORDS = {
    "apparmor": {"runtime/default": "RuntimeDefault", "unconfined": "Unconfined"},
    "seccomp": {
        "runtime/default": "RuntimeDefault",
        "docker/default": "RuntimeDefault",
        "unconfined": "Unconfined",
    },
}
_PROFILE_BYTES_MAX = 4095


def _type(profile: JsonObject, path: str, field: str) -> Errors:
    why = f"type is required when {field} is set"
    yield from needed(profile, path, "type", why=why) or among(profile, path, "type", _TYPES)


def seccomp_errors(profile: JsonObject, path: str) -> Errors:
    """Validate a SeccompProfile."""
    yield from _type(profile, path, "seccompProfile")
    file, where = profile.get("localhostProfile"), f"{path}.localhostProfile"
    if profile.get("type") != "Localhost":
        if file is not None:
            yield invalid(where, profile, "can only be set when seccomp type is Localhost")
    elif file is None:
        yield required(where, "must be set when seccomp type is Localhost")
    else:
        yield from descending(where, file)


def apparmor_errors(profile: JsonObject, path: str) -> Errors:
    """Validate an AppArmorProfile."""
    yield from _type(profile, path, "appArmorProfile")
    name, where = string_at(profile, "localhostProfile"), f"{path}.localhostProfile"
    if profile.get("type") == "Localhost":
        if name != name.strip():
            yield invalid(where, name, "must not be padded with whitespace")
        elif not name:
            yield required(where, "must be set when AppArmor type is Localhost")
        if len(name.encode()) > _PROFILE_BYTES_MAX:
            yield too_long(where, _PROFILE_BYTES_MAX)
    elif profile.get("type") in _TYPES and "localhostProfile" in profile:
        yield invalid(where, name, "can only be set when AppArmor type is Localhost")


def annotated_profile_errors(annotations: Mapping[str, str], path: str, spec: JsonObject) -> Errors:
    """Validate the annotations that select profiles."""
    containers = {string_at(container, "name") for container, _ in containers_of(spec)}
    for key, value in annotations.items():
        if key == POD_SECCOMP or key.startswith(SECCOMP):
            if value.startswith(_LOCAL):
                yield from descending(f"{path}.{key}", value.removeprefix(_LOCAL))
            elif value not in _WORDS["seccomp"]:
                yield invalid(f"{path}.{key}", value, "must be a valid seccomp profile")
        elif key.startswith(APPARMOR):
            if (name := key.removeprefix(APPARMOR)) not in containers:
                yield invalid(f"{path}[{key}]", name, "container not found")
            if value and value not in _WORDS["apparmor"] and not value.startswith(_LOCAL):
                why = f"invalid AppArmor profile name: {quoted(value)}"
                yield invalid(f"{path}[{key}]", value, why)


def mismatch_errors(annotations: Mapping[str, str], spec: JsonObject, path: str) -> Errors:
    """Check that annotations and fields select the same profiles."""
    if not annotations:
        return
    containers = [
        (container, where, string_at(container, "name"))
        for container, where in containers_of(spec, path)
    ]
    owners = [(container, where, f"{SECCOMP}{name}") for container, where, name in containers]
    for owner, where, key in ((spec, path, POD_SECCOMP), *owners):
        profile = member(owner, "securityContext", "seccompProfile")
        field = f"{where}.securityContext.seccompProfile"
        yield from _mismatch("seccomp", annotations.get(key), profile, field)
    if string_at(spec, "os", "name") == "windows":
        return
    inherited = member(spec, "securityContext", "appArmorProfile")
    for container, where, name in containers:
        profile = member(container, "securityContext", "appArmorProfile") or inherited
        field = f"{where}.securityContext.appArmorProfile"
        yield from _mismatch("apparmor", annotations.get(f"{APPARMOR}{name}"), profile, field)


def _mismatch(module: str, annotation: str | None, profile: JsonObject | None, path: str) -> Errors:
    if annotation is None or profile is None or profile.get("type") not in _TYPES:
        return
    kind = "Localhost" if annotation.startswith(_LOCAL) else _WORDS[module].get(annotation)
    if kind != profile["type"]:
        yield forbidden(f"{path}.type", f"{module} type in annotation and field must match")
    elif kind == "Localhost" and annotation.removeprefix(_LOCAL) != profile.get("localhostProfile"):
        why = f"{module} profile in annotation and field must match"
        yield forbidden(f"{path}.localhostProfile", why)
