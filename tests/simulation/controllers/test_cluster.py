"""The simulated control plane: each fault does what it says, and the test itself suffers none."""

import asyncio
import time
from dataclasses import replace
from functools import partial
from itertools import pairwise

import pytest
from aiohttp import ClientSession, web

from kvstore.simulation import Fault, simulate
from kvstore_kube.apiserver.crd_controller import DEFINITIONS
from kvstore_kube.controllers.catalogue import UnknownControllers
from kvstore_kube.informer.api import ApiError, Ref, Unreachable
from kvstore_kube.informer.http_api import HttpApi
from kvstore_kube.informer.resources import CONFIG_MAPS, LEASES, resource
from kvstore_kube.kube_api.crd.status import is_established
from kvstore_kube.simulation import start_cluster
from tests.simulation.controllers import built_in
from tests.simulation.controllers.mistakes import child_of
from tests.simulation.controllers.operator import (
    WIDGET_CRD,
    WIDGETS,
    WidgetController,
    main,
    widget,
    widget_ref,
)

pytestmark = pytest.mark.slow


def passes(test, plan=0, **options):
    run = simulate(test, plan, members=1, **options)
    if run.error is not None:
        raise run.error
    return "\n".join(str(entry) for entry in run.timeline if not entry.is_background)


def config_map(name):
    return {"metadata": {"namespace": "default", "name": name}}


def test_the_cluster_is_of_the_chosen_release():
    async def test(world):
        kube = await start_cluster(world, controllers="", version="1.35")
        assert (await kube.api.version())["minor"] == "35"

    passes(test)


class Observer(WidgetController):
    def __init__(self, api, informers, *, seen):
        super().__init__(api, informers)
        self.seen = seen
        informers.subscribe(CONFIG_MAPS, lambda change: seen.append("config map"))

    async def reconcile(self, key):
        self.seen.append(key)


@pytest.mark.parametrize(
    ("fault", "outcome", "at_once", "in_the_end"),
    [
        ("lose_request@1.1", Unreachable, False, False),
        ("lose_response@1.1/1", Unreachable, True, True),
        ("delay_request@1.1/5", ApiError, False, True),
    ],
)
def test_the_fate_of_a_request(fault, outcome, at_once, in_the_end):
    async def test(world):
        kube = await start_cluster(world, controllers="")

        async def create():
            async with HttpApi(kube.connection, field_manager="m") as api:
                with pytest.raises(outcome):
                    await api.create(CONFIG_MAPS, config_map("a"))

        await world.start(create)
        assert bool(kube.objects(CONFIG_MAPS)) == at_once
        await world.heal()
        assert bool(kube.objects(CONFIG_MAPS)) == in_the_end

    assert "w1.1         create configmaps/a -n default" in passes(test, f"1 {fault}")


@pytest.mark.parametrize(
    ("fault", "keys", "line"),
    [
        ("stall_watch", {"default/a", "default/b"}, "sees DELETED widgets/a"),
        ("expire_watch", {"default/b"}, "sees its watch of widgets fail: 410 Expired"),
    ],
)
def test_only_the_watch_of_the_triggers_resource_is_stale(fault, keys, line):
    async def test(world):
        seen = []
        kube = await start_cluster(world, crds=[WIDGET_CRD], controllers="")
        kube.start(partial(main, partial(Observer, seen=seen), kube.kubeconfig))
        await asyncio.sleep(0.5)
        for name in "ab":
            await kube.api.create(WIDGETS, widget(name))
        await kube.api.delete(widget_ref("a"))
        await kube.api.create(CONFIG_MAPS, config_map("a"))
        await asyncio.sleep(1)
        assert seen == ["config map"]
        await kube.until(lambda: "default/b" in seen)
        assert set(seen[1:]) == keys
        assert [change.new is None for change in kube.history(WIDGETS)] == [False, False, True]

    calm = simulate(test, members=1).timeline
    trigger = next(entry.actor for entry in calm if entry.text == "get widgets")
    assert line in passes(test, f"0 {fault}@{trigger.removeprefix('w')}/3")


@pytest.mark.parametrize("fault", [Fault.KILL_API_SERVER, Fault.POWER_CUT, Fault.PAUSE_MEMBER])
def test_the_tests_own_request_waits_for_the_end_of_an_outage(fault):
    async def test(world):
        kube = await start_cluster(world, crds=[WIDGET_CRD], controllers="")
        world.inject(fault, duration=11)
        created = await kube.api.create(WIDGETS, widget("a"))
        assert world.now > 11
        assert kube.get(widget_ref("a")) == created

    passes(test)


def test_a_paused_leader_is_replaced_and_then_restarted():
    async def test(world):
        kube = await start_cluster(world, crds=[WIDGET_CRD], controllers="")
        program = partial(main, partial(Observer, seen=[]), kube.kubeconfig, elects=True)
        first = kube.start(program, name="first")
        await kube.until(lambda: kube.get(Ref(LEASES, "kube-system", "operator")))
        kube.start(program, name="second")
        world.inject(Fault.PAUSE_WORKER, worker=first, duration=20)
        await kube.until(lambda: len(first.incarnations) == 2)
        holders = [change.new["spec"]["holderIdentity"] for change in kube.history(LEASES)]
        [(before, after)] = [pair for pair in pairwise(holders) if pair[0] != pair[1]]
        assert (before.partition("_")[0], after.partition("_")[0]) == ("first", "second")

    assert "exits with LeadershipLost, and is restarted" in passes(test)


def test_an_exception_in_reconcile_is_shown_and_a_failed_assertion_fails_the_test():
    class Broken(WidgetController):
        async def reconcile(self, key):
            assert self.queue.failures(key) == 0, "the second call"
            raise KeyError(object())

    async def test(world):
        kube = await start_cluster(world, crds=[WIDGET_CRD], controllers="")
        kube.start(partial(main, Broken, kube.kubeconfig))
        await kube.api.create(WIDGETS, widget("a"))
        await asyncio.sleep(1)

    run = simulate(test, members=1)
    assert "the second call" in str(run.error)
    shown = "reconcile of default/a failed: KeyError(<object object>)"
    assert shown in [entry.text for entry in run.timeline]


def test_until_does_not_count_the_time_of_a_fault():
    async def test(world):
        kube = await start_cluster(world, controllers="")
        world.inject(Fault.COMPACT, duration=2)
        with pytest.raises(AssertionError, match=r"test_cluster.py:\d+ is still \[\] after 1 "):
            await kube.until(lambda: kube.objects(CONFIG_MAPS), timeout=1)
        assert 3 < world.now < 4
        assert await kube.until(partial(kube.api.list, CONFIG_MAPS), stable_for=0.2)

    passes(test)


def test_a_worker_serves_an_admission_webhook():
    async def review(request):
        uid = (await request.json())["request"]["uid"]
        response = {"uid": uid, "allowed": False, "status": {"message": "not today"}}
        head = {"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview"}
        return web.json_response(head | {"response": response})

    async def serve():
        runner = web.ServerRunner(web.Server(review))
        await runner.setup()
        await web.TCPSite(runner, "hook.invalid", 443).start()
        await asyncio.Event().wait()

    async def test(world):
        kube = await start_cluster(world, controllers="")
        kube.start(serve)
        rule = {"apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"]}
        hook = {
            "name": "hook.example.com",
            "clientConfig": {"url": "https://hook.invalid/"},
            "rules": [rule | {"operations": ["CREATE"]}],
            "matchConditions": [{"name": "a", "expression": "object.metadata.name == 'a'"}],
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
        }
        hooks = resource("admissionregistration.k8s.io/v1", "validatingwebhookconfigurations")
        await kube.api.create(hooks, {"metadata": {"name": "hook"}, "webhooks": [hook]})
        await asyncio.sleep(0.1)
        await kube.api.create(CONFIG_MAPS, config_map("b"))
        with pytest.raises(ApiError, match="not today"):
            await kube.api.create(CONFIG_MAPS, config_map("a"))

    assert passes(test) == passes(test)


def test_misuse_is_explained():
    async def test(world):
        with pytest.raises(ValueError, match="needs an API server"):
            world.inject(Fault.KILL_API_SERVER)
        with pytest.raises(UnknownControllers, match="known: cronjob"):
            await start_cluster(world, controllers="gc")
        with pytest.raises(TypeError, match="controllers is a text"):
            await start_cluster(world, controllers=["job"])
        with pytest.raises(TypeError, match=r"pass \[crd\]"):
            await start_cluster(world, crds=WIDGET_CRD)
        kube = await start_cluster(world, controllers="")
        with pytest.raises(TypeError, match="pass a Resource"):
            kube.objects("configmaps")
        with pytest.raises(TypeError, match="returns a generator"):
            await kube.until(lambda: (False for _ in kube.objects(CONFIG_MAPS)))
        with pytest.raises(RuntimeError, match="has a cluster already"):
            await start_cluster(world)
        with pytest.raises(TypeError, match="pass a function"):
            kube.start(main(Observer, kube.kubeconfig))
        await world.run(kube.api.list(CONFIG_MAPS))

    assert "the test's own client" in str(simulate(test, members=1).error)


def test_the_digest_covers_bodies():
    async def test(value, world):
        kube = await start_cluster(world, controllers="")
        with pytest.raises(ApiError):  # so the store does not see the value
            await kube.api.update(CONFIG_MAPS, config_map("a") | {"data": {"k": value}})

    first, second = (simulate(partial(test, value), members=1) for value in "ab")
    assert list(map(str, first.timeline)) == list(map(str, second.timeline))
    assert first.digest != second.digest


def test_the_built_in_controllers_read_no_real_clock():
    passes(built_in.deployment, detect_real_clocks=True)


# --- what the simulation has found in the control plane


@pytest.mark.parametrize("life_s", [0, 1], ids=["never seen", "seen"])
def test_the_children_of_an_owner_of_a_new_kind_are_collected_at_once(life_s):
    async def test(world):
        kube = await start_cluster(world)
        await asyncio.sleep(1)
        await kube.define(WIDGET_CRD)
        owner = await kube.api.create(WIDGETS, widget("a"))
        await kube.api.create(CONFIG_MAPS, child_of(owner, name="a"))
        await asyncio.sleep(life_s)
        await kube.api.delete(widget_ref("a"))
        await kube.until(lambda: not kube.objects(CONFIG_MAPS), timeout=2)

    passes(test)


def test_the_api_server_survives_an_outage_of_the_store_while_it_establishes_a_crd():
    async def test(world):
        kube = await start_cluster(world, controllers="")
        await kube.api.create(DEFINITIONS, WIDGET_CRD)
        world.inject(Fault.PAUSE_MEMBER, duration=12)
        assert not is_established(*kube.objects(DEFINITIONS))
        await kube.until(lambda: is_established(*kube.objects(DEFINITIONS)))

    assert "exits" not in passes(test)


def test_the_api_server_survives_an_outage_of_the_store_while_it_probes_an_api_service():
    services = resource("apiregistration.k8s.io/v1", "apiservices")
    spec = {"group": "a.example", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1}
    spec["service"] = {"namespace": "default", "name": "missing"}

    async def test(world):
        kube = await start_cluster(world, controllers="")

        def is_probed():
            return any(
                service.get("status", {}).get("conditions")
                for service in kube.objects(services)
                if "service" in service["spec"]
            )

        await kube.api.create(services, {"metadata": {"name": "v1.a.example"}, "spec": spec})
        world.inject(Fault.PAUSE_MEMBER, duration=12)
        assert not is_probed()
        await kube.until(is_probed)

    assert "exits" not in passes(test)


def test_a_misspelled_resource_is_an_error_rather_than_empty():
    async def test(world):
        kube = await start_cluster(world, crds=[WIDGET_CRD], controllers="")
        assert kube.objects(WIDGETS) == []
        for known in (WIDGETS, CONFIG_MAPS):
            with pytest.raises(AssertionError, match="has no resource 'wigdets'"):
                kube.objects(replace(known, plural="wigdets"))

    passes(test)


def test_without_a_store_the_server_is_alive_but_not_ready():
    async def test(world):
        kube = await start_cluster(world, controllers="")

        async def probe():
            async with ClientSession(kube.connection.server) as http:
                return [(await http.get(path)).status for path in ("/livez", "/readyz")]

        assert await world.start(probe) == [200, 200]
        world.inject(Fault.PAUSE_MEMBER, duration=20)
        assert await world.start(probe) == [200, 500]

    passes(test)


def test_a_blocking_controller_is_restarted_after_any_exception_on_request():
    async def test(world):
        kube = await start_cluster(world, controllers="")
        worker = kube.start(lambda: time.sleep(1) or {}["missing"], restart=True)
        await kube.until(lambda: worker.restarts == ["KeyError"] * 2)

    passes(test)
