"""What an API server does when its store fails or changes, and beside a second server.

Each scenario yields what a client sees, and what is stored. `REAL` has kube-apiserver's results.
"""

import contextlib
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path
from typing import Any

from kvstore.client import Client, prefix
from tests.conformance.kube_differential.relay import relay_to
from tests.support.clusters.process import KVSTORED, ClusterProcess, Program, wait_until
from tests.support.clusters.restored import QUICK, restored_etcd, restored_kvstore
from tests.support.kube.process import KubeClient, Response
from tests.support.kube.real_apiserver import TOKEN, real_api_server, unverified
from tests.support.ports import free_base_port

Results = Iterator[tuple[str, object]]
MAPS = "/api/v1/namespaces/default/configmaps"
SERVICE = "/api/v1/namespaces/default/services/kubernetes"
ENDPOINTS = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes"
RBAC = "rbac.authorization.k8s.io"
WAIT_S = 40

REAL: dict[str, object] = {
    "lost create: response": "500",
    "lost create: stored objects": 1,
    "lost patch: response": "500",
    "lost patch: finalizers": ["a.b/second"],
    "two servers: endpoints": ["192.0.2.1", "192.0.2.2"],
    "one has stopped: endpoints": ["192.0.2.1"],
    "deleted Service: get": "200",
    "full store: create": "500",
    "full store: stored objects": 0,
    "full store: get from a new server": "200",
    "full store: delete through it": "200",
    "room again: create": "201",
    "room again: endpoints": ["192.0.2.1", "192.0.2.3"],
    "restore: list": ["undone"],
    "restore: open watch": None,
    "restore: resumed watch": None,
    "restore: undone binding": "200",
}
_RELISTS = {
    "restore: list": ["kept"],
    "restore: open watch": 410,
    "restore: resumed watch": 410,
    "restore: undone binding": "403",
}
OURS_ON_ETCD = REAL | _RELISTS
OURS = OURS_ON_ETCD | {"lost create: response": "201", "lost patch: response": "200"}
"""kvstore recognizes a write that its client sends again, so the outcome is known."""


class Stack:
    """A store of one member, a relay, and a first API server."""

    def __init__(
        self, program: Path, store: Program, directory: Path, cleanup: contextlib.ExitStack
    ) -> None:
        self._program, self.directory = program, directory
        self._port, self._numbers = free_base_port(1), count(1)
        self._stores = cleanup.enter_context(contextlib.ExitStack())  # they outlive the servers
        self._start(ClusterProcess(store, flags=QUICK))
        self.relay = cleanup.enter_context(relay_to(self.cluster.endpoints[0]))
        self.api = cleanup.enter_context(self.server())

    def _start(self, cluster: ClusterProcess) -> None:
        self.cluster = self._stores.enter_context(cluster)
        self.store = self._stores.enter_context(Client(cluster.endpoints[0]))

    @contextlib.contextmanager
    def server(self, ready_path: str = "/readyz") -> Iterator[KubeClient]:
        """Run another API server. kube-apiserver cannot advertise its loopback address."""
        number = next(self._numbers)
        host = f"127.0.0.{number}"
        with real_api_server(
            self._program,
            [f"--etcd-servers=http://{self.relay.endpoint}"],
            self.directory / host,
            "--endpoint-reconciler-type=lease",
            f"--advertise-address=192.0.2.{number}",
            port=self._port,
            host=host,
            ready_path=ready_path,
        ):
            headers = {"Authorization": f"Bearer {TOKEN}"}
            yield KubeClient(f"https://{host}:{self._port}", tls=unverified(), headers=headers)

    def restore(self, snapshot: Path) -> None:
        """Replace the store, without a bump of its revision."""
        former = self.cluster
        self._start((restored_kvstore if former.program is KVSTORED else restored_etcd)(snapshot))
        self.relay.target = self.cluster.endpoints[0]
        former.members[0].kill()

    def stored(self, name_start: str) -> list[bytes]:
        found = self.store.range(prefix(f"/registry/configmaps/default/{name_start}"))
        return [kv.value for kv in found.kvs]

    def endpoints(self) -> list[str]:
        found = self.api.request("GET", ENDPOINTS).json.get("endpoints") or ()
        return [endpoint["addresses"][0] for endpoint in found]


def run(program: Path, store: Program, directory: Path) -> dict[str, object]:
    """Return the results of all scenarios."""
    directory.mkdir(exist_ok=True)
    with contextlib.ExitStack() as cleanup:
        stack = Stack(program, store, directory, cleanup)
        scenarios = _lost_responses, _second_server, _full_store, _restore
        return dict(result for scenario in scenarios for result in scenario(stack))


def _lost_responses(stack: Stack) -> Results:
    def lost(mark: bytes, *request: Any, **options: Any) -> str:
        stack.relay.mark = mark
        with ThreadPoolExecutor(1) as thread:
            response = thread.submit(stack.api.request, *request, **options)
            wait_until(lambda: mark in b"".join(stack.stored("")), WAIT_S, "nothing is stored")
            stack.relay.cut()
            return _verdict(response.result())

    generated = {"metadata": {"generateName": "job-"}, "data": {"mark": "CREATED"}}
    yield "lost create: response", lost(b"CREATED", "POST", MAPS, generated)
    yield "lost create: stored objects", len(stack.stored("job-"))

    stack.api.create(MAPS, _named("held", finalizers=["a.b/first", "a.b/second"]))
    patch = [
        {"op": "remove", "path": "/metadata/finalizers/0"},
        {"op": "add", "path": "/data", "value": {"mark": "PATCHED"}},
    ]
    headers = {"Content-Type": "application/json-patch+json"}
    yield "lost patch: response", lost(b"PATCHED", "PATCH", f"{MAPS}/held", patch, headers=headers)
    yield "lost patch: finalizers", stack.api.get(f"{MAPS}/held")["metadata"].get("finalizers")


def _second_server(stack: Stack) -> Results:
    with stack.server():
        yield _awaited("two servers: endpoints", stack.endpoints)
        assert _verdict(stack.api.request("DELETE", SERVICE)) == "200"
    yield _awaited("one has stopped: endpoints", stack.endpoints)
    yield _awaited("deleted Service: get", lambda: _verdict(stack.api.request("GET", SERVICE)))


def _full_store(stack: Stack) -> Results:
    stack.api.create(MAPS, _named("large"))
    gateway = KubeClient(f"http://{stack.cluster.endpoints[0]}")
    member = gateway.create("/v3/maintenance/status", {})["header"]["member_id"]
    alarm = {"alarm": "NOSPACE", "memberID": member}
    gateway.create("/v3/maintenance/alarm", alarm | {"action": "ACTIVATE"})
    yield "full store: create", _verdict(stack.api.request("POST", MAPS, _named("more")))
    yield "full store: stored objects", len(stack.stored("more"))
    large = f"{MAPS}/large"
    with stack.server(ready_path=MAPS) as new:
        yield "full store: get from a new server", _verdict(new.request("GET", large))
        yield "full store: delete through it", _verdict(new.request("DELETE", large))
        gateway.create("/v3/maintenance/alarm", alarm | {"action": "DEACTIVATE"})
        yield "room again: create", _verdict(new.request("POST", MAPS, _named("more")))
        yield _awaited("room again: endpoints", stack.endpoints)


def _restore(stack: Stack) -> Results:
    api, snapshot, labels = stack.api, stack.directory / "snapshot", {"restore": "yes"}
    api.create(MAPS, _named("kept", labels=labels))
    snapshot.write_bytes(b"".join(chunk for chunk, _ in stack.store.snapshot()))
    api.request("DELETE", f"{MAPS}/kept")
    api.create(MAPS, _named("undone", labels=labels))
    role = {"apiGroup": RBAC, "kind": "ClusterRole", "name": "cluster-admin"}
    binding = _named("bob") | {"roleRef": role, "subjects": [{"kind": "User", "name": "bob"}]}
    api.create(f"/apis/{RBAC}/v1/clusterrolebindings", binding)
    for _ in range(200):  # so that the restored store stays behind for the rest of the scenario
        stack.store.put("filler", "")
    version = api.patch(f"{MAPS}/undone", {"data": {"a": "b"}})["metadata"]["resourceVersion"]

    def as_bob() -> str:
        return _verdict(api.request("GET", SERVICE, headers={"Impersonate-User": "bob"}))

    def names() -> list[str]:
        listed = api.request("GET", MAPS, labelSelector="restore").json
        return [item["metadata"]["name"] for item in listed.get("items", ())]

    wait_until(lambda: as_bob() == "200", WAIT_S, "the binding has no effect")
    with api.watch(MAPS, resourceVersion=version, timeoutSeconds=str(WAIT_S)) as events:
        stack.restore(snapshot)
        yield _awaited("restore: list", names)
        yield "restore: open watch", _error_code(events)
    with api.watch(MAPS, resourceVersion=version, timeoutSeconds="2") as events:
        yield "restore: resumed watch", _error_code(events)
    yield "restore: undone binding", as_bob()


def _awaited(name: str, observe: Callable[[], object]) -> tuple[str, object]:
    """Return a result once it is right, or as it is after `WAIT_S`."""
    with contextlib.suppress(TimeoutError):
        wait_until(lambda: observe() == OURS[name], WAIT_S, name, poll_s=0.2)
    return name, observe()


def _verdict(response: Response) -> str:
    return f"{response.code}{' with Retry-After' if 'Retry-After' in response.headers else ''}"


def _error_code(events: Iterator[Any]) -> int | None:
    return next((event["object"]["code"] for event in events if event["type"] == "ERROR"), None)


def _named(name: str, **metadata: object) -> dict[str, Any]:
    return {"metadata": {"name": name, **metadata}}
