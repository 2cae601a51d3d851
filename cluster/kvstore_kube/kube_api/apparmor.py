"""Keeps the AppArmor profile field and the deprecated annotation of each container in sync."""

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at

ANNOTATION = "container.apparmor.security.beta.kubernetes.io/"
"""The annotation key prefix; the container's name follows."""
DEPRECATED = 'deprecated since v1.30; use the "appArmorProfile" field instead'
_WORDS = {"unconfined": "Unconfined", "runtime/default": "RuntimeDefault"}
_ANNOTATED = {profile: word for word, profile in _WORDS.items()}
_LOCAL = "localhost/"
_PROFILE_MAX = 4095


def sync_profiles(pod: JsonObject) -> list[str]:
    """Fill in each container's missing field or annotation, in place, and return warnings.

    The pod-level profile applies to every container that has none of its own. Since 1.34, no
    annotation is added.
    """
    if string_at(pod, "spec", "os", "name") == "windows":
        return []
    warnings = []
    spec = object_at(pod, "spec")
    whole = member(object_at(spec, "securityContext"), "appArmorProfile")
    for kind in ("initContainers", "containers", "ephemeralContainers"):
        for container in list_at(spec, kind):
            key = f"{ANNOTATION}{string_at(container, 'name')}"
            annotation = object_at(pod, "metadata", "annotations").get(key)
            own = member(object_at(container, "securityContext"), "appArmorProfile")
            if annotation is None:
                if not release.since(34) and (word := _word(own if own is not None else whole)):
                    metadata = pod.setdefault("metadata", {})
                    metadata["annotations"] = {**object_at(metadata, "annotations"), key: word}
            elif own is None:
                profile = profile_of(str(annotation))
                if profile is not None and profile != whole:
                    context = object_at(container, "securityContext")
                    container["securityContext"] = {**context, "appArmorProfile": profile}
                if profile is None or profile != whole:
                    warnings.append(f"metadata.annotations[{key}]: {DEPRECATED}")
    return warnings


def _word(profile: object) -> str:
    """Convert a profile field to its annotation value; empty if it is missing or invalid."""
    if not isinstance(profile, dict):
        return ""
    kind, local = string_at(profile, "type"), profile.get("localhostProfile")
    if kind == "Localhost" and local is not None:
        return f"{_LOCAL}{local}"
    return _ANNOTATED.get(kind, "")


def profile_of(annotation: str) -> JsonObject | None:
    """Convert an annotation value to a profile field; None if it is invalid."""
    if annotation in _WORDS:
        return {"type": _WORDS[annotation]}
    local = annotation.removeprefix(_LOCAL)
    is_valid = local != annotation and 0 < len(local) <= _PROFILE_MAX and local == local.strip()
    return {"type": "Localhost", "localhostProfile": local} if is_valid else None
