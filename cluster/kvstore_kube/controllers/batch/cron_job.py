"""The CronJob controller."""

from collections.abc import Sequence

from kvstore_kube.controllers.batch import cron_plan
from kvstore_kube.controllers.batch.job_plan import is_over
from kvstore_kube.controllers.common.ownership import controller_ref, controller_uids, owner_key
from kvstore_kube.controllers.common.pod_owner import is_namespace_terminating
from kvstore_kube.informer.api import (
    ApiError,
    DeleteOptions,
    Ref,
    delete_if_there,
    get_if_there,
    is_already_exists,
    ref_to,
    update_status,
)
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import CRON_JOBS, JOBS
from kvstore_kube.informer.store import Change
from kvstore_kube.kube_api.accessors import is_deleting, name_of, namespace_of, uid_of
from kvstore_kube.kube_api.cron_schedule import BadSchedule, Schedule
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, string_at
from kvstore_kube.kube_api.times import timestamp

_TIMER_SLACK_S = 0.1
"""Added to the requeue delay: a timer that fires slightly early would find nothing due."""


class CronJobController(Controller):
    """Creates Jobs on schedule, and prunes finished ones."""

    name = "cronjob"
    workers = 5

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._recorder = environment.recorder
        self._cron_jobs = environment.informers.store(CRON_JOBS)
        self._jobs = environment.informers.store(JOBS)
        self._jobs.add_index("controller", controller_uids)
        self.follow(environment.informers, CRON_JOBS)
        environment.informers.subscribe(JOBS, self._job_changed)

    async def reconcile(self, key: str) -> None:
        """Create the due Job, update the status, prune old Jobs, and schedule the next sync."""
        cron_job = self._cron_jobs.get(key)
        if cron_job is None or is_deleting(cron_job):
            return
        jobs = await self._jobs_of(cron_job)
        last: float | None = None
        if member(cron_job, "spec", "suspend") is not True:
            try:
                schedule = cron_plan.schedule_of(cron_job)
            except BadSchedule as error:
                self._recorder.warning(cron_job, "UnparseableSchedule", str(error))
                return
            now = self.clock.unix()
            due = cron_plan.due(cron_job, schedule, now=now)
            if due.next_at is not None:
                self.enqueue_after(key, due.next_at - now + _TIMER_SLACK_S)
            if due.at is not None:
                last, jobs = await self._run(cron_job, schedule, due, jobs)
        await self._write_status(cron_job, jobs, last)
        # Prune last: a Job deleted before the status records its time would be created again.
        for job in cron_plan.surplus(cron_job, jobs):
            await self._delete(job)

    async def _jobs_of(self, cron_job: JsonObject) -> list[JsonObject]:
        """Return the CronJob's Jobs, including those not yet in the informer cache."""
        jobs = self._jobs.by_index("controller", uid_of(cron_job))
        known = {uid_of(job) for job in jobs}
        for reference in list_at(cron_job, "status", "active"):
            if string_at(reference, "uid") not in known:
                namespace = string_at(reference, "namespace")
                live = await get_if_there(
                    self._api, Ref(JOBS, namespace, string_at(reference, "name"))
                )
                if live is not None and uid_of(live) == string_at(reference, "uid"):
                    jobs = [*jobs, live]
        return jobs

    async def _run(
        self,
        cron_job: JsonObject,
        schedule: Schedule,
        due: cron_plan.Due,
        jobs: list[JsonObject],
    ) -> tuple[float | None, list[JsonObject]]:
        """Start the Job that is due. Return its scheduled time (None if skipped) and all Jobs."""
        assert due.at is not None, "something is due"
        if due.missed > cron_plan.MISSED_MAX:
            text = f"too many missed start times: {due.missed} or more; check the clock"
            self._recorder.warning(cron_job, "TooManyMissedTimes", text)
        if due.is_too_late:
            text = f"Missed scheduled time to start a job: {timestamp(due.at)}"
            self._recorder.warning(cron_job, "MissSchedule", text)
            return None, jobs
        policy = string_at(cron_job, "spec", "concurrencyPolicy")
        if policy in ("Forbid", "Replace"):
            # The cache may lack the latest Job, and these policies forbid concurrent runs.
            listed = await self._api.list(JOBS, namespace=namespace_of(cron_job))
            jobs = [job for job in listed.items if uid_of(cron_job) in controller_uids(job)]
        name = cron_plan.job_name(cron_job, due.at)
        if any(name_of(job) == name for job in jobs):
            return due.at, jobs
        active = [job for job in jobs if not is_over(job)]
        if active and policy == "Forbid":
            text = "Not starting job because prior execution is running and concurrency policy is"
            self._recorder.normal(cron_job, "JobAlreadyActive", f"{text} Forbid")
            return None, jobs
        if policy == "Replace":
            for job in active:
                await self._delete(job)
            jobs = [job for job in jobs if is_over(job)]
        created = await self._create(cron_job, cron_plan.job_of(cron_job, due.at, schedule.zone))
        return due.at, [*jobs, *([created] if created is not None else [])]

    async def _create(self, cron_job: JsonObject, body: JsonObject) -> JsonObject | None:
        metadata = {**body["metadata"], "ownerReferences": [controller_ref(cron_job)]}
        name = name_of(body)
        try:
            created = await self._api.create(JOBS, {**body, "metadata": metadata})
        except ApiError as error:
            if is_namespace_terminating(error):
                return None
            if is_already_exists(error):
                return await get_if_there(self._api, ref_to(JOBS, body))
            self._recorder.warning(cron_job, "FailedCreate", f"Error creating job: {error.message}")
            raise
        self._recorder.normal(cron_job, "SuccessfulCreate", f"Created job {name}")
        return created

    async def _delete(self, job: JsonObject) -> None:
        options = DeleteOptions(uid=uid_of(job), propagation="Background")
        await delete_if_there(self._api, ref_to(JOBS, job), options)

    async def _write_status(
        self, cron_job: JsonObject, jobs: Sequence[JsonObject], last: float | None
    ) -> None:
        stamp = timestamp(last) if last is not None else ""
        ours = [job for job in jobs if uid_of(cron_job) in controller_uids(job)]
        wanted = cron_plan.status(cron_job, ours, last, stamp)
        await update_status(self._api, CRON_JOBS, cron_job, wanted)

    def _job_changed(self, change: Change) -> None:
        key = owner_key(change.object, CRON_JOBS.kind)
        if key is not None:
            self.enqueue(key)
