"""The StatefulSet controller."""

from collections.abc import Sequence

from kvstore_kube.controllers.common.ownership import controller_ref
from kvstore_kube.controllers.common.pod_owner import PodOwnerController, is_namespace_terminating
from kvstore_kube.controllers.workloads import stateful_plan
from kvstore_kube.controllers.workloads.revisions import (
    History,
    Revisions,
    record_collision,
    template_of,
)
from kvstore_kube.controllers.workloads.stateful_plan import NewPod, Versions
from kvstore_kube.informer.api import (
    ApiError,
    DeleteOptions,
    Ignoring,
    PatchKind,
    delete_if_there,
    is_already_exists,
    ref_to,
    update_status,
)
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import PERSISTENT_VOLUME_CLAIMS, PODS, STATEFUL_SETS
from kvstore_kube.informer.store import key_of
from kvstore_kube.kube_api.accessors import is_deleting, name_of, namespace_of, uid_of
from kvstore_kube.kube_api.objects import JsonObject, object_at, string_at

STALE_CLAIM_POLL_S = 1.0
"""The poll interval while waiting for an earlier pod's PVC to be deleted."""


class StatefulSetController(PodOwnerController):
    """Scales and updates each StatefulSet's pods in ordinal order.

    Pod names are unique, so the API server itself prevents two pods with the same ordinal.
    """

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment, STATEFUL_SETS)
        self._revisions = Revisions(environment, STATEFUL_SETS)
        self._claims = environment.informers.store(PERSISTENT_VOLUME_CLAIMS)

    async def reconcile(self, key: str) -> None:
        """Update the status, then create and delete pods as planned."""
        owner = self._owners.get(key)
        if owner is None or is_deleting(owner):
            return
        history = await self._revisions.sync(owner)
        if history is None:
            await record_collision(self._api, STATEFUL_SETS, owner)
            return
        pods = [
            pod
            for pod in await self.claimed(owner)
            if stateful_plan.ordinal_of(owner, pod) is not None
        ]
        update = name_of(history.update)
        current = string_at(owner, "status", "currentRevision") or update
        versions = Versions(current, update)
        now = self.clock.unix()
        plan = stateful_plan.plan(owner, pods, versions, now=now)
        status = stateful_plan.status(owner, pods, versions, now=self.clock.unix())
        await update_status(self._api, STATEFUL_SETS, owner, status)
        await self._assign_claims(owner, pods)
        for new_pod in plan.create:
            await self._create(owner, history, new_pod)
        for pod in plan.delete:
            await self._delete_pod(owner, pod)
        used = {stateful_plan.revision_of(pod) for pod in pods}
        await self._revisions.prune(owner, history, used | {current})
        due = stateful_plan.next_available_at(owner, pods, now=now)
        if due is not None:
            self.enqueue_after(key, due - now)

    async def _create(self, owner: JsonObject, history: History, new_pod: NewPod) -> None:
        template = template_of(history.named(new_pod.revision))
        pod = stateful_plan.pod_of(owner, template, new_pod)
        for claim in stateful_plan.claims_of(owner, new_pod.ordinal):
            if not await self._has_claim(claim, name_of(pod)):
                self.enqueue_after(key_of(owner), STALE_CLAIM_POLL_S)
                return
        metadata = {**pod["metadata"], "ownerReferences": [controller_ref(owner)]}
        name = name_of(pod)
        kind = f"StatefulSet {name_of(owner)}"
        try:
            await self._api.create(PODS, {**pod, "metadata": metadata})
        except ApiError as error:
            if is_already_exists(error) and await self._is_ours(owner, pod):
                return  # the cache does not have it yet
            if not is_namespace_terminating(error):
                text = f"create Pod {name} in {kind} failed error: {error.message}"
                self._recorder.warning(owner, "FailedCreate", text)
                raise
        else:
            text = f"create Pod {name} in {kind} successful"
            self._recorder.normal(owner, "SuccessfulCreate", text)

    async def _is_ours(self, owner: JsonObject, pod: JsonObject) -> bool:
        live = await self._api.get(ref_to(PODS, pod))
        return any(
            string_at(reference, "uid") == uid_of(owner)
            for reference in object_at(live, "metadata").get("ownerReferences", [])
        )

    async def _has_claim(self, body: JsonObject, pod: str) -> bool:
        """Create a claim if it is missing; return whether a new pod can use it."""
        with Ignoring(is_already_exists):
            await self._api.create(PERSISTENT_VOLUME_CLAIMS, body)
            return True
        live = await self._api.get(ref_to(PERSISTENT_VOLUME_CLAIMS, body))
        return not stateful_plan.is_stale_claim(live, pod)

    async def _delete_pod(self, owner: JsonObject, pod: JsonObject) -> None:
        name = name_of(pod)
        if await delete_if_there(self._api, ref_to(PODS, pod), DeleteOptions(uid=uid_of(pod))):
            kind = f"StatefulSet {name_of(owner)}"
            text = f"delete Pod {name} in {kind} successful"
            self._recorder.normal(owner, "SuccessfulDelete", text)

    async def _assign_claims(self, owner: JsonObject, pods: Sequence[JsonObject]) -> None:
        """Set the ownerReferences of PVCs according to the retention policy."""
        namespace = namespace_of(owner)
        for pod in pods:
            ordinal = stateful_plan.ordinal_of(owner, pod)
            assert ordinal is not None, "pods without an ordinal were filtered out"
            for template in stateful_plan.claim_templates(owner):
                own = name_of(template)
                name = stateful_plan.claim_name(owner, own, ordinal)
                claim = self._claims.get(f"{namespace}/{name}")
                owners = claim and stateful_plan.claim_owners(owner, pod, claim)
                if claim is None or owners is None:
                    continue
                metadata = {
                    "uid": uid_of(claim),
                    "resourceVersion": string_at(claim, "metadata", "resourceVersion"),
                    "ownerReferences": owners,
                }
                ref = ref_to(PERSISTENT_VOLUME_CLAIMS, claim)
                await self._api.patch(ref, {"metadata": metadata}, kind=PatchKind.MERGE)
