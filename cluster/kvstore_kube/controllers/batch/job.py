"""The Job controller."""

from collections.abc import Iterable, Sequence

from kvstore_kube.controllers.batch import job_plan, job_status
from kvstore_kube.controllers.batch.job_plan import FINALIZER, JobFailure
from kvstore_kube.controllers.batch.job_policy import is_ignored
from kvstore_kube.controllers.common.ownership import controller_of, owner_key
from kvstore_kube.controllers.common.pod_owner import Failure, PodOwnerController
from kvstore_kube.controllers.common.pod_state import is_active
from kvstore_kube.informer.api import Ignoring, PatchKind, is_not_found, ref_to
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import JOBS, PODS
from kvstore_kube.informer.store import Change, split_key
from kvstore_kube.kube_api.accessors import (
    finalizers_of,
    has_condition,
    is_deleting,
    namespace_of,
    uid_of,
)
from kvstore_kube.kube_api.objects import JsonObject, object_at, string_at

JOB_CONTROLLER = "kubernetes.io/job-controller"


class JobController(PodOwnerController):
    """Runs Jobs to completion, counting each terminated pod exactly once.

    The queue key `NAMESPACE/` stands for orphaned pods that still have the tracking finalizer.
    """

    pod_finalizer = FINALIZER

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment, JOBS)

    async def reconcile(self, key: str) -> None:
        """Release counted pods, create and delete pods, and write the status."""
        job = self._owners.get(key)
        if job is None:
            self._expectations.forget(key)
            await self._release(self._orphans(key))
            return
        if string_at(job, "spec", "managedBy") not in ("", JOB_CONTROLLER):
            return  # another controller manages it
        pods = await self.claimed(job)
        if job_plan.is_over(job):
            await self._release(pods)
            return
        now = self.clock.unix()
        seen = {**job, "status": job_status.with_uncounted(job, pods)}
        ended = job_plan.counts(seen)
        failing = job_plan.why_failing(job, pods, ended, now=now)
        is_ending = failing is not None or job_plan.is_done(seen, ended, active=1)
        await self._release(
            pod
            for pod in self._counted(job, pods)
            if is_ending or not job_plan.holds_failure_count(job, pods, pod, ended)
        )
        failure: Failure | None = None
        if self.expectations_met(key) and not is_deleting(job):
            failure = await self._act(key, seen, pods, failing)
        await self._write_status(job, pods, failing)
        due = job_plan.deadline(job)
        if due is not None and failing is None:
            self.enqueue_after(key, max(due - now, 0.0))
        if failure is not None:
            raise failure.error

    def _counted(self, job: JsonObject, pods: Sequence[JsonObject]) -> list[JsonObject]:
        """Return the pods to release: those in the stored status, and those that do not count."""
        listed = {uid for uids in job_plan.uncounted(job).values() for uid in uids}
        return [pod for pod in pods if uid_of(pod) in listed or is_ignored(job, pod)]

    async def _act(
        self, key: str, job: JsonObject, pods: Sequence[JsonObject], failing: JobFailure | None
    ) -> Failure | None:
        active = [pod for pod in pods if is_active(pod)]
        ended = job_plan.counts(job)
        if failing is not None:
            return await self.delete_pods(key, job, active) if active else None
        if job_plan.is_done(job, ended, len(active)):
            return await self._delete_excess(key, job, active)
        now = self.clock.unix()
        plan = job_plan.plan(job, pods, ended, now=now)
        if plan.requeue_at is not None:
            self.enqueue_after(key, plan.requeue_at - now)
        if plan.delete:
            return await self._delete_excess(key, job, plan.delete)
        if plan.create:
            wanted = [
                job_plan.pod_of(job, index, job_plan.failures_of(job, pods, index))
                for index in plan.create
            ]
            return await self.create_pods(key, job, wanted)
        return None

    async def _delete_excess(
        self, key: str, job: JsonObject, pods: Sequence[JsonObject]
    ) -> Failure | None:
        """Delete excess pods without counting them as failed."""
        if not pods:
            return None
        await self._release(pods)
        return await self.delete_pods(key, job, pods)

    async def _release(self, pods: Iterable[JsonObject]) -> None:
        """Remove the tracking finalizer from pods."""
        for pod in pods:
            if not job_plan.is_tracked(pod):
                continue
            kept = [finalizer for finalizer in finalizers_of(pod) if finalizer != FINALIZER]
            metadata = {
                "uid": uid_of(pod),
                "resourceVersion": string_at(pod, "metadata", "resourceVersion"),
                "finalizers": kept,
            }
            with Ignoring(is_not_found):
                await self._api.patch(
                    ref_to(PODS, pod), {"metadata": metadata}, kind=PatchKind.MERGE
                )

    def _orphans(self, key: str) -> list[JsonObject]:
        namespace, name = split_key(key)
        wanted = key if name else None
        pods = self._pods.in_namespace(namespace)
        return [pod for pod in pods if owner_key(pod, JOBS.kind) == wanted]

    def _pod_changed(self, change: Change) -> None:
        super()._pod_changed(change)
        pod = change.new
        if pod is not None and controller_of(pod) is None and job_plan.is_tracked(pod):
            self.enqueue(f"{namespace_of(pod)}/")

    async def _write_status(
        self, job: JsonObject, pods: Sequence[JsonObject], failing: JobFailure | None
    ) -> None:
        wanted = job_status.status(job, pods, failing, now=self.clock.unix())
        if wanted == object_at(job, "status"):
            return
        written = await self._api.update(JOBS, {**job, "status": wanted}, subresource="status")
        if has_condition(written, "Complete"):
            self._recorder.normal(job, "Completed", "Job completed")
        elif has_condition(written, "Failed") and failing is not None:
            self._recorder.warning(job, failing.reason, failing.message)
