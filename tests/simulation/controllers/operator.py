"""A CRD, and the program around a controller, as it runs in production."""

import asyncio
from functools import partial

from kvstore.base.clock import SystemClock
from kvstore.base.entropy import SystemEntropy
from kvstore_kube.informer import Controller, SharedInformers
from kvstore_kube.informer.api import Ref
from kvstore_kube.informer.connection import from_kubeconfig
from kvstore_kube.informer.http_api import HttpApi
from kvstore_kube.informer.leader_election import Candidate, lead
from kvstore_kube.informer.process_identity import has_ended, own_identity
from kvstore_kube.kube_api.resource import Resource

WIDGETS = Resource(group="example.com", version="v1", kind="Widget", plural="widgets")
_ANYTHING = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
WIDGET_CRD = {
    "metadata": {"name": "widgets.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"kind": "Widget", "plural": "widgets"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "subresources": {"status": {}},
                "schema": {"openAPIV3Schema": _ANYTHING},
            }
        ],
    },
}


def widget(name, namespace="default"):
    metadata = {"namespace": namespace, "name": name}
    return {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": metadata}


def widget_ref(name):
    return Ref(WIDGETS, "default", name)


class WidgetController(Controller):
    def __init__(self, api, informers):
        super().__init__(SystemClock())
        self.api = api
        self.widgets = informers.store(WIDGETS)
        self.follow(informers, WIDGETS)

    async def mark_ready(self, widget):
        if "status" not in widget:
            ready = {**widget, "status": {"ready": True}}
            await self.api.update(WIDGETS, ready, subresource="status")


async def main(make_controller, kubeconfig, *, elects=False):
    async with HttpApi(from_kubeconfig(kubeconfig), field_manager="operator") as api:
        work = partial(_control, make_controller, api)
        if elects:
            candidate = Candidate(
                api, SystemClock(), own_identity(), "operator", has_ended=has_ended
            )
            await lead(candidate, work)
        else:
            await work()


async def _control(make_controller, api):
    informers = SharedInformers(api, SystemEntropy())
    controller = make_controller(api, informers)
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(informers.run())
        await informers.synced()
        await controller.run()
