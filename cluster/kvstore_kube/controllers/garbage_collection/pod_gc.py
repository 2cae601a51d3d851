"""The pod garbage collector: deletes the oldest terminated pods above a threshold."""

from kvstore_kube.controllers.common.ownership import uid_of
from kvstore_kube.controllers.common.pod_state import is_deleting, is_finished
from kvstore_kube.informer.api import DeleteOptions, delete_if_there, ref_to
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import PODS
from kvstore_kube.informer.store import Change
from kvstore_kube.kube_api.objects import JsonObject, string_at
from kvstore_kube.kube_api.times import unix_of

KEPT_MAX = 12_500
"""The default of kube-controller-manager."""
_BATCH_DELAY_S = 20.0
"""The delay that batches pod terminations into one collection."""
_ALL = "all"


class PodGcController(Controller):
    """Keeps only the newest `KEPT_MAX` terminated pods."""

    name = "pod-garbage-collector"

    def __init__(self, environment: Environment, *, kept_max: int = KEPT_MAX) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._pods = environment.informers.store(PODS)
        self._kept_max = kept_max
        self._is_due = False
        environment.informers.subscribe(PODS, self._pod_changed)

    async def reconcile(self, _key: str) -> None:
        """Delete the terminated pods above the threshold, oldest first."""
        self._is_due = False
        ended = [pod for pod in self._pods.all() if is_finished(pod) and not is_deleting(pod)]
        if len(ended) <= self._kept_max:
            return
        ended.sort(key=_age)
        for pod in ended[: len(ended) - self._kept_max]:
            await delete_if_there(self._api, ref_to(PODS, pod), DeleteOptions(uid=uid_of(pod)))

    def _pod_changed(self, change: Change) -> None:
        has_ended = change.new is not None and is_finished(change.new)
        if has_ended and not self._is_due:
            self._is_due = True
            self.enqueue_after(_ALL, _BATCH_DELAY_S)


def _age(pod: JsonObject) -> tuple[float, str]:
    created = string_at(pod, "metadata", "creationTimestamp")
    return unix_of(created), string_at(pod, "metadata", "name")
