"""Static pods: reads the manifest directory, and maintains the mirror pods."""

import logging
from collections.abc import Mapping
from pathlib import Path

from kvstore_kube.informer.api import Api, ApiError, DeleteOptions, Ref, Unreachable, ref_to
from kvstore_kube.informer.resources import NODES, PODS
from kvstore_kube.informer.store import Store, key_of
from kvstore_kube.kube_api.accessors import uid_of
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kubelet.pods.manifests import (
    BadManifest,
    is_mirror,
    mirror_of,
    plan_mirrors,
    shows,
    static_pod,
)

logger = logging.getLogger(__name__)


class StaticPods:
    """Reads static pod manifests, and keeps their mirror pods in the API."""

    def __init__(self, directory: Path, node_name: str, api: Api, pods: Store) -> None:
        self._directory = directory
        self._node_name = node_name
        self._api = api
        self._pods = pods
        self._valid: dict[Path, JsonObject] = {}
        self._logged: dict[str, str] = {}

    def read(self) -> dict[str, JsonObject]:
        """Return the pods in the manifest directory, by UID.

        A file that becomes invalid keeps its last valid content, so a typo does not terminate a
        pod. If two manifests have the same pod name, the first file wins.
        """
        found = sorted(self._directory.glob("[!.]*")) if self._directory.is_dir() else []
        self._valid = {path: pod for path in found if (pod := self._read(path)) is not None}
        by_name: dict[str, JsonObject] = {}
        for pod in self._valid.values():
            by_name.setdefault(key_of(pod), pod)
        return {uid_of(pod): pod for pod in by_name.values()}

    def _read(self, path: Path) -> JsonObject | None:
        try:
            pod = static_pod(path.read_bytes(), str(path), self._node_name)
        except FileNotFoundError:
            return None
        except (OSError, BadManifest) as error:
            self._log_once(str(path), str(error))
            return self._valid.get(path)
        self._logged.pop(str(path), None)
        return pod

    def mirror_of(self, pod: JsonObject) -> JsonObject | None:
        """Return a static pod's mirror pod; None if it is missing or outdated."""
        found = self._pods.get(key_of(pod))
        return found if found is not None and shows(found, pod) else None

    async def mirror(self, pods: Mapping[str, JsonObject]) -> None:
        """Sync the mirror pods with the running static pods, which `pods` maps by key.

        Failures are logged, and retried by the next call.
        """
        plan = plan_mirrors(pods, [pod for pod in self._pods.all() if is_mirror(pod)])
        for mirror in plan.delete:
            options = DeleteOptions(uid=uid_of(mirror), grace_s=0)
            try:
                await self._api.delete(ref_to(PODS, mirror), options)
            except (ApiError, Unreachable) as error:
                self._log_once(key_of(mirror), str(error))
        for pod in plan.create:
            try:
                node = await self._api.get(Ref(NODES, "", self._node_name))
                await self._api.create(PODS, mirror_of(pod, node))
            except (ApiError, Unreachable) as error:
                self._log_once(key_of(pod), str(error))

    def _log_once(self, about: str, why: str) -> None:
        """Log a problem once."""
        if self._logged.get(about) != why:
            self._logged[about] = why
            logger.warning("static pod sync failed", extra={"about": about, "why": why})
