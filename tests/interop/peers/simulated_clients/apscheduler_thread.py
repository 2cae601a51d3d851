"""APScheduler 3.11.4: one failed read of the next run time ends the scheduler's thread."""

import contextlib
import time

import etcd3
from apscheduler.jobstores.etcd import EtcdJobStore
from apscheduler.schedulers.background import BackgroundScheduler


def test_the_scheduler_outlives_a_timeout(world):
    def service():
        store = EtcdJobStore(client=etcd3.client(*world.endpoints[0].split(":"), timeout=5))
        scheduler = BackgroundScheduler(jobstores={"default": store}, timezone="UTC")
        scheduler.start()
        with contextlib.suppress(etcd3.Etcd3Exception):
            scheduler.add_job("builtins:int", "interval", minutes=10)
        time.sleep(30)

    world.run(service)
