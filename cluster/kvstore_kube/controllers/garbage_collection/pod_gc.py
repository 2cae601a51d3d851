"""The pod garbage collector: deletes old terminated pods, and terminating pods without a node."""

from kvstore_kube.informer.api import DeleteOptions, Ignoring, delete_if_there, is_not_found, ref_to
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import PODS
from kvstore_kube.informer.store import Change
from kvstore_kube.kube_api.accessors import finalizers_of, is_deleting, oldest_first, uid_of
from kvstore_kube.kube_api.objects import JsonObject, string_at
from kvstore_kube.kube_api.pod_resources import is_finished

KEPT_MAX = 12_500
"""The default of kube-controller-manager."""
_BATCH_DELAY_S = 20.0
"""The delay that batches pod terminations into one collection."""
_ALL = "all"


class PodGcController(Controller):
    """Keeps only the newest `KEPT_MAX` terminated pods, and ends those that no kubelet will."""

    name = "pod-garbage-collector"

    def __init__(self, environment: Environment, *, kept_max: int = KEPT_MAX) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._pods = environment.informers.store(PODS)
        self._kept_max = kept_max
        self._is_due = False
        environment.informers.subscribe(PODS, self._pod_changed)

    async def reconcile(self, _key: str) -> None:
        """Delete unscheduled terminating pods, and the oldest terminated ones above the limit."""
        self._is_due = False
        for pod in [pod for pod in self._pods.all() if _is_stranded(pod)]:
            await self._fail_and_delete(pod)
        ended = [pod for pod in self._pods.all() if is_finished(pod) and not is_deleting(pod)]
        if len(ended) <= self._kept_max:
            return
        ended.sort(key=oldest_first)
        for pod in ended[: len(ended) - self._kept_max]:
            await delete_if_there(self._api, ref_to(PODS, pod), DeleteOptions(uid=uid_of(pod)))

    async def _fail_and_delete(self, pod: JsonObject) -> None:
        """End a pod. If it has a finalizer, its Job may be waiting for a final phase."""
        ref = ref_to(PODS, pod)
        with Ignoring(is_not_found):
            if not is_finished(pod):
                # Without the version, the patch could hit a successor of the same name.
                seen = {"resourceVersion": string_at(pod, "metadata", "resourceVersion")}
                failed: JsonObject = {"metadata": seen, "status": {"phase": "Failed"}}
                await self._api.patch(ref, failed, subresource="status")
            await self._api.delete(ref, DeleteOptions(uid=uid_of(pod), grace_s=0))

    def _pod_changed(self, change: Change) -> None:
        pod = change.new
        if pod is not None and (is_finished(pod) or _is_stranded(pod)) and not self._is_due:
            self._is_due = True
            self.enqueue_after(_ALL, _BATCH_DELAY_S)


def _is_stranded(pod: JsonObject) -> bool:
    """Whether a pod is terminating without a node, and still needs a final phase or a delete.

    An API server that crashes between the two writes of a delete leaves such a pod.
    """
    if not is_deleting(pod) or string_at(pod, "spec", "nodeName"):
        return False
    return not (is_finished(pod) and finalizers_of(pod))
