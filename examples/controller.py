"""A Kubernetes controller that keeps a ConfigMap for every Greeting, a custom resource.

The argument is a kubeconfig. It installs the CRD, creates a first Greeting, and runs until Ctrl-C.
"""

import asyncio
import sys
from http import HTTPStatus

from kvstore.base.clock import SystemClock
from kvstore.base.entropy import SystemEntropy
from kvstore_kube.informer import Api, Controller, SharedInformers
from kvstore_kube.informer.api import ApiError, Unreachable, is_already_exists
from kvstore_kube.informer.connection import from_kubeconfig
from kvstore_kube.informer.http_api import HttpApi
from kvstore_kube.informer.resources import CONFIG_MAPS
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.resource import Resource

CRDS = Resource(
    group="apiextensions.k8s.io",
    version="v1",
    kind="CustomResourceDefinition",
    plural="customresourcedefinitions",
    is_namespaced=False,
)
GREETINGS = Resource(group="example.com", version="v1", kind="Greeting", plural="greetings")
TYPE: JsonObject = {"apiVersion": "example.com/v1", "kind": "Greeting"}
SCHEMA: JsonObject = {
    "type": "object",
    "properties": {"spec": {"type": "object", "properties": {"who": {"type": "string"}}}},
}
CRD: JsonObject = {
    "metadata": {"name": "greetings.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"kind": "Greeting", "plural": "greetings"},
        "versions": [
            {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": SCHEMA}}
        ],
    },
}
FIRST = TYPE | {"metadata": {"namespace": "default", "name": "hello"}, "spec": {"who": "world"}}


class GreetingController(Controller):
    """Reads from the informers' caches. A write that fails because they are stale is retried."""

    name = "greetings"

    def __init__(self, api: Api, informers: SharedInformers) -> None:
        super().__init__(SystemClock())
        self.api = api
        self.greetings = informers.store(GREETINGS)
        self.config_maps = informers.store(CONFIG_MAPS)
        self.follow(informers, GREETINGS)
        self.follow(informers, CONFIG_MAPS)  # a ConfigMap has the same key as its Greeting

    async def reconcile(self, key: str) -> None:
        """Create or correct the ConfigMap of the Greeting `namespace/name`."""
        if (greeting := self.greetings.get(key)) is None:
            return
        namespace, name = key.split("/")
        owner = TYPE | {"name": name, "uid": string_at(greeting, "metadata", "uid")}
        text = f"Hello, {string_at(greeting, 'spec', 'who')}!"
        data: JsonObject = {"text": text}

        if (present := self.config_maps.get(key)) is None:
            metadata: JsonObject = {
                "namespace": namespace,
                "name": name,
                "ownerReferences": [owner],
            }
            await self.api.create(CONFIG_MAPS, {"metadata": metadata, "data": data})
            print(f"created {key}: {text}", flush=True)
        elif owner not in list_at(present, "metadata", "ownerReferences"):
            print(f"skipped {key}: the ConfigMap belongs to something else", flush=True)
        elif object_at(present, "data") != data:
            await self.api.update(CONFIG_MAPS, present | {"data": data})
            print(f"updated {key}: {text}", flush=True)


async def ensure(api: Api, resource: Resource, body: JsonObject) -> None:
    """Create an object unless it exists."""
    while True:
        try:
            await api.create(resource, body)
        except ApiError as error:
            if error.code == HTTPStatus.NOT_FOUND:  # a new CRD takes a moment to be served
                await asyncio.sleep(0.1)
                continue
            if not is_already_exists(error):
                raise
        return


async def main(kubeconfig: str) -> None:
    async with HttpApi(from_kubeconfig(kubeconfig), field_manager="greetings") as api:
        await ensure(api, CRDS, CRD)
        await ensure(api, GREETINGS, FIRST)
        informers = SharedInformers(api, SystemEntropy())
        controller = GreetingController(api, informers)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(informers.run())
            await informers.synced()
            await controller.run()


if __name__ == "__main__":
    try:
        asyncio.run(main(sys.argv[1] if len(sys.argv) > 1 else ".kvstore/local/kube/kubeconfig"))
    except KeyboardInterrupt:
        sys.exit(0)
    except (OSError, Unreachable) as error:
        sys.exit(f"{error}\nStart an API server with: kvstore local up --kube")
