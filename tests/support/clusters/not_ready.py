"""A running cluster of three whose first member cannot join."""

from collections.abc import Iterator
from contextlib import contextmanager

from kvstore.testing import Cluster, wait_until


@contextmanager
def first_member_restarted_without_peers() -> Iterator[Cluster]:
    """Yield the cluster; the key `before` is on all members."""
    with Cluster(3) as cluster:
        first, *others = cluster.members
        with first.client() as client:
            client.put("before", "restart")
        first.stop()
        cluster.partition(first, others)
        first.start()
        wait_until(lambda: first.status() is not None, what="its status", timeout_s=60)
        cluster.leader(other_than=first)
        yield cluster
