"""Deterministic simulation of controllers: the real API server in a world of `kvstore.simulation`.

    @simulated(members=1)
    async def test_a_widget_gets_one_config_map(world):
        kube = await start_cluster(world, crds=[WIDGET_CRD])
        kube.start(partial(main, kube.kubeconfig))
        await kube.api.create(WIDGETS, {"metadata": {"namespace": "default", "name": "a"}, ...})
        await kube.until(lambda: len(kube.objects(CONFIG_MAPS)) == 1, stable_for=15)

The controller under test is a worker, and speaks HTTP over the simulated network.

From the top down:
- `cluster` starts the programs, and is the test's view of them. `components` runs the
  built-in controllers and the scheduler.
- `server` is the API server, with a handler that records requests and applies their faults.
- `watches` stalls and expires watches. `wording` writes the lines of the timeline.
- `objects` reads what the store has applied, without a request.

A run replays only if nothing in `apiserver`, `controllers`, `scheduler` and `informer` acts in the
order of a set, or reads a clock or an RNG other than those it is given.
"""

from kvstore_kube.simulation.cluster import DEFAULT_CONTROLLERS, SimulatedCluster, start_cluster

__all__ = ["DEFAULT_CONTROLLERS", "SimulatedCluster", "start_cluster"]
