"""The scheduling queue: ordering, parking and backoff."""

from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.scheduler.queue import SchedulingQueue
from tests.support.controllers.objects import pod


def name(taken: JsonObject | None) -> str | None:
    return None if taken is None else taken["metadata"]["name"]


def test_pods_are_ordered_by_priority_then_arrival() -> None:
    queue = SchedulingQueue()
    queue.put(pod("a"), 0)
    queue.put(pod("b"), 1)
    queue.put(pod("vip", priority=10), 2)
    assert [name(queue.take(3)) for _ in range(4)] == ["vip", "a", "b", None]


def test_a_pod_that_found_no_node_waits_for_a_change_and_then_for_its_backoff() -> None:
    queue = SchedulingQueue()
    queue.put(pod("a"), 0)
    assert name(queue.take(0)) == "a"
    queue.park("default/a", 0)
    assert queue.take(100) is None
    queue.park("default/a", 100)
    queue.changed(100.5)
    assert queue.take(100.5) is None
    assert queue.next_due() == 101
    assert name(queue.take(101)) == "a"


def test_a_change_during_the_decision_counts() -> None:
    queue = SchedulingQueue()
    queue.put(pod("a"), 0)
    queue.take(0)
    queue.changed(0)
    queue.park("default/a", 0)
    assert name(queue.take(1)) == "a"


def test_the_backoff_doubles_up_to_ten_seconds() -> None:
    queue = SchedulingQueue()
    queue.put(pod("a"), 0)
    now, waits = 0.0, []
    for _ in range(6):
        assert queue.take(now) is not None
        queue.park("default/a", now)
        queue.changed(now)
        due = queue.next_due()
        assert due is not None
        waits.append(due - now)
        now = due
    assert waits == [1, 2, 4, 8, 10, 10]


def test_a_parked_pod_is_retried_after_five_minutes_without_an_event() -> None:
    queue = SchedulingQueue()
    queue.put(pod("a"), 0)
    queue.take(0)
    queue.park("default/a", 0)
    assert queue.next_due() == 300
    assert name(queue.take(300)) == "a"


def test_a_removed_pod_is_never_popped_and_its_name_can_be_reused() -> None:
    queue = SchedulingQueue()
    queue.put(pod("a"), 0)
    queue.take(0)
    queue.remove("default/a")
    assert queue.take(0) is None
    queue.put(pod("a"), 1)
    assert name(queue.take(1)) == "a"
