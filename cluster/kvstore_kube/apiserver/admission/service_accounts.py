"""The ServiceAccount plugin: gives a pod its account and token, and limits its secrets."""

from collections.abc import Iterator

from kvstore_kube.apiserver.admission.pods import PodPlugin
from kvstore_kube.apiserver.admission_interface import Attributes
from kvstore_kube.kube_api.built_in import SERVICE_ACCOUNTS
from kvstore_kube.kube_api.errors import ApiError, forbidden
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.pod_references import projections_of, secrets_of
from kvstore_kube.kube_api.validation.core.warnings import MOUNTABLE_SECRETS
from kvstore_kube.kube_api.validation.pods.updates import is_mirror

TOKEN_PATH = "/var/run/secrets/kubernetes.io/serviceaccount"  # noqa: S105  a directory
TOKEN_LIFETIME_S = 3607
ACCESS = "kube-api-access-"
_NAMESPACE = "metadata.namespace"
_TRUE = ("1", "t", "T", "TRUE", "true", "True")
_CONTAINERS = {
    "initContainers": "init container",
    "containers": "container",
    "ephemeralContainers": "ephemeral container",
}


class ServiceAccount(PodPlugin):
    """Assigns each pod a service account and mounts that account's token."""

    async def mutate_pod(self, attributes: Attributes, pod: JsonObject, spec: JsonObject) -> None:
        """Set the account, and mount its token unless the pod or the account forbids it."""
        if is_mirror(pod):
            _check_mirror(attributes, spec)
            return
        spec["serviceAccountName"] = spec["serviceAccount"] = (
            spec.get("serviceAccountName") or "default"
        )
        account = await self._account(attributes, spec)
        wanted = spec.get("automountServiceAccountToken")
        if wanted is None:
            wanted = account.get("automountServiceAccountToken")
        if wanted is not False:
            self._mount(spec)
        if not spec.get("imagePullSecrets") and account.get("imagePullSecrets"):
            spec["imagePullSecrets"] = account["imagePullSecrets"]
        _check_secrets(attributes, spec, account)

    async def validate(self, attributes: Attributes) -> None:
        """Check new ephemeral containers, and a new pod that a later plugin may have changed."""
        pod, spec = attributes.obj or {}, object_at(attributes.obj, "spec")
        is_new = self.is_pod_create(attributes)
        if is_new and is_mirror(pod):
            _check_mirror(attributes, spec)
        elif is_new or self.is_pod_write(attributes, "ephemeralcontainers"):
            _check_secrets(attributes, spec, await self._account(attributes, spec))

    async def _account(self, attributes: Attributes, spec: JsonObject) -> JsonObject:
        namespace, name = attributes.namespace, string_at(spec, "serviceAccountName")
        if not name:
            why = f"no service account specified for pod {namespace}/{attributes.name}"
            raise _refused(attributes, why)
        account = await self.find(SERVICE_ACCOUNTS, name, namespace)
        if account is None:
            why = f'error looking up service account {namespace}/{name}: serviceaccount "{name}"'
            raise _refused(attributes, f"{why} not found")
        return account

    def _mount(self, spec: JsonObject) -> None:
        containers = [*list_at(spec, "initContainers"), *list_at(spec, "containers")]
        without = [
            container
            for container in containers
            if all(m.get("mountPath") != TOKEN_PATH for m in list_at(container, "volumeMounts"))
        ]
        if not without:
            return
        # A pod that was copied from another one has the volume already.
        volume = next((name for name in _names(spec, "volumes") if name.startswith(ACCESS)), "")
        if not volume:
            volume = self.context.generated_name(ACCESS)
            spec["volumes"] = [*list_at(spec, "volumes"), _token_volume(volume)]
        mount = {"name": volume, "readOnly": True, "mountPath": TOKEN_PATH}
        for container in without:
            container["volumeMounts"] = [*list_at(container, "volumeMounts"), dict(mount)]


def _refused(attributes: Attributes, why: str) -> ApiError:
    return forbidden("pods", "", attributes.name, why)


def _names(obj: JsonObject, part: str) -> list[str]:
    return [string_at(item, "name") for item in list_at(obj, part)]


def _token_volume(name: str) -> JsonObject:
    namespace = {"path": "namespace", "fieldRef": {"apiVersion": "v1", "fieldPath": _NAMESPACE}}
    sources = [
        {"serviceAccountToken": {"expirationSeconds": TOKEN_LIFETIME_S, "path": "token"}},
        {
            "configMap": {
                "name": "kube-root-ca.crt",
                "items": [{"key": "ca.crt", "path": "ca.crt"}],
            }
        },
        {"downwardAPI": {"items": [namespace]}},
    ]
    return {"name": name, "projected": {"sources": sources, "defaultMode": 0o644}}


def _check_mirror(attributes: Attributes, spec: JsonObject) -> None:
    """A kubelet may create mirror pods, so they must not give it access to anything."""
    for applies, deed in (
        (spec.get("serviceAccountName"), "reference service accounts"),
        (secrets_of(spec), "reference secrets"),
        (
            any("serviceAccountToken" in projection for projection in projections_of(spec)),
            "use ServiceAccountToken volume projections",
        ),
    ):
        if applies:
            raise _refused(attributes, f"a mirror pod may not {deed}")


def _variable_secrets(container: JsonObject) -> Iterator[tuple[str, str]]:
    """Yield how a container's environment refers to each secret, and the secret's name."""
    for variable in list_at(container, "env"):
        if "secretKeyRef" in (source := object_at(variable, "valueFrom")):
            yield f"envVar {string_at(variable, 'name')}", string_at(source, "secretKeyRef", "name")
    for source in list_at(container, "envFrom"):
        if "secretRef" in source:
            yield "envFrom", string_at(source, "secretRef", "name")


def _check_secrets(attributes: Attributes, spec: JsonObject, account: JsonObject) -> None:
    """If the account says so, its pods may use only the secrets that it lists."""
    if string_at(account, "metadata", "annotations", MOUNTABLE_SECRETS) not in _TRUE:
        return
    is_new = not attributes.subresource
    uses = [
        ("volume with secret.secretName", string_at(volume, "secret", "secretName"), "secret")
        for volume in list_at(spec, "volumes")
        if is_new and "secret" in volume
    ]
    uses += [
        (f"{kind} {container['name']} with {how} referencing secret.secretName", name, "secret")
        for part, kind in _CONTAINERS.items()
        if is_new != (part == "ephemeralContainers")
        for container in list_at(spec, part)
        for how, name in _variable_secrets(container)
    ]
    uses += [
        (f"imagePullSecrets[{index}].name", name, "imagePullSecret")
        for index, name in enumerate(_names(spec, "imagePullSecrets") if is_new else ())
    ]
    allowed = {kind: set(_names(account, f"{kind}s")) for kind in ("secret", "imagePullSecret")}
    for what, name, kind in uses:
        if name not in allowed[kind]:
            raise _refused(
                attributes,
                f'{what}="{name}" is not allowed because service account'
                f" {account['metadata']['name']} does not reference that {kind}",
            )
