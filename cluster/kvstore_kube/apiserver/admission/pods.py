"""Plugins that set a new pod's service account, token volume, tolerations and priority."""

from kvstore_kube.apiserver.admission_interface import Attributes, Operation, Plugin
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.storage.codec import decode
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.errors import forbidden
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at

TOKEN_PATH = "/var/run/secrets/kubernetes.io/serviceaccount"  # noqa: S105  a directory
TOKEN_LIFETIME_S = 3607
ACCESS = "kube-api-access-"
TOLERATION_S = 300
MIRROR = "kubernetes.io/config.mirror"
_ACCOUNTS = BY_PLURAL["", "v1", "serviceaccounts"]
_NAMESPACE = "metadata.namespace"
_CLASSES = BY_PLURAL["scheduling.k8s.io", "v1", "priorityclasses"]


class PodPlugin(Plugin):
    """Base class of plugins that mutate new pods."""

    def __init__(self, context: ServerContext) -> None:
        self.context = context

    async def mutate(self, attributes: Attributes) -> None:
        if self.is_pod_create(attributes) and attributes.obj is not None:
            await self.mutate_pod(attributes, attributes.obj, attributes.obj.setdefault("spec", {}))

    def is_pod_create(self, attributes: Attributes) -> bool:
        """Whether the request creates a pod."""
        resource = attributes.resource
        place = resource.group, resource.plural, attributes.subresource
        return place == ("", "pods", "") and attributes.operation is Operation.CREATE

    async def mutate_pod(self, attributes: Attributes, pod: JsonObject, spec: JsonObject) -> None:
        """Mutate the pod in place."""
        raise NotImplementedError

    async def find(self, key: str) -> JsonObject | None:
        """Return an object from the cache, or from the store if the cache does not have it yet."""
        entry = self.context.cache.get(key)
        if entry is not None:
            return entry.decoded()
        stored = await self.context.store.get(key)
        return None if stored is None else decode(stored.value)


class ServiceAccount(PodPlugin):
    """Assigns each pod a service account and mounts that account's token."""

    async def mutate_pod(self, attributes: Attributes, pod: JsonObject, spec: JsonObject) -> None:
        """Set the account, and mount its token unless the pod or the account forbids it."""
        if MIRROR in object_at(pod, "metadata", "annotations"):
            return
        name = spec.get("serviceAccountName") or "default"
        spec["serviceAccountName"] = spec["serviceAccount"] = name
        namespace = attributes.namespace
        account = await self.find(self.context.key(_ACCOUNTS, namespace, name))
        if account is None:
            why = (
                f"error looking up service account {namespace}/{name}: serviceaccount"
                f' "{name}" not found'
            )
            raise forbidden("pods", "", attributes.name, why)
        wanted = spec.get("automountServiceAccountToken")
        if wanted is None:
            wanted = account.get("automountServiceAccountToken")
        if wanted is not False:
            self._mount(spec)
        if not spec.get("imagePullSecrets") and account.get("imagePullSecrets"):
            spec["imagePullSecrets"] = account["imagePullSecrets"]

    def _mount(self, spec: JsonObject) -> None:
        containers = [*list_at(spec, "initContainers"), *list_at(spec, "containers")]
        without = [
            container
            for container in containers
            if all(m.get("mountPath") != TOKEN_PATH for m in list_at(container, "volumeMounts"))
        ]
        if not without:
            return
        volume = next(filter(_is_access, _names(spec, "volumes")), "")
        if not volume:
            volume = self.context.generated_name(ACCESS)
            spec["volumes"] = [*list_at(spec, "volumes"), _token_volume(volume)]
        mount = {"name": volume, "readOnly": True, "mountPath": TOKEN_PATH}
        for container in without:
            container["volumeMounts"] = [*list_at(container, "volumeMounts"), dict(mount)]


def _names(spec: JsonObject, part: str) -> list[str]:
    return [string_at(one, "name") for one in list_at(spec, part)]


def _is_access(volume: str) -> bool:
    """Whether this is the token volume, which a pod copied from another pod already has."""
    return volume.startswith(ACCESS)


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


class DefaultTolerationSeconds(PodPlugin):
    """Lets pods tolerate a not-ready or unreachable node for five minutes by default."""

    async def mutate_pod(self, attributes: Attributes, pod: JsonObject, spec: JsonObject) -> None:
        """Add the tolerations that are missing."""
        tolerations = list_at(spec, "tolerations")
        for key in ("node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"):
            if not any(_tolerates(one, key) for one in tolerations):
                added = {"key": key, "operator": "Exists", "effect": "NoExecute"}
                tolerations = [*tolerations, added | {"tolerationSeconds": TOLERATION_S}]
        spec["tolerations"] = tolerations


def _tolerates(toleration: JsonObject, key: str) -> bool:
    return toleration.get("key") in (key, None, "") and toleration.get("effect") in (
        "NoExecute",
        None,
        "",
    )


class Priority(PodPlugin):
    """Resolves a pod's PriorityClass to a numeric priority."""

    async def mutate_pod(self, attributes: Attributes, pod: JsonObject, spec: JsonObject) -> None:
        """Set the priority of the named class, or of the default class, or 0."""
        name = string_at(spec, "priorityClassName")
        found = await self._class(name)
        if found is None and name:
            why = f"no PriorityClass with name {name} was found"
            raise forbidden("pods", "", attributes.name, why)
        value = 0 if found is None else member(found, "value") or 0
        given = spec.get("priority")
        if given is not None and given != value:
            why = (
                f"the integer value of priority ({given}) must not be provided in pod spec;"
                f" priority admission controller computed {value} from the given PriorityClass name"
            )
            raise forbidden("pods", "", attributes.name, why)
        spec["priority"] = value
        policy = string_at(found, "preemptionPolicy") or "PreemptLowerPriority"
        spec.setdefault("preemptionPolicy", policy)
        if found is not None and not name:
            spec["priorityClassName"] = string_at(found, "metadata", "name")

    async def _class(self, name: str) -> JsonObject | None:
        if name:
            return await self.find(self.context.key(_CLASSES, "", name))
        classes = (
            entry.decoded() for entry in self.context.cache.range(self.context.prefix(_CLASSES))
        )
        defaults = [one for one in classes if one.get("globalDefault") is True]
        return min(defaults, key=lambda one: one.get("value", 0), default=None)
