"""Which requests have a deadline, and what becomes of a write that misses it."""

import asyncio
from typing import Any

import pytest

from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.concurrency import retrying, uninterrupted
from kvstore_kube.apiserver.request.deadline import timeout_of
from kvstore_kube.apiserver.request.info import read
from kvstore_kube.apiserver.request.user import LOOPBACK_USER
from kvstore_kube.apiserver.storage.store import Modified, Stored
from kvstore_kube.informer.resources import NODES
from tests.support.kube.rights import Rights

PODS = "/api/v1/namespaces/a/pods"


@pytest.mark.parametrize(
    ("path", "query", "timeout_s"),
    [
        (PODS, {}, 60),
        ("/version", {"timeout": "32s"}, 32),
        (PODS, {"timeout": "2m"}, 60),
        (PODS, {"timeout": "0s"}, 60),
        (PODS, {"timeout": "-1s"}, 60),
        (f"{PODS}/log", {}, 60),
        (PODS, {"watch": "1", "timeout": "nonsense"}, None),
        *(
            (f"{PODS}/p/{subresource}", {}, None)
            for subresource in ("log", "exec", "attach", "portforward", "proxy")
        ),
    ],
)
def test_the_timeout_of_a_request(path: str, query: dict[str, str], timeout_s: int | None) -> None:
    assert timeout_of(read("GET", path, query), query, 60) == timeout_s


def call_for(rights: Rights) -> RegistryCall:
    return RegistryCall(context=rights.context(), resource=NODES, user=LOOPBACK_USER, name="n")


async def test_a_write_that_has_begun_outlives_its_request() -> None:
    call, begun, may_end, ended = call_for(Rights()), asyncio.Event(), asyncio.Event(), []

    async def write() -> None:
        begun.set()
        await may_end.wait()
        ended.append(True)

    async with asyncio.TaskGroup() as tasks:
        call.context.tasks = tasks
        request = tasks.create_task(uninterrupted(call, write))
        await begun.wait()
        request.cancel()
        await asyncio.wait([request])
        may_end.set()
    assert ended


async def test_concurrent_writers_all_succeed_in_few_attempts() -> None:
    rights, attempts = Rights(), []
    rights.put("minions/n", {"metadata": {}})
    call = call_for(rights)

    async def attempt(current: Stored, **_: Any) -> bool:
        attempts.append(current)
        await asyncio.sleep(0)
        if (latest := await rights.get(call.key)) != current:
            raise Modified(latest)
        rights.put("minions/n", {"metadata": {}})
        return True

    assert all(await asyncio.gather(*(retrying(call, attempt) for _ in range(50))))
    assert len(attempts) <= 100
    assert not call.context.retry_locks
