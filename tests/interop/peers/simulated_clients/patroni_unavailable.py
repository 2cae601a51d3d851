"""Patroni 4.0.5 takes a member's `Unavailable` for the loss of its lock (patroni#3407)."""

import contextlib
import time

import etcd
from patroni.dcs.etcd3 import Etcd3
from patroni.exceptions import DCSError
from patroni.postgresql.mpp import get_mpp

SETTINGS = {"scope": "db", "name": "a", "ttl": 30, "loop_wait": 10, "retry_timeout": 10}


def test_the_only_node_keeps_its_lock(world):
    def node():
        with contextlib.suppress(DCSError, etcd.EtcdException):
            store = Etcd3({**SETTINGS, "hosts": list(world.endpoints)}, get_mpp({}))
            if not store.attempt_to_acquire_leader():
                return
            for _ in range(3):
                time.sleep(SETTINGS["loop_wait"])
                state = store.get_cluster()
                if state.leader and not store.update_leader(state, None):
                    changes = list(world.history("/service/db/leader"))
                    assert len(changes) > 1, "told that it lost a lock that it holds"

    world.run(node)
