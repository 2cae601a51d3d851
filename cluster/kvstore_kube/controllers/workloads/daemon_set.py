"""The DaemonSet controller."""

from kvstore_kube.controllers.common.pod_owner import Failure, PodOwnerController
from kvstore_kube.controllers.workloads import daemon_plan
from kvstore_kube.controllers.workloads.replica_plan import BURST_MAX
from kvstore_kube.controllers.workloads.revisions import Revisions, digest_of, record_collision
from kvstore_kube.informer.api import update_status
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import DAEMON_SETS, NODES
from kvstore_kube.informer.store import Change, key_of
from kvstore_kube.kube_api.accessors import is_deleting, labels_of, name_of, uid_of
from kvstore_kube.kube_api.objects import JsonObject, object_at


class DaemonSetController(PodOwnerController):
    """Keeps one pod of the current template on each eligible node."""

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment, DAEMON_SETS)
        self._nodes = environment.informers.store(NODES)
        self._revisions = Revisions(environment, DAEMON_SETS)
        environment.informers.subscribe(NODES, self._node_changed)

    async def reconcile(self, key: str) -> None:
        """Create or delete daemon pods, update the status, and prune old revisions."""
        owner = self._owners.get(key)
        if owner is None or is_deleting(owner):
            self._expectations.forget(key)
            return
        history = await self._revisions.sync(owner)
        if history is None:
            await record_collision(self._api, DAEMON_SETS, owner)
            return
        revision = digest_of(history.update)
        pods = await self.claimed(owner)
        placements = {name_of(node): daemon_plan.place(owner, node) for node in self._nodes.all()}
        now = self.clock.unix()
        failure: Failure | None = None
        if self.expectations_met(key):
            plan = daemon_plan.plan(owner, placements, pods, revision, now=now)
            failure = await self._execute(key, owner, plan, revision)
        wanted = daemon_plan.status(owner, placements, pods, revision, now=now)
        await update_status(self._api, DAEMON_SETS, owner, wanted)
        used = {
            name_of(revision)
            for revision in history.revisions
            for pod in pods
            if _made_from(revision, pod)
        }
        await self._revisions.prune(owner, history, used)
        due = daemon_plan.next_available_at(owner, pods, now=now)
        if due is not None:
            self.enqueue_after(key, due - now)
        if failure is not None:
            raise failure.error

    async def _execute(
        self, key: str, owner: JsonObject, plan: daemon_plan.Plan, revision: str
    ) -> Failure | None:
        """Execute the plan's deletions, or if it has none, its creations.

        Creations wait for a later sync, when the cache reflects the deletions.
        """
        if plan.delete:
            unique = {uid_of(pod): pod for pod in plan.delete}
            return await self.delete_pods(key, owner, list(unique.values())[:BURST_MAX])
        if plan.create:
            wanted = plan.create[:BURST_MAX]
            pods = [daemon_plan.pod_of(owner, node, revision) for node in wanted]
            return await self.create_pods(key, owner, pods)
        return None

    def _node_changed(self, change: Change) -> None:
        """Enqueue all DaemonSets if a node was added or removed, or its labels or spec changed."""
        if (
            change.old is not None
            and change.new is not None
            and _placement_inputs(change.old) == _placement_inputs(change.new)
        ):
            return
        for owner in self._owners.all():
            self.enqueue(key_of(owner))


def _made_from(revision: JsonObject, pod: JsonObject) -> bool:
    return daemon_plan.is_of(pod, digest_of(revision))


def _placement_inputs(node: JsonObject) -> tuple[object, object]:
    return labels_of(node), object_at(node, "spec")
