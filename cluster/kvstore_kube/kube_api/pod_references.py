"""The other objects that a kubelet needs to run a pod."""

from collections.abc import Iterator

from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.pod_resources import containers_of
from kvstore_kube.kube_api.volume_claims import claims_of

_SECRET_FIELDS = (("secretName",), ("secretRef", "name"), ("nodePublishSecretRef", "name"))
_NODE_SECRETS = ("secretRef", "nodePublishSecretRef", "nodeStageSecretRef", "nodeExpandSecretRef")


def references(pod: JsonObject) -> dict[str, set[str]]:
    """Return the names of the objects that a pod uses in its namespace, by resource."""
    spec, status = object_at(pod, "spec"), object_at(pod, "status")
    claims = [
        *list_at(spec, "resourceClaims"),
        *list_at(status, "resourceClaimStatuses"),
        object_at(status, "extendedResourceClaimStatus"),
    ]
    by_resource = {
        "serviceaccounts": {string_at(spec, "serviceAccountName")},
        "secrets": secrets_of(spec),
        "configmaps": set(_sources(spec, "configMap")),
        "resourceclaims": {string_at(claim, "resourceClaimName") for claim in claims},
        "persistentvolumeclaims": set(claims_of(pod)),
    }
    return {resource: names - {""} for resource, names in by_resource.items()}


def secrets_of(spec: JsonObject) -> set[str]:
    """Return the names of the Secrets that a pod's spec uses."""
    of_volumes = (
        string_at(source, *field)
        for volume in list_at(spec, "volumes")
        for source in volume.values()
        for field in _SECRET_FIELDS
    )
    of_images = (string_at(secret, "name") for secret in list_at(spec, "imagePullSecrets"))
    return {*of_volumes, *of_images, *_sources(spec, "secret")} - {""}


def projections_of(spec: JsonObject) -> Iterator[JsonObject]:
    """Yield the sources of all projected volumes."""
    for volume in list_at(spec, "volumes"):
        yield from list_at(volume, "projected", "sources")


def _sources(spec: JsonObject, kind: str) -> Iterator[str]:
    for source in (*list_at(spec, "volumes"), *projections_of(spec)):
        yield string_at(source, kind, "name")
    for container, _ in containers_of(spec):
        for source in list_at(container, "envFrom"):
            yield string_at(source, f"{kind}Ref", "name")
        for variable in list_at(container, "env"):
            yield string_at(variable, "valueFrom", f"{kind}KeyRef", "name")


def volume_secrets(volume: JsonObject) -> Iterator[tuple[str, str]]:
    """Yield namespace and name of each Secret with which a node mounts a PersistentVolume."""
    of_claim = string_at(volume, "spec", "claimRef", "namespace")
    for source in object_at(volume, "spec").values():
        if name := string_at(source, "secretName"):
            yield string_at(source, "secretNamespace") or of_claim, name
        for field in _NODE_SECRETS:
            if name := string_at(source, field, "name"):
                yield string_at(source, field, "namespace") or of_claim, name
