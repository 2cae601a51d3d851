"""Roles and bindings in a cache that the test fills."""

import json
from typing import Any

from kvstore.base.clock import SystemClock
from kvstore.base.entropy import SystemEntropy
from kvstore.client import Event, Header, KeyValue
from kvstore_kube.apiserver.authorization.rbac import Rbac
from kvstore_kube.apiserver.context import Resources, ServerContext
from kvstore_kube.apiserver.storage.store import Stored, WatchBatch
from kvstore_kube.apiserver.storage.watch_cache import WatchCache
from kvstore_kube.kube_api.catalogue import BUILT_IN

ROOT = "/registry/"


class Rights:
    """A watch cache and a fake store that hold the test's objects."""

    def __init__(self) -> None:
        self.cache = WatchCache(None, root=ROOT)  # type: ignore[arg-type]  # the store is unused
        self.rbac = Rbac(self.cache, root=ROOT)
        self.store = self
        self._revision = 1

    def context(self) -> ServerContext:
        """Return a server context backed by these objects."""
        store: Any = self
        return ServerContext(
            store=store,
            cache=self.cache,
            clock=SystemClock(),
            entropy=SystemEntropy(),
            resources=Resources(BUILT_IN),
            root=ROOT,
        )

    async def get(self, key: str) -> Stored | None:
        """Implement `Store.get`."""
        entry = self.cache.get(key)
        return None if entry is None else Stored(entry.key, entry.value, entry.revision)

    def put(self, key: str, obj: dict[str, Any]) -> None:
        self._revision += 1
        value = json.dumps(obj).encode()
        kv = KeyValue(f"{ROOT}{key}".encode(), value, 1, self._revision, 1, 0)
        header = Header(1, 1, self._revision, 1)
        self.cache._apply(WatchBatch(header, self._revision, (Event(False, kv, None),)))

    def role(self, name: str, *rules: dict[str, Any], **metadata: Any) -> None:
        obj = {"metadata": {"name": name, **metadata}, "rules": list(rules)}
        self.put(f"clusterroles/{name}", obj)

    def aggregate(
        self, name: str, selectors: list[dict[str, Any]], *rules: dict[str, Any], **metadata: Any
    ) -> None:
        obj = {
            "metadata": {"name": name, **metadata},
            "rules": list(rules),
            "aggregationRule": {"clusterRoleSelectors": selectors},
        }
        self.put(f"clusterroles/{name}", obj)

    def bind(self, role: str, subject: dict[str, Any], namespace: str = "") -> None:
        place = f"rolebindings/{namespace}" if namespace else "clusterrolebindings"
        obj = {
            "metadata": {"name": role, "namespace": namespace},
            "roleRef": {"kind": "ClusterRole", "name": role},
            "subjects": [subject],
        }
        self.put(f"{place}/{role}", obj)
