"""A Kubernetes controller that keeps a ConfigMap for every Greeting, a custom resource.

It works in the namespace of its kubeconfig or its pod, until Ctrl-C or SIGTERM. In a cluster that
lacks the CRD, it installs that, and creates a first Greeting.
"""

import argparse
import asyncio
import logging
import signal
import sys
from functools import partial
from http import HTTPStatus

from kvstore_kube.informer import (
    Api,
    ApiError,
    BadKubeconfig,
    Candidate,
    Connection,
    Controller,
    CredentialPluginFailed,
    HttpApi,
    JsonObject,
    LeadershipLost,
    Resource,
    SharedInformers,
    Unreachable,
    from_kubeconfig,
    from_pod,
    is_already_exists,
    lead,
    list_at,
    object_at,
    resource,
    run_controllers,
    string_at,
)

CONFIG_MAPS = resource("v1", "configmaps")
CRDS = resource("apiextensions.k8s.io/v1", "customresourcedefinitions")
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


class GreetingController(Controller):
    """Reads from the informers' caches. A write that fails because they are stale is retried."""

    name = "greetings"

    def __init__(self, api: Api, informers: SharedInformers) -> None:
        super().__init__()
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


async def ensure(api: Api, kind: Resource, body: JsonObject) -> None:
    """Create an object unless it exists."""
    while True:
        try:
            await api.create(kind, body)
        except ApiError as error:
            if error.code == HTTPStatus.NOT_FOUND and not string_at(error.details, "name"):
                await asyncio.sleep(0.1)  # a new CRD takes a moment to be served
                continue
            if not is_already_exists(error):
                raise
        return


async def install(api: Api, namespace: str) -> None:
    """Create the CRD and a first Greeting, unless Greetings are served. That needs an admin."""
    try:
        await api.list(GREETINGS, namespace=namespace)
    except ApiError as error:
        if error.code != HTTPStatus.NOT_FOUND:
            raise
        await ensure(api, CRDS, CRD)
        first = {"metadata": {"namespace": namespace, "name": "hello"}, "spec": {"who": "world"}}
        await ensure(api, GREETINGS, TYPE | first)


async def run(connection: Connection, *, elects: bool = False) -> None:
    """Run the controller until cancelled; with `elects`, only while it holds a Lease."""
    namespace = connection.namespace
    async with HttpApi(connection, field_manager="greetings") as api:
        await install(api, namespace)
        informers = SharedInformers(api, namespace=namespace)
        work = partial(run_controllers, [GreetingController(api, informers)], informers=informers)
        if elects:
            await lead(Candidate.of(api, "greetings", namespace=namespace), work)
        else:
            await work()


async def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("kubeconfig", nargs="?", default=".kvstore/local/kube/kubeconfig")
    parser.add_argument("--in-pod", action="store_true", help="use the pod's service account")
    parser.add_argument("--leader-elect", action="store_true", help="for several replicas")
    given = parser.parse_args()
    logging.basicConfig(level=logging.INFO, format="%(levelname)s %(message)s")
    connection = from_pod() if given.in_pod else from_kubeconfig(given.kubeconfig)
    # A pod stops on SIGTERM. Cancelling releases the Lease, so the next replica need not wait.
    if sys.platform != "win32" and (task := asyncio.current_task()):
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
    await run(connection, elects=given.leader_elect)


if __name__ == "__main__":
    try:
        asyncio.run(main())
    except (KeyboardInterrupt, asyncio.CancelledError):
        sys.exit(0)
    except (ApiError, BadKubeconfig, CredentialPluginFailed, LeadershipLost) as error:
        sys.exit(str(error))
    except (OSError, Unreachable) as error:
        sys.exit(f"{error}\nStart an API server with: kvstore local up --kube")
