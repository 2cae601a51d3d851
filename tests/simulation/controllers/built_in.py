"""Scenarios that give the built-in controllers work."""

from functools import partial

from kvstore.base.clock import SystemClock
from kvstore_kube.informer import Controller, resources
from kvstore_kube.informer.api import DeleteOptions, Ref, delete_if_there, ref_to
from kvstore_kube.informer.resources import CONFIG_MAPS, DEPLOYMENTS, NAMESPACES, NODES, PODS
from kvstore_kube.simulation import start_cluster
from tests.simulation.controllers.mistakes import NamesItsChild
from tests.simulation.controllers.operator import WIDGET_CRD, WIDGETS, main, widget, widget_ref


async def collected_children(world):
    """The default controllers remove the children of a deleted widget."""
    kube = await start_cluster(world, crds=[WIDGET_CRD])
    kube.start(partial(main, NamesItsChild, kube.kubeconfig))
    for name in "ab":
        await kube.api.create(WIDGETS, widget(name))
    await kube.until(lambda: len(kube.objects(CONFIG_MAPS)) == 2)
    await kube.api.delete(widget_ref("a"))
    await kube.until(
        lambda: [obj["metadata"]["name"] for obj in kube.objects(CONFIG_MAPS)] == ["b"]
    )


async def deployment(world):
    """With all controllers, a Deployment gets its pods, and they are collected after it."""
    kube = await start_cluster(world, controllers="*")
    kube.start(partial(main, PodRunner, kube.kubeconfig))
    metadata = {"namespace": "default", "name": "web"}
    await kube.api.create(resources.SERVICES, {"metadata": metadata, "spec": _SERVICE})
    await kube.api.create(DEPLOYMENTS, {"metadata": metadata, "spec": _workload("web", replicas=3)})
    await kube.until(lambda: len(kube.objects(PODS)) == 3)
    assert {pod["status"]["phase"] for pod in kube.objects(PODS)} == {"Pending"}
    await kube.api.delete(Ref(DEPLOYMENTS, "default", "web"))
    await kube.until(lambda: not kube.objects(PODS))


class PodRunner(Controller):
    """Reports what a kubelet would: bound pods run, those of jobs succeed, and deleted ones end."""

    def __init__(self, api, informers):
        super().__init__(SystemClock())
        self.api = api
        self.pods = informers.store(PODS)
        self.follow(informers, PODS)

    async def reconcile(self, key):
        pod = self.pods.get(key)
        if pod is None or not pod["spec"].get("nodeName"):
            return
        if "deletionTimestamp" in pod["metadata"]:
            options = DeleteOptions(uid=pod["metadata"]["uid"], grace_s=0)
            await delete_if_there(self.api, ref_to(PODS, pod), options)
        elif pod["status"]["phase"] == "Pending":
            status = {
                "phase": "Running" if pod["spec"]["restartPolicy"] == "Always" else "Succeeded",
                "podIP": f"10.1.0.{int(pod['metadata']['uid'][:2], 16) % 250 + 1}",
                "conditions": [{"type": "Ready", "status": "True"}],
            }
            await self.api.patch(ref_to(PODS, pod), {"status": status}, subresource="status")


def _template(app, **spec):
    return {
        "metadata": {"labels": {"app": app}},
        "spec": {"containers": [{"name": "c", "image": "one"}], **spec},
    }


def _workload(app, **spec):
    return {"selector": {"matchLabels": {"app": app}}, "template": _template(app), **spec}


_SERVICE = {"selector": {"app": "web"}, "ports": [{"port": 80}]}
_CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
_OBJECTS = (
    (resources.RESOURCE_QUOTAS, "quota", {"hard": {"pods": "50", "services": "5"}}),
    (resources.SERVICES, "web", _SERVICE),
    (resources.SERVICES, "web-too", _SERVICE | {"type": "NodePort"}),
    (DEPLOYMENTS, "web", _workload("web", replicas=2)),
    (resources.POD_DISRUPTION_BUDGETS, "web", {"selector": {}, "minAvailable": 1}),
    (resources.STATEFUL_SETS, "db", _workload("db", replicas=1, serviceName="db")),
    (resources.DAEMON_SETS, "agent", _workload("agent")),
    (resources.JOBS, "job", {"template": _template("job", restartPolicy="Never")}),
    (resources.PERSISTENT_VOLUME_CLAIMS, "data", _CLAIM),
)


async def all_controllers(world):
    """Workloads start before there are nodes, one is updated, and their namespace is deleted."""
    kube = await start_cluster(world, controllers="*", scheduler=True)
    kube.start(partial(main, PodRunner, kube.kubeconfig))
    await kube.api.create(NAMESPACES, {"metadata": {"name": "shop"}})
    for resource, name, spec in _OBJECTS:
        body = {"metadata": {"namespace": "shop", "name": name}, "spec": spec}
        await kube.api.create(resource, body)
    for name in ("n1", "n2"):
        status = {
            "allocatable": {"pods": "20"},
            "conditions": [{"type": "Ready", "status": "True"}],
        }
        await kube.api.create(NODES, {"metadata": {"name": name}, "status": status})
    web = Ref(DEPLOYMENTS, "shop", "web")
    await kube.until(lambda: kube.get(web)["status"].get("readyReplicas") == 2)
    update = {"spec": {"template": {"spec": {"containers": [{"name": "c", "image": "two"}]}}}}
    await kube.api.patch(web, update)
    await kube.until(lambda: len(kube.objects(resources.REPLICA_SETS)) == 2)
    await kube.api.delete(web, DeleteOptions(propagation="Foreground"))
    await kube.until(lambda: kube.get(web) is None)
    await kube.api.delete(Ref(NAMESPACES, "", "shop"))
    await kube.until(lambda: kube.get(Ref(NAMESPACES, "", "shop")) is None)
    assert not kube.objects(PODS)
