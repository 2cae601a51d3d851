"""Clients and their connections take turns by cost."""

from collections import Counter
from random import Random

import pytest

from kvstore.base.fair_queue import FairQueue, Requester


def shares(costs, pops=4000):
    """Return each requester's share of the cost, if all always have 16 items of their own cost."""
    queue, spent = FairQueue(), Counter()
    for requester in list(costs) * 16:
        queue.add(requester, None)
    for _ in range(pops):
        requester, _ = queue.pop(0.0)
        queue.charge(requester, costs[requester])
        spent[requester] += costs[requester]
        queue.add(requester, None)
    return [spent[requester] / spent.total() for requester in costs]


@pytest.mark.parametrize("other_client", ["a", "b"])
def test_costly_items_get_no_larger_share_than_cheap_ones(other_client):
    costs = {Requester("a", 1): 5.0, Requester(other_client, 2): 0.1}
    assert shares(costs) == pytest.approx([0.5, 0.5], abs=0.02)


def test_more_connections_give_a_client_no_larger_share():
    costs = {Requester("polite", 0): 1.0} | {Requester("many", n): 1.0 for n in range(1, 11)}
    assert shares(costs) == pytest.approx([0.5, *[0.05] * 10], abs=0.01)


def test_a_newcomer_waits_for_one_turn_of_a_long_queue():
    queue = FairQueue()
    for number in range(100):
        queue.add(Requester("flood", 1), number)
    queue.add(Requester("polite", 2), "polite")
    assert [queue.pop()[1] for _ in range(3)] == [0, "polite", 1]


def test_every_item_comes_once_and_in_the_order_of_its_requester():
    rng, queue, model = Random(1), FairQueue(), {}
    for number in range(5000):
        requester = Requester(rng.randrange(3), rng.randrange(4))
        if len(queue) and rng.random() < 0.5:
            requester, item = queue.pop(rng.choice((0.0, 0.3, 1.0, 100.0)))
            assert item == model[requester].pop(0)
        elif rng.random() < 0.2:
            queue.charge(requester, rng.random())
        else:
            queue.add(requester, number)
            model.setdefault(requester, []).append(number)
        assert len(queue) == sum(map(len, model.values()))
        assert queue.requesters == sum(map(bool, model.values()))


def test_requesters_that_have_left_are_forgotten():
    queue = FairQueue()
    for number in range(2000):
        queue.add(Requester(number % 2 and number, number), None)
        queue.pop(3.0)
    assert sum(1 + len(client.connections) for client in queue._clients.values()) < 50
