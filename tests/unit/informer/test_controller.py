"""A controller keeps retrying failed keys."""

from kvstore_kube.informer.api import Unreachable
from kvstore_kube.informer.controller import Controller
from tests.support.controllers.fake_api import SettableClock


class Failing(Controller):
    name = "failing"

    async def reconcile(self, key: str) -> None:
        raise Unreachable(key)


def test_a_key_that_keeps_failing_is_still_retried() -> None:
    clock = SettableClock()
    controller = Failing(clock)
    controller.enqueue("a")
    for _ in range(40):
        assert controller.queue.take(clock.now) == "a"
        controller.reconciled("a", Unreachable("a"))
        due = controller.queue.next_due()
        assert due is not None
        assert due - clock.now <= 1000
        clock.now = due
    assert controller.queue.take(clock.now) == "a"
    controller.reconciled("a", None)
    assert controller.queue.next_due() is None
