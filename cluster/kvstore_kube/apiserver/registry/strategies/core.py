"""Short strategies of the core group: all but those of pods and Services."""

import base64

from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.strategy import Strategy
from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.volume_claims import with_both_sources

FINALIZER = "kubernetes"
NAME_LABEL = "kubernetes.io/metadata.name"

_SINCE = "lastPhaseTransitionTime"

_CROSS_NAMESPACE = "CrossNamespaceVolumeDataSource"
_DATA_SOURCES = (("", "PersistentVolumeClaim"), ("snapshot.storage.k8s.io", "VolumeSnapshot"))
_TLS_PARTS = {"tls.crt": "certificate", "tls.key": "key"}
_PEM = b"-----BEGIN "


class NamespaceStrategy(Strategy):
    """A namespace is removed once the namespace controller has emptied it.

    Only the /finalize subresource can change `spec.finalizers`.
    """

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Add the `kubernetes` finalizer, the Active phase and the name label."""
        finalizers = list_at(obj, "spec", "finalizers")
        obj["spec"] = {"finalizers": finalizers + [FINALIZER] * (FINALIZER not in finalizers)}
        obj["status"] = {"phase": "Active"}
        obj["metadata"]["labels"] = (obj["metadata"].get("labels") or {}) | {NAME_LABEL: call.name}

    async def prepare_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Preserve the spec, except through /finalize, and restore the name label."""
        if call.subresource != "finalize":
            new["spec"] = old.get("spec", {})
        if not call.subresource:
            labels = new["metadata"].get("labels") or {}
            new["metadata"]["labels"] = labels | {NAME_LABEL: call.name}

    def is_removable(self, obj: JsonObject) -> bool:
        """Whether both `metadata.finalizers` and `spec.finalizers` are empty."""
        return super().is_removable(obj) and not list_at(obj, "spec", "finalizers")

    def begin_deletion(self, call: RegistryCall, obj: JsonObject) -> None:
        """Set the phase Terminating: no new objects are accepted."""
        obj["status"] = (obj.get("status") or {}) | {"phase": "Terminating"}
        del obj["metadata"]["deletionGracePeriodSeconds"]


class EventStrategy(Strategy):
    """Events are deleted after an hour."""

    ttl_s = 3600
    has_dependents = False


class NodeStrategy(Strategy):
    """Keeps the status on create, since a kubelet registers its node with a status."""

    keeps_status_on_create = True

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Drop the fields of dynamic kubelet configuration, which Kubernetes has removed."""
        await self.prepare_update(call, obj, {})

    async def prepare_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Drop those fields, unless the node has them."""
        for part, name in (("spec", "configSource"), ("status", "config")):
            if name not in object_at(old, part):
                object_at(new, part).pop(name, None)


class VolumeStrategy(Strategy):
    """Sets `lastPhaseTransitionTime` when the phase changes."""

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Record the time of the initial phase."""
        obj["status"] = object_at(obj, "status") | {_SINCE: call.context.now()}

    async def prepare_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Set the time of a new phase unless the update sets it, and keep that of an old one."""
        after, before = object_at(new, "status"), object_at(old, "status")
        if after.get(_SINCE) not in (None, before.get(_SINCE)):
            return
        if after.get("phase") != before.get("phase"):
            new["status"] = after | {_SINCE: call.context.now()}
        elif _SINCE in before:
            new["status"] = after | {_SINCE: before[_SINCE]}


class VolumeClaimStrategy(Strategy):
    """Fills a claim's `dataSource` and `dataSourceRef` from each other."""

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Complete the data source."""
        self.complete_update(call, obj, {})

    def complete_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Complete the data source; drop a new one that the field in which it is cannot hold."""
        spec, before = new["spec"], object_at(old, "spec")
        is_foreign = bool(string_at(spec, "dataSourceRef", "namespace"))
        if is_foreign and not ("dataSourceRef" in before or release.enabled(_CROSS_NAMESPACE)):
            del spec["dataSourceRef"]
        source = tuple(string_at(spec, "dataSource", name) for name in ("apiGroup", "kind"))
        is_used = "dataSourceRef" in spec or before.keys() & {"dataSource", "dataSourceRef"}
        if not is_used and source not in _DATA_SOURCES:
            spec.pop("dataSource", None)
        new["spec"] = with_both_sources(spec)


class ServiceAccountStrategy(Strategy):
    """Keeps only the names in an account's references to secrets."""

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Drop the other fields of the references."""
        self.complete_update(call, obj, {})

    def complete_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Drop the other fields of the references."""
        if secrets := new.get("secrets"):
            new["secrets"] = [
                {"name": secret["name"]} if "name" in secret else {} for secret in secrets
            ]


class LimitRangeStrategy(Strategy):
    """A LimitRange needs no name."""

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Name it with a UUID if it has none."""
        call.name = obj["metadata"]["name"] = call.name or call.context.uid()


class SecretStrategy(Strategy):
    """Warns about TLS secrets that contain no PEM data."""

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Add a warning if a TLS secret is unusable."""
        if problem := tls_secret_warning(obj):
            call.warnings.append(problem)

    async def prepare_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Add a warning if a TLS secret is unusable."""
        await self.prepare_create(call, new)


def tls_secret_warning(secret: JsonObject) -> str:
    """Return why a TLS secret is unusable, or "". Does not check that the key and cert match."""
    if string_at(secret, "type") != "kubernetes.io/tls":
        return ""
    data = object_at(secret, "data")
    for name, part in _TLS_PARTS.items():
        if name in data and _PEM not in base64.b64decode(data[name] or ""):
            return f"tls: failed to find any PEM data in {part} input"
    return ""
