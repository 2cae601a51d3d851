"""Short strategies of the core group: namespaces, nodes, persistent volumes and secrets."""

import base64

from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.strategy import Strategy
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at

FINALIZER = "kubernetes"
NAME_LABEL = "kubernetes.io/metadata.name"

_SINCE = "lastPhaseTransitionTime"

_TLS_PARTS = {"tls.crt": "certificate", "tls.key": "key"}
_PEM = b"-----BEGIN "


class NamespaceStrategy(Strategy):
    """A namespace is removed once the namespace controller has emptied it.

    Only the /finalize subresource can change `spec.finalizers`.
    """

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Add the `kubernetes` finalizer, the Active phase and the name label."""
        finalizers = list_at(obj, "spec", "finalizers")
        obj["spec"] = {"finalizers": list(dict.fromkeys([*finalizers, FINALIZER]))}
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


class NodeStrategy(Strategy):
    """Keeps the status on create, since a kubelet registers its node with a status."""

    keeps_status_on_create = True


class VolumeStrategy(Strategy):
    """Sets `lastPhaseTransitionTime` when the phase changes."""

    async def prepare_create(self, call: RegistryCall, obj: JsonObject) -> None:
        """Record the time of the initial phase."""
        obj["status"] = object_at(obj, "status") | {_SINCE: call.context.now()}

    async def prepare_update(self, call: RegistryCall, new: JsonObject, old: JsonObject) -> None:
        """Set the time of a new phase, unless the update sets it."""
        after, before = object_at(new, "status"), object_at(old, "status")
        if after.get("phase") != before.get("phase") and after.get(_SINCE) == before.get(_SINCE):
            new["status"] = after | {_SINCE: call.context.now()}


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
