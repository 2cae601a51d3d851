"""The scheduling loop."""

import asyncio

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import NODES, PODS
from kvstore_kube.kube_api.selectors import LabelSelector, Operator, Requirement
from kvstore_kube.scheduler.node_info import NodeInfo
from kvstore_kube.scheduler.pod_info import PodInfo
from kvstore_kube.scheduler.scheduler import Scheduler
from tests.support.controllers.fake_api import FakeApi, SettableClock
from tests.support.controllers.objects import node, pod
from tests.support.controllers.world import CountingEntropy, LateInformers, SilentRecorder

WAITING = 50

WORDS = st.sampled_from(["a", "b", "c"])
LABELS = st.dictionaries(WORDS, WORDS)
REQUIREMENTS = st.builds(
    lambda key, operator, values: Requirement(key, operator, tuple(sorted(values))),
    WORDS,
    st.sampled_from([Operator.IN, Operator.NOT_IN, Operator.EXISTS, Operator.DOES_NOT_EXIST]),
    st.sets(WORDS, min_size=1),
)


def test_a_long_queue_does_not_starve_other_tasks() -> None:
    """One such task renews the leader election lease."""

    async def scenario() -> int:
        clock = SettableClock()
        api = FakeApi(clock)
        informers = LateInformers(api)
        recorder = SilentRecorder()
        scheduler = Scheduler(Environment(api, informers, recorder, clock, CountingEntropy()))
        api.put(NODES, node("n"))
        for number in range(WAITING):
            api.put(PODS, pod(f"p{number}"))
        informers.relist()
        running = asyncio.create_task(scheduler.run())
        iterations = 0
        while not all("nodeName" in obj["spec"] for obj in api.objects(PODS)):
            await asyncio.sleep(0)
            iterations += 1
        running.cancel()
        return iterations

    assert asyncio.run(scenario()) >= WAITING


@pytest.mark.slow
@given(
    st.lists(st.tuples(WORDS, LABELS)),
    st.lists(REQUIREMENTS).map(lambda found: LabelSelector(tuple(found))),
)
def test_the_pods_that_a_selector_matches_are_found_by_its_values(
    pods: list[tuple[str, dict[str, str]]], selector: LabelSelector
) -> None:
    placed = [
        PodInfo(pod(f"p{number}", namespace=namespace, labels=labels), "n")
        for number, (namespace, labels) in enumerate(pods)
    ]
    found = NodeInfo(node("n"), tuple(placed)).pods_like("a", selector)
    matching = [
        info.uid for info in placed if info.namespace == "a" and selector.matches(info.labels)
    ]
    assert sorted(info.uid for info in found if selector.matches(info.labels)) == sorted(matching)
