"""The Deployment controller: keeps one ReplicaSet per template, and rolls out the newest."""

from collections.abc import Sequence

from kvstore_kube.controllers.common.ownership import (
    candidates,
    claim,
    claims,
    controller_of,
    controller_ref,
    controller_uids,
    owner_key,
)
from kvstore_kube.controllers.common.pod_owner import is_namespace_terminating
from kvstore_kube.controllers.common.pod_state import is_active
from kvstore_kube.controllers.workloads import rollout
from kvstore_kube.controllers.workloads.deployment_status import (
    Progress,
    deadline,
    is_complete,
    status,
)
from kvstore_kube.controllers.workloads.replica_plan import wanted_replicas
from kvstore_kube.controllers.workloads.revisions import record_collision
from kvstore_kube.informer.api import (
    ApiError,
    DeleteOptions,
    PatchKind,
    delete_if_there,
    is_already_exists,
    ref_to,
)
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import DEPLOYMENTS, PODS, REPLICA_SETS
from kvstore_kube.informer.store import Change, key_of
from kvstore_kube.kube_api.accessors import (
    condition,
    is_deleting,
    labels_of,
    name_of,
    namespace_of,
    uid_of,
)
from kvstore_kube.kube_api.objects import JsonObject, integer_at, member, object_at, string_at
from kvstore_kube.kube_api.selectors import label_selector


class DeploymentController(Controller):
    """Scales each Deployment's ReplicaSets until all pods match the current template."""

    name = "deployment"
    workers = 5

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._recorder = environment.recorder
        self._deployments = environment.informers.store(DEPLOYMENTS)
        self._replica_sets = environment.informers.store(REPLICA_SETS)
        self._replica_sets.add_index("controller", controller_uids)
        self._pods = environment.informers.store(PODS)
        self._pods.add_index("controller", controller_uids)
        self.follow(environment.informers, DEPLOYMENTS)
        environment.informers.subscribe(REPLICA_SETS, self._replica_set_changed)
        environment.informers.subscribe(PODS, self._pod_changed)

    async def reconcile(self, key: str) -> None:
        """Advance the rollout by one step, and update the status."""
        deployment = self._deployments.get(key)
        if deployment is None:
            return
        owned = await self._claimed(deployment)
        new, olds = _new_and_olds(deployment, owned)
        progress: Progress | None = None
        if is_deleting(deployment):
            pass
        elif member(deployment, "spec", "paused") is True:
            await self._scale_all(deployment, rollout.proportional(deployment, new, olds))
            progress = self._paused(deployment)
        elif rollout.was_resized(deployment, owned):
            await self._scale_all(deployment, rollout.proportional(deployment, new, olds))
        else:
            new, progress = await self._roll(deployment, new, olds)
        await self._write_status(deployment, new, olds, progress)

    async def _claimed(self, deployment: JsonObject) -> list[JsonObject]:
        selector = label_selector(member(deployment, "spec", "selector"))
        sorted_out = claims(deployment, selector, candidates(self._replica_sets, deployment))
        return await claim(self._api, DEPLOYMENTS, deployment, REPLICA_SETS, sorted_out)

    def _paused(self, deployment: JsonObject) -> Progress | None:
        if string_at(condition(deployment, "Progressing"), "reason") == "DeploymentPaused":
            return None
        return Progress("DeploymentPaused", "Deployment is paused", "Unknown")

    async def _roll(
        self, deployment: JsonObject, new: JsonObject | None, olds: list[JsonObject]
    ) -> tuple[JsonObject | None, Progress | None]:
        """Perform one rollout step. Return the new ReplicaSet and the progress to report."""
        is_recreated = string_at(deployment, "spec", "strategy", "type") == "Recreate"
        if is_recreated:
            steps = [rollout.Scale(old, 0) for old in olds if wanted_replicas(old)]
            await self._scale_all(deployment, steps)
            if steps or self._has_running_pods(olds):
                return new, Progress(
                    "ReplicaSetUpdated", "Old replicas are ending."
                ) if steps else None
        if new is None or rollout.grown(deployment, new, olds) is not None:
            new, olds = await self._live(deployment)
        if new is None:
            return await self._create_new(deployment, olds)
        new = await self._annotate(deployment, new, olds)
        step = rollout.grown(deployment, new, olds)
        if step is not None:
            return await self._scale(deployment, step), None
        if not is_recreated:
            await self._scale_all(deployment, rollout.shrunk(deployment, new, olds))
        return new, None

    async def _live(self, deployment: JsonObject) -> tuple[JsonObject | None, list[JsonObject]]:
        """List the new and old ReplicaSets from the API server.

        The cache may lack the latest scaling, and scaling up from it could exceed `maxSurge`.
        """
        listed = await self._api.list(
            REPLICA_SETS,
            namespace=namespace_of(deployment),
            labels=str(label_selector(member(deployment, "spec", "selector"))),
        )
        uid = uid_of(deployment)
        owned = [replica_set for replica_set in listed.items if uid in controller_uids(replica_set)]
        return _new_and_olds(deployment, owned)

    def _has_running_pods(self, olds: Sequence[JsonObject]) -> bool:
        return any(
            is_active(pod) or is_deleting(pod)
            for old in olds
            for pod in self._pods.by_index("controller", uid_of(old))
        )

    async def _create_new(
        self, deployment: JsonObject, olds: Sequence[JsonObject]
    ) -> tuple[JsonObject | None, Progress | None]:
        revision = max(map(rollout.revision_of, olds), default=0) + 1
        replica_set = rollout.new_replica_set(
            deployment,
            revision=revision,
            collisions=integer_at(deployment, "status", "collisionCount"),
            replicas=rollout.initial_replicas(deployment, olds),
        )
        replica_set["metadata"]["ownerReferences"] = [controller_ref(deployment)]
        name = name_of(replica_set)
        try:
            created = await self._api.create(REPLICA_SETS, replica_set)
        except ApiError as error:
            if is_namespace_terminating(error):
                return None, None
            if is_already_exists(error):
                return await self._taken_name(deployment, replica_set), None
            raise
        await self._set_revision(deployment, revision)
        if wanted_replicas(created):
            self._recorder.normal(
                deployment,
                "ScalingReplicaSet",
                f"Scaled up replica set {name} from 0 to {wanted_replicas(created)}",
            )
        return created, Progress("NewReplicaSetCreated", f'Created new replica set "{name}"')

    async def _taken_name(self, deployment: JsonObject, wanted: JsonObject) -> JsonObject | None:
        """Handle AlreadyExists: either the cache is stale, or the template hash has collided."""
        holder = await self._api.get(ref_to(REPLICA_SETS, wanted))
        controller = controller_of(holder)
        is_ours = controller is not None and string_at(controller, "uid") == uid_of(deployment)
        if is_ours and rollout.same_template(deployment, holder):
            return holder
        await record_collision(self._api, DEPLOYMENTS, deployment)
        return None

    async def _annotate(
        self, deployment: JsonObject, new: JsonObject, olds: Sequence[JsonObject]
    ) -> JsonObject:
        """Give the new ReplicaSet the highest revision, and the annotations for its size."""
        highest = max(map(rollout.revision_of, olds), default=0)
        revision = rollout.revision_of(new)
        if revision <= highest:
            revision = highest + 1
        present = object_at(new, "metadata", "annotations")
        wanted = rollout.annotations(deployment, present, revision=revision)
        ready_for_s = integer_at(deployment, "spec", "minReadySeconds")
        if wanted != present or integer_at(new, "spec", "minReadySeconds") != ready_for_s:
            spec = {**object_at(new, "spec"), "minReadySeconds": ready_for_s}
            metadata = {**object_at(new, "metadata"), "annotations": wanted}
            new = await self._api.update(REPLICA_SETS, {**new, "metadata": metadata, "spec": spec})
        await self._set_revision(deployment, revision)
        return new

    async def _set_revision(self, deployment: JsonObject, revision: int) -> None:
        if rollout.revision_of(deployment) == revision:
            return
        metadata = {"annotations": {rollout.REVISION: str(revision)}}
        # Through the main resource, a new annotation would begin a new generation.
        await self._api.patch(
            ref_to(DEPLOYMENTS, deployment),
            {"metadata": metadata},
            kind=PatchKind.MERGE,
            subresource="status",
        )

    async def _scale_all(self, deployment: JsonObject, steps: Sequence[rollout.Scale]) -> None:
        for step in steps:
            await self._scale(deployment, step)

    async def _scale(self, deployment: JsonObject, step: rollout.Scale) -> JsonObject:
        replica_set, before = step.replica_set, wanted_replicas(step.replica_set)
        sizes = rollout.size_annotations(deployment, wanted_replicas(deployment))
        annotations = {**object_at(replica_set, "metadata", "annotations"), **sizes}
        scaled = await self._api.update(
            REPLICA_SETS,
            {
                **replica_set,
                "metadata": {**object_at(replica_set, "metadata"), "annotations": annotations},
                "spec": {**object_at(replica_set, "spec"), "replicas": step.replicas},
            },
        )
        if step.replicas != before:
            verb = "up" if step.replicas > before else "down"
            self._recorder.normal(
                deployment,
                "ScalingReplicaSet",
                f"Scaled {verb} replica set {name_of(replica_set)}"
                f" from {before} to {step.replicas}",
            )
        return scaled

    async def _write_status(
        self,
        deployment: JsonObject,
        new: JsonObject | None,
        olds: Sequence[JsonObject],
        progress: Progress | None,
    ) -> None:
        now = self.clock.unix()
        wanted = status(deployment, new, olds, progress, now=now)
        if wanted != object_at(deployment, "status"):
            # `_annotate` may just have changed the object, so patch only the status.
            patch = [{"op": "add", "path": "/status", "value": wanted}]
            deployment = await self._api.patch(
                ref_to(DEPLOYMENTS, deployment), patch, kind=PatchKind.JSON, subresource="status"
            )
        if is_complete(deployment, wanted) and not is_deleting(deployment):
            await self._prune(deployment, olds)
        elif (due := deadline(deployment)) is not None:
            self.enqueue_after(key_of(deployment), max(due - now, 0) + 1)

    async def _prune(self, deployment: JsonObject, olds: Sequence[JsonObject]) -> None:
        for old in rollout.surplus_history(deployment, olds):
            ref = ref_to(REPLICA_SETS, old)
            await delete_if_there(self._api, ref, DeleteOptions(uid=uid_of(old)))

    def _replica_set_changed(self, change: Change) -> None:
        for seen in (change.old, change.new):
            key = owner_key(seen, "Deployment") if seen is not None else None
            if key is not None:
                self.enqueue(key)
        if change.new is not None and controller_of(change.new) is None:
            labels = labels_of(change.new)
            namespace = namespace_of(change.new)
            for deployment in self._deployments.in_namespace(namespace):
                if label_selector(member(deployment, "spec", "selector")).matches(labels):
                    self.enqueue(key_of(deployment))

    def _pod_changed(self, change: Change) -> None:
        """Enqueue the Deployment when a pod is deleted, which the Recreate strategy waits for."""
        if change.new is not None:
            return
        owner = owner_key(change.object, "ReplicaSet")
        replica_set = self._replica_sets.get(owner) if owner is not None else None
        key = owner_key(replica_set, "Deployment") if replica_set is not None else None
        if key is not None:
            self.enqueue(key)


def _new_and_olds(
    deployment: JsonObject, owned: list[JsonObject]
) -> tuple[JsonObject | None, list[JsonObject]]:
    new = rollout.find_new(deployment, owned)
    return new, [old for old in owned if new is None or uid_of(old) != uid_of(new)]
