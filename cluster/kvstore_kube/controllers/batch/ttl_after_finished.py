"""The TTL-after-finished controller."""

from kvstore_kube.controllers.batch import cron_plan
from kvstore_kube.informer.api import DeleteOptions, delete_if_there, ref_to
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import JOBS
from kvstore_kube.kube_api.accessors import is_deleting, uid_of
from kvstore_kube.kube_api.objects import integer_at


class TtlAfterFinishedController(Controller):
    """Deletes finished Jobs whose `ttlSecondsAfterFinished` has expired."""

    name = "ttl-after-finished"

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._jobs = environment.informers.store(JOBS)
        self.follow(environment.informers, JOBS)

    async def reconcile(self, key: str) -> None:
        """Delete the Job with foreground propagation if its TTL has expired."""
        job = self._jobs.get(key)
        if job is None or is_deleting(job):
            return
        ended = cron_plan.finished_at(job)
        ttl_s = integer_at(job, "spec", "ttlSecondsAfterFinished", default=-1)
        if ended is None or ttl_s < 0:
            return
        now = self.clock.unix()
        if ended + ttl_s > now:
            self.enqueue_after(key, ended + ttl_s - now)
            return
        options = DeleteOptions(uid=uid_of(job), propagation="Foreground")
        await delete_if_there(self._api, ref_to(JOBS, job), options)
